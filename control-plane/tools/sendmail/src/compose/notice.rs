//! The notice that tells root about a refused message. It has nothing of that message's content.
use super::{Call, Site, Stamp, compose};
use crate::{
    envelope::{Dsn, Message, Refusal, SpoolId, Uid, User},
    failure::Failure,
};

/// Maximum number of recipients that a notice lists.
const MAX_LISTED: usize = 20;

/// Composes the notice about the message `id`. It counts towards the share of that message's `owner`.
pub(crate) fn notice(
    site: &Site<'_>,
    stamp: Stamp,
    id: SpoolId,
    owner: &User,
    refusals: &[Refusal],
) -> Result<Message, Failure> {
    let host = site.names.first().map_or("localhost", |name| name);
    let mut text = format!(
        "To: root\nSubject: Refused mail is kept on {host}\nAuto-Submitted: auto-generated\n\
         MIME-Version: 1.0\nContent-Type: text/plain; charset=utf-8\nContent-Transfer-Encoding: 8bit\n\n\
         The relay has refused a message of the account {}:\n\n",
        owner.name
    );
    for Refusal { recipient, reply } in refusals.iter().take(MAX_LISTED) {
        text.extend(["  ", recipient, ": ", reply, "\n"]);
    }
    text += &format!(
        "\nThe message stays on {host}, where mailq lists it. Use one of:\n\n  \
         sendmail --show {id}\n  sendmail --retry {id}\n  sendmail --delete {id}\n"
    );
    let root = User { uid: Uid::ROOT, name: "root".to_owned() };
    let call = Call {
        full_name: Some("sendmail".to_owned()),
        reads_recipients: true,
        dsn: Dsn { notify: Some("never".to_owned()), ..Dsn::default() },
        ..Call::default()
    };
    let mut message = compose(site, stamp, &root, &call, text.as_bytes())?.message;
    message.envelope.owner = owner.clone();
    message.envelope.is_notice = true;
    Ok(message)
}
