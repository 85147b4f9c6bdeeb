//! `policy explain`.
use super::{current, files, history};
use crate::{Connection, Output, UsageError, output::print};
use anyhow::ensure;
use clap::{Args, ValueEnum};
use sealane_admin_client::policy::explain::{
    ExplainError, Inquiry, addresses, explain, or_local_name, recipient, sender,
};
use sealane_policy::{Listener, ReceivedMessage};
use sealane_types::Mailbox;
use sealane_wire::v1;
use std::net::IpAddr;

#[derive(Args, Debug)]
pub(crate) struct ExplainArgs {
    /// The sender, as in MAIL FROM. "" is the null sender of a bounce.
    #[arg(long, value_parser = |text: &str| or_local_name(text, sender))]
    from: String,
    /// Address in the From field, for a submitter with `from: strict`.
    #[arg(long, value_parser = recipient)]
    header_from: Option<Mailbox>,
    /// Recipient, as in RCPT TO.
    #[arg(long, value_parser = |text: &str| or_local_name(text, recipient))]
    to: String,
    /// Address of the client.
    #[arg(long)]
    client: Option<IpAddr>,
    /// The client's host name, for Access rules. No DNS lookup is made.
    #[arg(long)]
    client_name: Option<String>,
    /// The name that the client gives in EHLO, for Access rules.
    #[arg(long, default_value = "", hide_default_value = true)]
    helo: String,
    /// The subject, as the reader sees it, for Flow rules.
    #[arg(long)]
    subject: Option<String>,
    /// A header field as the reader sees it, such as "List-Id: news". "List-Id:" is a missing field. May be
    /// repeated.
    #[arg(long, value_parser = field, value_name = "FIELD")]
    header: Vec<(String, String)>,
    /// The size of the message in bytes, for Flow rules.
    #[arg(long)]
    size: Option<u64>,
    /// The submitter, or the user of a directory, that the client authenticates as.
    #[arg(long)]
    user: Option<String>,
    /// The listener that the client connects to. Default: submission for a submitter, otherwise mx.
    #[arg(long, value_enum)]
    listener: Option<ListenerName>,
    /// Explain the policy of this revision.
    #[arg(long, conflicts_with = "file")]
    revision: Option<u64>,
    /// Explain the policy as it would be after `apply -f` of this file or folder; - is standard input. If
    /// neither --control nor a context names a cluster, explain the file alone.
    #[arg(short, long)]
    file: Option<String>,
}

#[derive(ValueEnum, Debug, Clone, Copy)]
enum ListenerName {
    Mx,
    Submission,
    Submissions,
    #[value(name = "smtpsRelay", alias = "smtps-relay")]
    SmtpsRelay,
    Https,
}

/// Converts an error so that it names the option, and decides the exit code.
fn explain_error(error: ExplainError) -> anyhow::Error {
    let (option, why) = match error {
        ExplainError::Policy(error) => return anyhow::Error::new(error).context("the policy"),
        ExplainError::Sender(why) => ("--from", why),
        ExplainError::Recipient(why) => ("--to", why),
    };
    UsageError(format!("{option}: {why}")).into()
}

fn field(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once(':').ok_or("write \"Name: value\"")?;
    Ok((name.trim().to_owned(), value.to_owned()))
}

fn message(args: &ExplainArgs) -> ReceivedMessage {
    let mut message = ReceivedMessage::default();
    message.size = args.size;
    if let Some(subject) = &args.subject {
        message.add_encoded_field("Subject", subject.as_bytes());
    }
    for (name, value) in &args.header {
        message.add_encoded_field(name, value.as_bytes());
    }
    message
}

async fn policy(args: &ExplainArgs, connection: &Connection) -> anyhow::Result<(String, v1::PolicySet)> {
    if let Some(number) = args.revision {
        let set = history::revision(connection, number).await?;
        return Ok((format!("revision {number}"), set));
    }
    let Some(file) = &args.file else {
        let set = current(connection).await?;
        ensure!(set.revision > 0, "no policy has been applied yet: no mail is accepted");
        return Ok((format!("revision {}", set.revision), set));
    };
    let mut documents = Vec::new();
    for name in files::names(file)? {
        documents.extend(sealane_policy::parse_with_passwords(files::read(&name)?, &name)?.0);
    }
    if connection.control.is_empty() {
        let set = v1::PolicySet { revision: 0, documents };
        return Ok((format!("{file} alone"), set));
    }
    let mut set = current(connection).await?;
    set.documents = sealane_admin_client::policy::applied(set.documents, &documents, &[]);
    Ok((format!("revision {} with {file}", set.revision), set))
}

pub(super) async fn run(args: ExplainArgs, connection: &Connection, output: Output) -> anyhow::Result<()> {
    if args.user.is_none() && args.client.is_none() {
        // No submitter can supply a domain, so report the mistake without asking the cluster.
        addresses(&args.from, &args.to, None).map_err(explain_error)?;
    }
    let (name, set) = policy(&args, connection).await?;
    let message = message(&args);
    let listener = args.listener.map(|l| match l {
        ListenerName::Mx => Listener::Mx,
        ListenerName::Submission => Listener::Submission,
        ListenerName::Submissions => Listener::Submissions,
        ListenerName::SmtpsRelay => Listener::SmtpsRelay,
        ListenerName::Https => Listener::Https,
    });
    let inquiry = Inquiry {
        from: args.from,
        author: args.header_from,
        to: args.to,
        client: args.client,
        client_name: args.client_name,
        helo: args.helo,
        user: args.user,
        listener,
        message,
    };
    let cluster = if connection.control.is_empty() { None } else { connection.cluster().await.ok() };
    let answer = explain(cluster.as_ref(), set, inquiry).await.map_err(explain_error)?;
    let mut value = serde_json::to_value(&answer)?;
    value["policy"] = name.as_str().into();
    print(output, &value, || format!("policy     {name}\n{answer}"));
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_file_replaces_stored_documents_of_the_same_name() {
        let documents = |yaml: &str| sealane_policy::parse_with_passwords(yaml, "t").unwrap().0;
        let stored =
            documents("kind: Domain\nname: a.example\n---\nkind: Domain\nname: b.example\nrecipients: [ann]\n");
        let file = documents("kind: Domain\nname: b.example\nrecipients: [bob]\n");
        let all = sealane_admin_client::policy::applied(stored.clone(), &file, &[]);
        assert_eq!(all, [stored[0].clone(), file[0].clone()]);
    }

    #[test]
    fn a_local_name_without_a_default_domain_exits_with_2() {
        for (from, to) in [("root", "a@b.example"), ("a@b.example", "root")] {
            let error = addresses(from, to, None).unwrap_err();
            assert_eq!(crate::exit_code(&explain_error(error)), 2);
        }
    }
}
