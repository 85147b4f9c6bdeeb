//! `sealane events`: prints the event log, and follows it.
use crate::{
    Connection, Output,
    commands::operate::message::{letter, reply_json},
    connect::{Unreachable, call_error},
    output::date,
};
use anyhow::{Context, bail};
use clap::Args;
use sealane_admin_client::{
    events::{detail, parse_kind},
    message::period,
};
use sealane_wire::v1::{self, event::Kind};
use serde_json::{Value, json};
use std::{
    fs::{self, File},
    io::{self, Write as _},
    os::fd::AsFd as _,
    path::{Path, PathBuf},
    time::Duration,
};

/// Pause before `--follow` connects again.
const RECONNECT_PAUSE: Duration = Duration::from_secs(1);

#[derive(Args, Debug)]
pub(crate) struct EventsArgs {
    /// Wait for new events. It goes on through failovers and outages of the control plane.
    #[arg(short, long)]
    follow: bool,
    /// Begin after the event that had this cursor. Fails if an event after it has expired. Default:
    /// begin with the oldest event that is kept.
    #[arg(long, value_name = "CURSOR", conflicts_with = "cursor_file")]
    after: Option<String>,
    /// Begin after the cursor in this file, if the file exists, and keep the latest cursor in it.
    #[arg(long, value_name = "FILE")]
    cursor_file: Option<PathBuf>,
    /// Only events since then: 2h, yesterday, 2026-03-01 or "2026-03-01 14:30" in UTC, or
    /// 2026-03-01T14:30+01:00. It is ignored once the cursor file exists.
    #[arg(long, value_name = "TIME", value_parser = period::since, conflicts_with = "after")]
    since: Option<u64>,
    /// Only these types, comma-separated: accepted, delivered, delayed, bounced, complained,
    /// suppressed, deleted, braked, forgotten.
    #[arg(long = "type", value_name = "TYPE", value_delimiter = ',', value_parser = parse_kind)]
    kinds: Vec<Kind>,
    /// Only mail from this submitter.
    #[arg(long, default_value = "", hide_default_value = true)]
    submitter: String,
    /// Only mail whose sender contains this text, or is exactly this "<address>".
    #[arg(long, default_value = "", hide_default_value = true)]
    from: String,
    /// Only events with a recipient that contains this text, or is exactly this "<address>".
    #[arg(long, default_value = "", hide_default_value = true)]
    to: String,
    /// Only the message with this id.
    #[arg(long, default_value = "", hide_default_value = true)]
    id: String,
}

impl EventsArgs {
    fn request(&self) -> anyhow::Result<v1::ListEventsRequest> {
        let after = match &self.cursor_file {
            Some(file) => load_cursor(file).with_context(|| file.display().to_string())?,
            None => self.after.clone().unwrap_or_default(),
        };
        let filter = v1::EventFilter {
            kinds: self.kinds.iter().copied().map(i32::from).collect(),
            submitter: self.submitter.clone(),
            from: self.from.clone(),
            to: self.to.clone(),
            id: self.id.clone(),
            // A time such as "1h" would skip events after a longer break.
            since_ms: self.since.filter(|_| after.is_empty()).unwrap_or(0),
        };
        Ok(v1::ListEventsRequest { filter: Some(filter), after, follow: self.follow })
    }
}

/// Prints JSON lines, also on a terminal, unless the table format was `chosen`.
pub(crate) async fn run(args: &EventsArgs, connection: &Connection, chosen: Option<Output>) -> anyhow::Result<()> {
    let mut printer = Printer {
        request: args.request()?,
        cursor_file: args.cursor_file.as_deref(),
        output: chosen.unwrap_or(Output::Json),
        was_connected: false,
    };
    connection.warn_of_unknown_submitter(&args.submitter).await;
    loop {
        match printer.print(connection).await {
            // A cluster that never answered is more likely a wrong address than an outage.
            Err(error) if args.follow && printer.was_connected && error.is::<Unreachable>() => {
                eprintln!("sealane: trying again: {error:#}");
                tokio::time::sleep(RECONNECT_PAUSE).await;
            }
            outcome => return outcome,
        }
    }
}

/// The state of the command that outlives a connection.
#[derive(Debug)]
struct Printer<'a> {
    /// The request that continues behind the last line.
    request: v1::ListEventsRequest,
    cursor_file: Option<&'a Path>,
    output: Output,
    was_connected: bool,
}

impl Printer<'_> {
    /// Connects, and prints events until the stream ends.
    async fn print(&mut self, connection: &Connection) -> anyhow::Result<()> {
        let cluster = connection.cluster().await?;
        let stream = cluster.list_events(&self.request).await;
        let mut stream = stream.map_err(call_error)?;
        while let Some(batch) = stream.next_batch().await.map_err(call_error)? {
            self.was_connected = true;
            for listed in &batch.events {
                match self.output {
                    Output::Json => say!("{}", to_json(listed)),
                    Output::Table => say!("{}", to_line(listed)),
                }
            }
            // The lines come first, so that a crash repeats events and loses none.
            if let Some(file) = self.cursor_file {
                sync_output().context("standard output")?;
                save_cursor(file, &batch.cursor).with_context(|| file.display().to_string())?;
            }
            self.request.after = batch.cursor;
        }
        Ok(())
    }
}

/// Syncs standard output if it is a file, so that a power loss cannot keep a cursor and lose its
/// lines.
fn sync_output() -> io::Result<()> {
    let output = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    if output.metadata()?.is_file() {
        output.sync_data()?;
    }
    Ok(())
}

