//! Calls the HTTP API of a relay node with curl, which signs requests by itself.

use std::process::Command;

use anyhow::{Context, Result};
use serde_json::Value;

use crate::layout::Layout;
use crate::{policy, tools};

pub use sealane_local::api::{SEND_PATH, message};

/// How a request is authenticated.
#[derive(Debug, Clone, Copy)]
pub enum Credentials<'a> {
    /// A signature (SigV4) with this key.
    Signed { id: &'a str, secret: &'a str },
    /// A key's secret as a bearer token.
    Bearer(&'a str),
}

impl Credentials<'static> {
    /// The key of [`policy::demo_with_api_key`].
    pub const DEMO: Self = Self::Signed { id: policy::API_KEY_ID, secret: policy::API_SECRET };
}

/// Sends a short message from the demo submitter through the first relay node, and returns the
/// response's status and body.
///
/// # Errors
/// When the cluster has no HTTPS listener, or no response arrives.
pub async fn send(layout: &Layout, credentials: Credentials<'_>, subject: &str) -> Result<(u16, String)> {
    post(layout, credentials, &message(subject)).await
}

/// Like [`send`], with this body for the call to [`SEND_PATH`].
///
/// # Errors
/// As for [`send`].
pub async fn post(layout: &Layout, credentials: Credentials<'_>, request: &Value) -> Result<(u16, String)> {
    let url = layout.api_url().context("no HTTPS listener")?;
    let mut curl = Command::new(tools::find("curl").context("curl is missing")?);
    curl.args(["--silent", "--show-error", "--noproxy", "*"])
        .args(["--max-time", "60", "--write-out", "\n%{http_code}"])
        .args(["--json", &request.to_string(), "--cacert"])
        .arg(layout.ca())
        .arg(format!("{url}{SEND_PATH}"));
    match credentials {
        Credentials::Signed { id, secret } => {
            curl.args(["--aws-sigv4", "aws:amz:us-east-1:ses"]).args(["--user", &format!("{id}:{secret}")])
        }
        Credentials::Bearer(secret) => curl.args(["--oauth2-bearer", secret]),
    };
    let output = tokio::task::spawn_blocking(move || tools::run(&mut curl)).await??;
    let output = String::from_utf8(output.stdout)?;
    let (body, status) = output.rsplit_once('\n').context("no status")?;
    Ok((status.parse()?, body.to_owned()))
}
