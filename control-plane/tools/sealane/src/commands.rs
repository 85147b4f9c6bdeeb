//! The commands, in the groups of `--help`. Each module has the arguments of its command, and runs it.
pub(crate) mod operate;
pub(crate) mod protect_and_prove;
pub(crate) mod receive_and_send;
pub(crate) mod reference;
pub(crate) mod start;

use crate::{Cli, Format, Output, UsageError};
use clap::Subcommand;
use operate::{audit, backup, cluster, console, doctor, events, message, node, notices, queue, restore};
use protect_and_prove::{certified, content, encryption, keys, pki, proof, statement, tls, trace};
use receive_and_send::{api_key, dkim, dmarc, explain, policy, sendmail, sidecar, suppression, webhook};
use start::{certificate, context, dns, import, roles, setup};
use std::{io::IsTerminal, path::PathBuf};

#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    /// Set up this server: certificates, configuration, services and a first policy.
    ///
    /// Running it again creates what is missing and changes nothing else. It stops if it would have
    /// to overwrite a file that it did not write.
    ///
    ///   sealane setup --hostname mx.example.org --domain example.org --route imap.example.org
    ///   sealane setup --hostname mx.example.org --domain example.org --dry-run
    #[command(verbatim_doc_comment)]
    Setup(Box<setup::SetupArgs>),
    /// Add this server to a cluster, using the invitation from `sealane node invite`.
    Join(setup::join::JoinArgs),
    /// Let a server from an earlier release renew and heal itself, as one from `setup` or `join` does.
    ///
    /// It installs the timers, adds `healing` and `systemRoots` to the configuration files, and restarts the services
    /// if those have changed. Run it on each machine, first on the one with the CA. Running it again does no harm.
    Automate(setup::automation::AutomateArgs),
    /// Run a whole site in one container. This is the default command of the image.
    #[command(after_help = setup::container::VARIABLES)]
    Container(setup::container::ContainerArgs),
    /// Translate the configuration of Postfix into a policy.
    #[command(subcommand)]
    Import(import::ImportCommand),
    /// Check for problems with certificates, processes, ports, disks, the cluster, its policy and
    /// DNS.
    Doctor(doctor::DoctorArgs),
    /// Tell people when mail stops: install the timer, and list or silence what it has found.
    #[command(subcommand)]
    Notices(notices::NoticesCommand),
    /// Serve the web console: for yourself on this machine, or with --config for a team.
    Console(console::ConsoleArgs),
    /// Manage contexts: saved cluster addresses and identities.
    #[command(subcommand)]
    Context(context::ContextCommand),
    /// Show your name and role, and the domains and submitters that it is limited to.
    Whoami,
    /// Print a shell completion script.
    ///
    /// Example: sealane completion bash > /etc/bash_completion.d/sealane
    Completion {
        /// The shell to generate the script for.
        shell: clap_complete::Shell,
    },
    /// Write manual pages.
    Man {
        /// The folder to write to, such as /usr/local/share/man/man1.
        dir: PathBuf,
    },
    /// Create a CA and identities for clusters outside Kubernetes, renew them, or revoke an identity.
    #[command(subcommand)]
    Pki(pki::PkiCommand),
    /// Show the cluster's status, raise its replication factor, or confirm its time.
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Manage control-plane and relay nodes.
    #[command(subcommand)]
    Node(node::NodeCommand),
    /// Show whether the volumes are encrypted, or rotate their key.
    #[command(subcommand)]
    Encryption(encryption::EncryptionCommand),
    /// Inspect and manage queued mail.
    #[command(subcommand)]
    Queue(queue::QueueCommand),
    /// Find queued, finished and refused mail, prove its delivery, or remove its records.
    #[command(subcommand)]
    Message(message::MessageCommand),
    /// Print what happened to mail as JSON lines, oldest first, for a SIEM or a script.
    ///
    ///   sealane events --since 1h --type bounced
    ///   sealane events --follow --cursor-file events.cursor
    #[command(verbatim_doc_comment)]
    Events(events::EventsArgs),
    /// Manage the policy: served domains, submitters, destinations and rules.
    #[command(subcommand)]
    Policy(policy::PolicyCommand),
    /// Manage the addresses to which a submitter's mail is refused after a bounce or a complaint.
    #[command(subcommand)]
    Suppression(suppression::SuppressionCommand),
    /// Explain to which hosts and with which TLS mail for a domain would be delivered.
    #[command(subcommand)]
    Explain(explain::ExplainCommand),
    /// Send a message from standard input, as /usr/sbin/sendmail does for cron and PHP.
    #[command(long_about = sealane_sendmail::USAGE)]
    Sendmail(sendmail::SendmailArgs),
    /// Take mail on localhost from programs without TLS, and pass it to a relay over TLS with a login.
    ///
    /// It listens only on loopback addresses, and every program that reaches them sends with its login.
    /// It has no spool: each reply is the relay's own. Its files are read again for each connection.
    ///
    ///   sealane sidecar --relay mx.example.org --user app --password-file /etc/app/mail-password
    #[command(verbatim_doc_comment)]
    Sidecar(sidecar::SidecarArgs),
    /// Manage DKIM signing keys.
    #[command(subcommand)]
    Dkim(dkim::DkimCommand),
    /// Show who sends mail in the name of our domains, according to DMARC reports.
    #[command(subcommand)]
    Dmarc(dmarc::DmarcCommand),
    /// Manage the keys with which programs send through the HTTP API.
    #[command(subcommand)]
    ApiKey(api_key::ApiKeyCommand),
    /// Show whether events reach the webhooks, or send a test event.
    #[command(subcommand)]
    Webhook(webhook::WebhookCommand),
    /// Print the DNS records to publish.
    #[command(subcommand)]
    Dns(dns::DnsCommand),
    /// Show or renew the certificate that the relays obtain by ACME.
    #[command(subcommand)]
    Certificate(certificate::CertificateCommand),
    /// Review TLS with other domains: reports, refused clients and stricter policies.
    #[command(subcommand)]
    Tls(tls::TlsCommand),
    /// Show who changed nodes, the policy or messages, and who made backups.
    Audit(audit::AuditArgs),
    /// List all keys and certificates, add a user's S/MIME key, or remove one.
    #[command(subcommand)]
    Keys(keys::KeysCommand),
    /// Check a message's S/MIME or OpenPGP protection, or import S/MIME keys.
    #[command(subcommand)]
    Content(content::ContentCommand),
    /// Verify a message's signed trace, show its evidence, or manage the signing keys.
    #[command(subcommand)]
    Trace(trace::TraceCommand),
    /// Verify the proof page of a message.
    #[command(subcommand)]
    Proof(proof::ProofCommand),
    /// Show the signed statement of a day: what became of the mail of each submitter.
    ///
    /// The exit status is 3 if an account does not balance.
    Statement(statement::StatementArgs),
    /// Certified delivery: receipts that a court can check, and answers to offers.
    #[command(subcommand)]
    Certified(certified::CertifiedCommand),
    /// Create, rotate, list or inspect backups of the queue, the policy and the records.
    #[command(subcommand)]
    Backup(backup::BackupCommand),
    /// Restore a backup into a fresh cluster.
    ///
    /// The whole file is verified first, and a damaged one is refused before anything is sent. The
    /// cluster must never have had a policy or accepted a message, and needs at least as many
    /// shards as the backup. If a restore is interrupted, run it again to resume.
    ///
    /// A backup made with --encrypt also gives back the audit trail, history, events, daily accounts and
    /// evidence. Revocations, withdrawals and `message forget` since the backup must be repeated.
    ///
    /// Mail that was delivered after the backup was made is delivered again. To review the mail
    /// before any of it is sent, restore it on hold and then release it:
    ///
    ///   sealane restore nightly.backup --hold "restored, not checked yet" --yes
    ///   sealane queue list
    ///   sealane queue release 0c3d...     (or --recovered for all of it)
    #[command(verbatim_doc_comment)]
    Restore(restore::RestoreArgs),
}