/// Returns the cursor in `file`, or an empty one if there is no such file. Fails if the next cursor
/// could not be saved, so that no event is printed in vain.
fn load_cursor(file: &Path) -> anyhow::Result<String> {
    let temporary = temporary_path(file);
    let probe = File::create(&temporary).and_then(|_| fs::remove_file(&temporary));
    probe.context("the cursor cannot be saved in this directory")?;
    match fs::read_to_string(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(String::new()),
        // `save_cursor` never leaves an empty file, so something else has lost the cursor.
        Ok(text) if text.trim().is_empty() => bail!(
            "the cursor file is empty: write the `cursor` of the last event that you have into it, \
             or delete it to begin with the oldest event"
        ),
        text => Ok(text?),
    }
}

fn temporary_path(file: &Path) -> PathBuf {
    let mut temporary = file.as_os_str().to_owned();
    temporary.push(".new");
    temporary.into()
}

/// Replaces the file atomically, so that it holds a whole cursor after any crash.
fn save_cursor(file: &Path, cursor: &str) -> io::Result<()> {
    let temporary = temporary_path(file);
    let mut new = File::create(&temporary)?;
    writeln!(new, "{cursor}")?;
    new.sync_data()?;
    fs::rename(&temporary, file)
}

fn labels_json(labels: &[v1::MessageLabel]) -> Value {
    let pair = |label: &v1::MessageLabel| json!({ "name": label.name, "value": label.value });
    labels.iter().map(pair).collect()
}

fn to_json(listed: &v1::ListedEvent) -> Value {
    let event = listed.event.clone().unwrap_or_default();
    let kind = event.kind().word();
    let cause = event.cause_name().to_owned();
    let mail = event.mail.unwrap_or_default();
    let labels = mail.labels.unwrap_or_default();
    json!({
        "type": kind, "time": date(event.at_ms), "id": listed.id,
        "submitter": mail.submitter, "reversePath": mail.sender,
        "originalSender": mail.original_sender, "messageId": mail.message_id,
        "acceptedAt": (mail.accepted_at_ms > 0).then(|| date(mail.accepted_at_ms)),
        "recipients": event.recipients, "copies": event.copies,
        "reply": reply_json(event.reply.as_ref()), "reason": event.reason,
        "cause": cause, "expired": event.expired, "late": event.late,
        "tags": labels_json(&labels.tags), "headers": labels_json(&labels.fields),
        "configurationSet": labels.configuration_set,
        "letter": letter::of_reply(event.reply.as_ref()),
        "letterMail": mail.letter.as_deref().map(letter::mail_json),
        "shard": listed.shard, "sequence": event.sequence, "cursor": listed.cursor,
    })
}

fn to_line(listed: &v1::ListedEvent) -> String {
    let event = listed.event.clone().unwrap_or_default();
    let time = date(event.at_ms - event.at_ms % 1000);
    let kind = event.kind().word();
    let Some(mail) = &event.mail else {
        return format!("{time}  {kind}");
    };
    let id = &listed.id;
    let sender = &mail.sender;
    let to = if event.kind() == Kind::Braked { String::new() } else { format!(" to {}", event.recipients.join(", ")) };
    let line = format!("{time}  {kind:10}  {id}  <{sender}>{to}  {}", detail(&event));
    // Some of the text comes from other people's mail.
    line.trim_end().replace(char::is_control, " ")
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn an_event_is_one_line_whatever_its_text() {
        let listed = v1::ListedEvent {
            event: Some(v1::Event {
                kind: Kind::Complained.into(),
                mail: Some(v1::EventMail::default()),
                recipients: vec!["ann@a.example".into()],
                reason: "abuse\n\x1b[2J".into(),
                ..Default::default()
            }),
            id: "id".into(),
            ..Default::default()
        };
        let expected = "1970-01-01T00:00:00Z  complained  id  <> to ann@a.example  abuse  [2J";
        assert_eq!(to_line(&listed), expected);
        assert!(!to_json(&listed).to_string().contains(char::is_control));
    }

    #[test]
    fn only_a_delay_and_a_bounce_have_a_cause() {
        for (kind, expected) in
            [(Kind::Delayed, "mailbox-full"), (Kind::Bounced, "mailbox-full"), (Kind::Delivered, "")]
        {
            let reply = v1::Reply { code: 452, enhanced: "4.2.2".into(), ..Default::default() };
            let listed = v1::ListedEvent {
                event: Some(v1::Event { kind: kind.into(), reply: Some(reply), ..Default::default() }),
                ..Default::default()
            };
            assert_eq!(to_json(&listed)["cause"], expected);
        }
    }

    #[test]
    fn a_cursor_file_that_does_not_exist_yet_means_the_oldest_event() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("cursor");
        assert_eq!(load_cursor(&file).unwrap(), "");
        save_cursor(&file, "one").unwrap();
        save_cursor(&file, "two").unwrap();
        assert_eq!(load_cursor(&file).unwrap(), "two\n");
        assert!(load_cursor(folder.path()).is_err());
    }

    #[test]
    fn a_cursor_file_that_is_empty_or_cannot_be_saved_fails_before_the_first_event() {
        let folder = tempfile::tempdir().unwrap();
        let why = |file: &Path| load_cursor(file).unwrap_err().to_string();
        assert!(why(&folder.path().join("missing/cursor")).contains("cannot be saved"));
        let file = folder.path().join("cursor");
        fs::write(&file, "\n").unwrap();
        assert!(why(&file).contains("delete it"));
        assert!(!temporary_path(&file).exists());
    }
}
