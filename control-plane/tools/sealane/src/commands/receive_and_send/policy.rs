//! `sealane policy`: applies, inspects and rolls back the cluster's policy.
pub(crate) mod apply;
mod edit;
mod explain;
pub(crate) mod files;
mod history;
mod owners;
mod password;
mod replay;
mod wait;

use crate::{Connection, Output, connect::call_error};
use clap::Subcommand;
pub(crate) use sealane_admin_client::policy::expiring;
use sealane_wire::v1;
pub(crate) use wait::{until_in_force, with_revisions};

#[derive(Subcommand, Debug)]
pub(crate) enum PolicyCommand {
    /// Apply policy documents atomically. Documents that are not in the file are kept.
    ///
    /// Prints each field that changes. A password equal to the stored one is not a change.
    /// The warnings of `policy lint` go to standard error. A change that breaks a case of an
    /// Expectation is refused.
    ///
    ///   sealane policy apply -f policy.yaml --dry-run
    ///   sealane policy apply policy.d/
    ///   sealane policy apply --remove Domain/old.example
    #[command(verbatim_doc_comment)]
    Apply(apply::ApplyArgs),
    /// Print the current policy as YAML that `apply` accepts, or as JSON with -o json.
    Get {
        /// Print only this document.
        #[arg(value_name = "KIND/NAME", value_parser = sealane_policy::parse_key)]
        document: Option<String>,
    },
    /// Show whether a message would be accepted, where it would go, and which document decides.
    ///
    ///   sealane policy explain --from me@example.org --to you@partner.example --user app
    ///   sealane policy explain --from "" --to ann@example.org -f policy.yaml
    #[command(verbatim_doc_comment)]
    Explain(Box<explain::ExplainArgs>),
    /// Validate files as `apply` does, try their Expectations, and warn about likely mistakes. Works offline.
    ///
    /// It also takes Kubernetes manifests with RelayPolicies: helm template … | sealane policy lint -
    #[command(mut_group("Files", |files| files.required(true)))]
    Lint {
        #[command(flatten)]
        files: files::Files,
    },
    /// Edit the current policy in an editor (VISUAL or EDITOR). Documents that you delete from the
    /// text are removed from the policy.
    Edit,
    /// Print the JSON Schema of policy files, for completion and validation in editors.
    Schema,
    /// Show which documents come from RelayPolicies in Kubernetes, and can be changed only there.
    Owners,
    /// Show who changed the policy, and when.
    History {
        /// Show at most this many of the most recent changes.
        #[arg(long, default_value_t = 100)]
        limit: u32,
    },
    /// Print the policy as it was at a revision, without password verifiers.
    Show {
        /// A revision number from `policy history`.
        revision: u64,
    },
    /// Show the differences between two revisions, field by field.
    Diff {
        /// The older revision, as numbered in `policy history`.
        revision: u64,
        /// The newer revision. Default: the current policy.
        with: Option<u64>,
    },
    /// Restore the policy of an earlier revision, including passwords, as a new revision.
    Rollback(history::RollbackArgs),
    /// Hash a password into a verifier (argon2id in PHC format) for a policy or a Secret.
    ///
    /// On a terminal, prompts twice without echo. Otherwise reads the password from the first line
    /// of standard input. Works offline, so the password never leaves this machine.
    ///
    ///   sealane policy verifier
    ///   kubectl -n mail create secret generic submitters --from-literal=app="$(sealane policy verifier)"
    #[command(verbatim_doc_comment)]
    Verifier {
        /// Also read a previous password, from a second prompt or line. Both then work, so that clients
        /// can change over one by one.
        #[arg(long)]
        with_previous: bool,
    },
}

pub(crate) async fn current(connection: &Connection) -> anyhow::Result<v1::PolicySet> {
    let entries = connection.entries()?;
    let set = sealane_admin_client::policy::current(&entries).await;
    set.map_err(call_error)
}

/// Reduces a policy to the document with the `key`, if there is one.
fn only(mut set: v1::PolicySet, key: Option<String>) -> anyhow::Result<v1::PolicySet> {
    if let Some(key) = key {
        set.documents.retain(|document| sealane_policy::document_key(document) == key);
        anyhow::ensure!(!set.documents.is_empty(), "the policy has no document {key}: `sealane policy get` prints all");
    }
    Ok(set)
}

/// Prints a policy as YAML unless JSON was requested. YAML is the default even in a pipe, so that
/// the output can be fed to `apply`.
fn show(set: &v1::PolicySet, requested_output: Option<Output>) {
    match requested_output {
        Some(Output::Json) => {
            let documents = sealane_policy::readable(&set.documents);
            say!("{}", serde_json::json!({ "revision": set.revision, "documents": documents }));
        }
        _ => say!("# revision {}\n{}", set.revision, sealane_policy::to_yaml(&set.documents).trim_end()),
    }
}

pub(crate) async fn run(
    command: PolicyCommand,
    connection: &Connection,
    requested_output: Option<Output>,
    output: Output,
) -> anyhow::Result<()> {
    match command {
        PolicyCommand::Apply(args) => apply::run(args, connection, output).await?,
        PolicyCommand::Verifier { with_previous } => password::run(with_previous, requested_output)?,
        PolicyCommand::Get { document } => show(&only(current(connection).await?, document)?, requested_output),
        PolicyCommand::Explain(args) => explain::run(*args, connection, output).await?,
        PolicyCommand::Lint { files } => edit::lint(&files, output)?,
        PolicyCommand::Schema => say!("{:#}", sealane_policy::schema()),
        PolicyCommand::Edit => edit::edit(connection, output).await?,
        PolicyCommand::Owners => owners::run(connection, output).await?,
        PolicyCommand::History { limit } => history::list(connection, limit, output).await?,
        PolicyCommand::Show { revision } => history::show(connection, revision, requested_output).await?,
        PolicyCommand::Diff { revision, with } => {
            history::diff(connection, revision, with, output).await?;
        }
        PolicyCommand::Rollback(args) => history::rollback(&args, connection, output).await?,
    }
    Ok(())
}
