//! `policy explain`.
use super::{apply, current, history};
use crate::{Connection, Output, UsageError, show::print};
use anyhow::{Context, ensure};
use clap::{Args, ValueEnum};
use sealane_policy::{ListenerRole, PolicySnapshot, Question, ReceivedMessage, document_key};
use sealane_types::{DomainName, Mailbox, ReversePath};
use sealane_wire::v1;
use std::{collections::BTreeMap, net::IpAddr};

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
    #[arg(long, default_value = "")]
    helo: String,
    /// The subject, as the reader sees it, for Flow rules.
    #[arg(long)]
    subject: Option<String>,
    /// A header field for Flow rules, such as "List-Id: news". "List-Id:" is a missing field.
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
    listener: Option<Listener>,
    /// Explain the policy of this revision.
    #[arg(long, conflicts_with = "file")]
    revision: Option<u64>,
    /// Explain the policy as it would be after `apply -f` of this file; without --control, the file
    /// alone.
    #[arg(short, long)]
    file: Option<String>,
}

#[derive(ValueEnum, Debug, Clone, Copy)]
enum Listener {
    Mx,
    Submission,
}

/// Strips the angle brackets from an address such as `<a@b.example>`, as copied from logs and
/// headers.
fn bare(text: &str) -> &str {
    let text = text.trim();
    let inner = text.strip_prefix('<').and_then(|t| t.strip_suffix('>'));
    inner.unwrap_or(text)
}

fn sender(text: &str) -> Result<ReversePath, String> {
    ReversePath::parse(bare(text)).map_err(|e| e.to_string())
}

fn recipient(text: &str) -> Result<Mailbox, String> {
    Mailbox::parse(bare(text)).map_err(|e| e.to_string())
}

/// Checks an address with `parse`. It may lack its domain, which the policy may supply.
fn or_local_name<T>(text: &str, parse: fn(&str) -> Result<T, String>) -> Result<String, String> {
    let any_domain = DomainName::parse("example").ok();
    parse(&completed(text, any_domain.as_ref())).map(|_| text.to_owned())
}

/// Adds the submitter's default domain to an address that has none.
fn completed(text: &str, default_domain: Option<&DomainName>) -> String {
    match (bare(text), default_domain) {
        (name, Some(domain)) if !name.is_empty() && !name.contains('@') => {
            format!("{name}@{domain}")
        }
        (address, _) => address.to_owned(),
    }
}

/// Returns the sender and the recipient, completed with the submitter's default domain.
fn addresses(
    from: &str,
    to: &str,
    domain: Option<&DomainName>,
) -> Result<(ReversePath, Mailbox), UsageError> {
    let incomplete = |option: &str, why: String| {
        UsageError(format!(
            "{option}: {why}: write user@domain, or name a submitter with a defaultDomain"
        ))
    };
    Ok((
        sender(&completed(from, domain)).map_err(|e| incomplete("--from", e))?,
        recipient(&completed(to, domain)).map_err(|e| incomplete("--to", e))?,
    ))
}

fn field(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once(':').ok_or("write \"Name: value\"")?;
    Ok((name.trim().to_owned(), value.to_owned()))
}

fn message(args: &ExplainArgs) -> ReceivedMessage {
    let mut message = ReceivedMessage::default();
    message.size = args.size;
    if let Some(subject) = &args.subject {
        message.add_field("Subject", subject);
    }
    for (name, value) in &args.header {
        message.add_field(name, value);
    }
    message
}

/// Merges `documents` into the stored policy, replacing those of the same kind and name.
fn with(stored: Vec<v1::Document>, documents: Vec<v1::Document>) -> Vec<v1::Document> {
    let all = stored.into_iter().chain(documents);
    let all: BTreeMap<String, v1::Document> = all.map(|d| (document_key(&d), d)).collect();
    all.into_values().collect()
}

async fn policy(
    args: &ExplainArgs,
    connection: &Connection,
) -> anyhow::Result<(String, v1::PolicySet)> {
    if let Some(number) = args.revision {
        let set = history::revision(connection, number).await?;
        return Ok((format!("revision {number}"), set));
    }
    let Some(file) = &args.file else {
        let set = current(connection).await?;
        ensure!(
            set.revision > 0,
            "no policy has been applied yet: no mail is accepted"
        );
        return Ok((format!("revision {}", set.revision), set));
    };
    let (documents, _) = sealane_policy::parse_with_passwords(apply::read(file)?, file)?;
    if connection.control.is_empty() {
        let set = v1::PolicySet {
            revision: 0,
            documents,
        };
        return Ok((format!("{file} alone"), set));
    }
    let mut set = current(connection).await?;
    set.documents = with(set.documents, documents);
    Ok((format!("revision {} with {file}", set.revision), set))
}

pub(super) async fn run(
    args: ExplainArgs,
    connection: &Connection,
    output: Output,
) -> anyhow::Result<()> {
    if args.user.is_none() && args.client.is_none() {
        // No submitter can supply a domain, so report the mistake without asking the cluster.
        addresses(&args.from, &args.to, None)?;
    }
    let (name, set) = policy(&args, connection).await?;
    let snapshot = PolicySnapshot::new(set.revision, set.documents).context("the policy")?;
    let message = message(&args);
    let listener_role = args.listener.map(|l| match l {
        Listener::Mx => ListenerRole::Mx,
        Listener::Submission => ListenerRole::Submission,
    });
    let (_, submitter) = snapshot.identify(listener_role, args.user.as_deref(), args.client);
    let domain = submitter.and_then(|name| snapshot.default_domain(name));
    let (from, to) = addresses(&args.from, &args.to, domain)?;
    let question = Question {
        from,
        author: args.header_from,
        to,
        client: args.client,
        client_name: args.client_name,
        helo: args.helo,
        user: args.user,
        listener_role,
    };
    let answer = sealane_policy::explain_message(&snapshot, &question, &message);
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
        let stored = documents(
            "kind: Domain\nname: a.example\n---\nkind: Domain\nname: b.example\nrecipients: [ann]\n",
        );
        let file = documents("kind: Domain\nname: b.example\nrecipients: [bob]\n");
        let all = with(stored.clone(), file.clone());
        assert_eq!(all, [stored[0].clone(), file[0].clone()]);
    }

    #[test]
    fn addresses_may_be_copied_with_their_brackets() {
        assert_eq!(
            recipient("<a@b.example>").unwrap(),
            recipient("a@b.example").unwrap()
        );
        assert!(sender("<>").unwrap().mailbox().is_none());
        assert!(recipient("nobody at all").is_err());
    }

    #[test]
    fn a_local_name_without_a_default_domain_exits_with_2() {
        for (from, to) in [("root", "a@b.example"), ("a@b.example", "root")] {
            let error = addresses(from, to, None).unwrap_err();
            assert_eq!(crate::exit_code(&error.into()), 2);
        }
    }

    #[test]
    fn a_local_name_waits_for_the_default_domain() {
        assert!(or_local_name("<root>", recipient).is_ok());
        assert!(or_local_name("nobody at all", recipient).is_err());
        let domain = DomainName::parse("a.example").ok();
        for (text, whole) in [("<root>", "root@a.example"), ("<>", ""), ("a@b", "a@b")] {
            assert_eq!(completed(text, domain.as_ref()), whole);
        }
    }
}