pub(crate) async fn run(mut cli: Cli) -> anyhow::Result<()> {
    let default = if std::io::stdout().is_terminal() { Output::Table } else { Output::Json };
    let chosen = match (cli.output, &cli.command) {
        (Some(Format::Table), _) => Some(Output::Table),
        (Some(Format::Json), _) => Some(Output::Json),
        (None, _) | (_, Command::Message(message::MessageCommand::List(_))) => None,
        (Some(Format::Csv), _) => {
            let why = "only `message list` writes csv: use -o table or -o json";
            return Err(UsageError(why.to_owned()).into());
        }
    };
    let output = chosen.unwrap_or(default);
    let needs_no_cluster = matches!(
        cli.command,
        Command::Pki(pki::PkiCommand::Authority(_) | pki::PkiCommand::Renew)
            | Command::Automate(_)
            | Command::Setup(_)
            | Command::Join(_)
            | Command::Import(_)
            | Command::Notices(notices::NoticesCommand::Run(_) | notices::NoticesCommand::Install(_))
            | Command::Sendmail(_)
            | Command::Sidecar(_)
            | Command::Container(_)
            | Command::Proof(_)
            | Command::Statement(statement::StatementArgs { command: Some(_), .. })
            | Command::Console(console::ConsoleArgs { config: Some(_), .. })
            | Command::Context(_)
            | Command::Completion { .. }
            | Command::Man { .. }
    );
    if !needs_no_cluster && cli.connection.tunnel.is_none() {
        cli.connection = context::resolve(cli.connection, cli.context.as_deref())?;
    }
    roles::check(&cli.command, &cli.connection)?;
    let result = match cli.command {
        Command::Setup(args) => Box::pin(setup::run(*args, &cli.connection, output)).await,
        Command::Join(args) => Box::pin(setup::join::run(args, output)).await,
        Command::Automate(args) => Box::pin(setup::automation::run(args, output)).await,
        Command::Pki(pki::PkiCommand::Renew) => Box::pin(pki::renewal::run(output)).await,
        Command::Import(c) => import::run(c, chosen),
        Command::Doctor(args) => Box::pin(doctor::run(&args, &cli.connection, output)).await,
        Command::Console(args) => Box::pin(console::run(args, &cli.connection, output)).await,
        Command::Context(c) => context::run(c, &cli.connection, output),
        Command::Whoami => roles::whoami(&cli.connection, output).await,
        Command::Completion { shell } => reference::completion(shell),
        Command::Man { dir } => reference::manual(&dir),
        Command::Pki(pki::PkiCommand::Authority(c)) => pki::run(c),
        Command::Pki(pki::PkiCommand::Revocation(c)) => pki::revocations::run(c, &cli.connection, output).await,
        Command::Suppression(c) => Box::pin(suppression::run(c, &cli.connection, output)).await,
        Command::Encryption(c) => encryption::run(c, &cli.connection, output).await,
        Command::Cluster(c) => cluster::run(c, &cli.connection, output).await,
        Command::Notices(c) => Box::pin(notices::run(c, &cli.connection, output)).await,
        Command::Node(c) => node::run(c, &cli.connection, output).await,
        Command::Queue(c) => queue::run(c, &cli.connection, output).await,
        Command::Dns(c) => Box::pin(dns::run(c, &cli.connection, chosen)).await,
        Command::Webhook(c) => Box::pin(webhook::run(c, &cli.connection, output)).await,
        Command::Certificate(c) => Box::pin(certificate::run(c, &cli.connection, output)).await,
        Command::Message(message::MessageCommand::List(args)) if cli.output == Some(Format::Csv) => {
            Box::pin(message::list::export(&args, &cli.connection)).await
        }
        Command::Message(c) => message::run(c, &cli.connection, output).await,
        Command::Events(args) => Box::pin(events::run(&args, &cli.connection, chosen)).await,
        Command::Explain(c) => Box::pin(explain::run(c, &cli.connection, output)).await,
        Command::Sendmail(args) => std::process::exit(sendmail::run(&args).await.into()),
        Command::Sidecar(args) => Box::pin(sidecar::run(args)).await,
        Command::Container(args) => Box::pin(setup::container::run(args)).await,
        Command::Audit(args) => audit::run(&args, &cli.connection, output).await,
        Command::Policy(c) => policy::run(c, &cli.connection, chosen, output).await,
        Command::Content(c) => match content::run(&c, chosen, output) {
            0 => Ok(()),
            status => std::process::exit(status.into()),
        },
        Command::Keys(c) => Box::pin(keys::run(c, &cli.connection, output)).await,
        Command::Dkim(c) => Box::pin(dkim::run(c, &cli.connection, chosen, output)).await,
        Command::Dmarc(c) => Box::pin(dmarc::run(c, &cli.connection, output)).await,
        Command::ApiKey(c) => Box::pin(api_key::run(c, &cli.connection, output)).await,
        Command::Tls(c) => tls::run(c, &cli.connection, chosen, output).await,
        Command::Trace(c) => match Box::pin(trace::run(c, &cli.connection, output)).await? {
            0 => Ok(()),
            status => std::process::exit(status.into()),
        },
        Command::Proof(c) => match proof::check(&c, output) {
            0 => Ok(()),
            status => std::process::exit(status.into()),
        },
        Command::Statement(args) => match &args.command {
            None => Box::pin(statement::run(&args, &cli.connection, output)).await,
            Some(statement::StatementCommand::Verify(args)) => {
                std::process::exit(statement::verify::run(args, output).into())
            }
        },
        Command::Certified(c) => match Box::pin(certified::run(c, &cli.connection, output)).await? {
            0 => Ok(()),
            status => std::process::exit(status.into()),
        },
        Command::Backup(c) => Box::pin(backup::run(c, &cli.connection, output)).await,
        Command::Restore(args) => Box::pin(restore::run(args, &cli.connection, output)).await,
    };
    cli.connection.remember_revoked_nodes();
    result.map_err(|error| roles::explain(error, &cli.connection))
}
