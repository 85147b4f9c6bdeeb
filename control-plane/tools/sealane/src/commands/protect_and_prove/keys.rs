//! `sealane keys`: the keys and certificates of the cluster.
mod change;
mod list;

use crate::{Connection, Output, UsageError};
use clap::Subcommand;
use std::path::PathBuf;

#[derive(Subcommand, Debug)]
pub(crate) enum KeysCommand {
    /// List the keys of users, domains and partners, DKIM and trace keys, and the identities of nodes.
    List {
        /// Only the keys of this address, domain or node.
        owner: Option<String>,
        /// Only the keys of this kind.
        #[arg(long, value_enum)]
        kind: Option<list::KeyKind>,
    },
    /// Add users' S/MIME keys from PKCS #12 files. All other keys stay, also the same user's.
    ///
    /// Example: sealane keys add ann.p12
    Add {
        /// PKCS #12 files (.p12 or .pfx), binary or base64.
        #[arg(value_name = "FILE", required = true)]
        files: Vec<PathBuf>,
        /// A file whose first line is the password of all files; "-" is standard input.
        #[arg(long, value_name = "FILE")]
        password_file: Option<PathBuf>,
    },
    /// Remove a user's S/MIME keys, or block the certificate that was learnt for a partner.
    ///
    /// On a terminal, the command asks before it removes a private key. A blocked certificate is
    /// not learnt again, and neither is an older one. The partner then no longer counts as one who has
    /// had a key, even if the policy still lists an invalid one.
    Remove {
        /// The address of the user or partner.
        address: String,
        /// Only the certificate whose SHA-256 begins with these digits, as `keys list` prints them.
        #[arg(long, value_name = "HEX", value_parser = change::parse_fingerprint)]
        fingerprint: Option<String>,
        /// Do not ask.
        #[arg(long)]
        yes: bool,
    },
}

pub(crate) async fn run(command: KeysCommand, connection: &Connection, output: Output) -> anyhow::Result<()> {
    match command {
        KeysCommand::List { owner, kind } => Box::pin(list::run(owner.as_deref(), kind, connection, output)).await,
        KeysCommand::Add { files, password_file } => {
            Box::pin(change::add(&files, password_file.as_deref(), connection, output)).await
        }
        KeysCommand::Remove { address, fingerprint, yes } => {
            let invalid = || UsageError(format!("{address:?} is not a whole address, such as ann@example.org"));
            let address = sealane_policy::user_key_name(address.trim()).ok_or_else(invalid)?;
            let selection = change::Selection { address, fingerprint: fingerprint.unwrap_or_default() };
            Box::pin(change::remove(&selection, yes, connection, output)).await
        }
    }
}
