//! The output of `mailq`. Its first and last lines are Postfix's, because monitoring scripts look for them. The line before
//! the last is Sendmail's, which `check_mailq` expects on a machine without Postfix's folders.
use crate::protocol::{Listed, Others};

/// Lists `messages`. The totals include the `others`.
pub(super) fn render(messages: &[Listed], others: Others) -> String {
    let count = messages.len() + others.messages;
    if count == 0 {
        return "Mail queue is empty\n".to_owned();
    }
    let mut lines = vec!["----Queue ID----- --Size-- --Arrival Time (UTC)- -Sender/Recipient-------".to_owned()];
    for Listed { id, size, envelope, reason } in messages {
        let reason = reason.as_ref();
        let Some(envelope) = envelope else {
            lines.push(format!("{id}! {size:>8}"));
            lines.extend(reason.map(|reason| format!("    ({reason})")));
            lines.push(String::new());
            continue;
        };
        let mark = if envelope.refused.is_empty() { ' ' } else { '!' };
        let time = jiff::Timestamp::from_second(envelope.arrived_s).unwrap_or_default();
        let time = time.strftime("%a %b %e %H:%M:%S");
        let sender = &envelope.sender;
        let owner = &envelope.owner.name;
        let sender = if sender.is_empty() { "<>" } else { sender };
        lines.push(format!("{id}{mark} {size:>8} {time}   {sender} ({owner})"));
        let reason = reason.filter(|_| !envelope.pending.is_empty());
        lines.extend(reason.map(|reason| format!("    (deferred: {reason})")));
        let recipient = |address: &String| format!("{:49}{address}", "");
        lines.extend(envelope.pending.iter().map(recipient));
        for refusal in &envelope.refused {
            lines.push(format!("    (refused: {})", refusal.reply));
            lines.push(recipient(&refusal.recipient));
        }
        lines.push(String::new());
    }
    if others.messages > 0 {
        lines.push(format!("(messages of other accounts, which only root sees: {})\n", others.messages));
    }
    let kib = (messages.iter().map(|message| message.size).sum::<u64>() + others.bytes) / 1024;
    let plural = if count == 1 { "" } else { "s" };
    lines.push(format!("\t\tTotal requests: {count}"));
    lines.push(format!("-- {kib} Kbytes in {count} Request{plural}.\n"));
    lines.join("\n")
}
