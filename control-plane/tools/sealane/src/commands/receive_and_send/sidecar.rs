//! `sealane sidecar`.
use clap::Args;
use sealane_runtime::shutdown;
use sealane_sendmail::sidecar::{RelayAddress, SecretFile, Sidecar};
use std::{net::SocketAddr, path::PathBuf};

#[derive(Args, Debug)]
#[command(next_help_heading = "Options of the sidecar")]
#[command(group(clap::ArgGroup::new("secret").args(["password_file", "token_file"]).required(true)))]
pub(crate) struct SidecarArgs {
    /// The relay, as host or host:port. The port is 587 by default, and 465 has implicit TLS. Several, with commas
    /// between them, are tried in turn.
    #[arg(long, value_name = "HOST", required = true, value_delimiter = ',', value_parser = |text: &str| RelayAddress::try_from(text.to_owned()))]
    relay: Vec<RelayAddress>,
    /// A loopback address and port; may be given several times. Default: 127.0.0.1:25 and [::1]:25.
    #[arg(long, value_name = "ADDRESS", value_parser = listen_address)]
    listen: Vec<SocketAddr>,
    /// The Submitter to log in as. A token needs it only if several Submitters name its ServiceAccount.
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// The file with the Submitter's password.
    #[arg(long, value_name = "FILE", requires = "user")]
    password_file: Option<PathBuf>,
    /// The file with a bearer token, such as the projected one of a ServiceAccount.
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// A file with CAs besides the public ones, or with the relay's own certificate.
    #[arg(long, value_name = "FILE")]
    trusted_cas: Option<PathBuf>,
    /// The name that the relay's certificate must have. Default: the host of --relay.
    #[arg(long, value_name = "NAME")]
    tls_name: Option<String>,
}

fn listen_address(text: &str) -> Result<SocketAddr, &'static str> {
    text.replacen("localhost:", "127.0.0.1:", 1).parse().or(Err("write it like 127.0.0.1:2525 or [::1]:2525"))
}

pub(crate) async fn run(args: SidecarArgs) -> anyhow::Result<()> {
    let secret = args.password_file.map(SecretFile::Password).or(args.token_file.map(SecretFile::Token));
    let sidecar = Sidecar {
        listen: args.listen,
        relays: args.relay,
        user: args.user.unwrap_or_default(),
        secret: secret.expect("clap requires one of the two files"),
        trusted_cas: args.trusted_cas,
        name: args.tls_name,
    };
    Ok(sidecar.run(shutdown::token()).await?)
}
