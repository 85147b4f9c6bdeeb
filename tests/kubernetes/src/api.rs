//! A Kubernetes API client that uses raw paths and JSON, so that tests see exactly what is sent and
//! returned.

use std::path::Path;

use anyhow::{Context, Result};
use http::Request;
use http::header::CONTENT_TYPE;
use kube::Client;
use kube::config::{Config, KubeConfigOptions, Kubeconfig};
use serde_json::{Value, json};

/// An error response from the API server.
#[derive(Debug, Clone)]
pub struct Refused {
    /// HTTP status, 404 for example.
    pub code: u16,
    /// The server's error message.
    pub message: String,
}

impl std::fmt::Display for Refused {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{}: {}", self.code, self.message)
    }
}

impl std::error::Error for Refused {}

/// A client with the identity of a kubeconfig.
#[derive(Clone)]
pub struct Api(Client);

impl std::fmt::Debug for Api {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("Api")
    }
}

impl Api {
    /// # Errors
    /// When the file is not a valid kubeconfig.
    pub async fn new(kubeconfig: &Path) -> Result<Self> {
        // Two rustls crypto providers may be linked in, so select one unless that has been done.
        let _already = rustls::crypto::aws_lc_rs::default_provider().install_default();
        let file = Kubeconfig::read_from(kubeconfig)?;
        let config = Config::from_custom_kubeconfig(file, &KubeConfigOptions::default()).await?;
        Ok(Self(Client::try_from(config)?))
    }

    async fn text(&self, method: &str, path: &str, kind: &str, body: Option<&Value>) -> Result<String> {
        let bytes = match body {
            Some(body) => serde_json::to_vec(body)?,
            None => Vec::new(),
        };
        let request = Request::builder().method(method).uri(path).header(CONTENT_TYPE, kind).body(bytes)?;
        match self.0.request_text(request).await {
            Ok(text) => Ok(text),
            Err(kube::Error::Api(status)) => Err(Refused { code: status.code, message: status.message.clone() }.into()),
            Err(error) => Err(error).with_context(|| format!("{method} {path}")),
        }
    }

    async fn ask(&self, method: &str, path: &str, kind: &str, body: Option<&Value>) -> Result<Value> {
        let text = self.text(method, path, kind, body).await?;
        serde_json::from_str(&text).with_context(|| format!("{method} {path}: {text}"))
    }

    /// Fetches a path that returns plain text, such as `/readyz`.
    ///
    /// # Errors
    /// [`Refused`], or when the server is unreachable.
    pub async fn plain(&self, path: &str) -> Result<String> {
        self.text("GET", path, "application/json", None).await
    }

    /// # Errors
    /// [`Refused`], or when the server is unreachable.
    pub async fn get(&self, path: &str) -> Result<Value> {
        self.ask("GET", path, "application/json", None).await
    }

    /// Fetches an object, or returns `None` if it does not exist.
    ///
    /// # Errors
    /// [`Refused`] for another reason, or when the server is unreachable.
    pub async fn find(&self, path: &str) -> Result<Option<Value>> {
        match self.get(path).await {
            Ok(object) => Ok(Some(object)),
            Err(error) if code(&error) == Some(404) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Fetches a list, and returns its items.
    ///
    /// # Errors
    /// [`Refused`], or when the server is unreachable.
    pub async fn list(&self, path: &str) -> Result<Vec<Value>> {
        let mut list = self.get(path).await?;
        let items = list.get_mut("items").map(Value::take);
        match items {
            Some(Value::Array(items)) => Ok(items),
            _ => anyhow::bail!("{path} is no list: {list}"),
        }
    }

    /// # Errors
    /// [`Refused`], or when the server is unreachable.
    pub async fn post(&self, path: &str, object: &Value) -> Result<Value> {
        self.ask("POST", path, "application/json", Some(object)).await
    }

    /// Applies a JSON merge patch (RFC 7386).
    ///
    /// # Errors
    /// [`Refused`], or when the server is unreachable.
    pub async fn merge(&self, path: &str, patch: &Value) -> Result<Value> {
        self.ask("PATCH", path, "application/merge-patch+json", Some(patch)).await
    }

    /// Deletes an object without a grace period, if it still has this uid. It is not an error if
    /// the object is gone.
    ///
    /// # Errors
    /// [`Refused`] for another reason, or when the server is unreachable.
    pub async fn delete_now(&self, path: &str, uid: &str) -> Result<()> {
        let options = json!({
            "apiVersion": "v1",
            "kind": "DeleteOptions",
            "gracePeriodSeconds": 0,
            "preconditions": { "uid": uid },
        });
        match self.text("DELETE", path, "application/json", Some(&options)).await {
            Ok(_) => Ok(()),
            Err(error) if matches!(code(&error), Some(404 | 409)) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

/// Returns the HTTP status if the error is a [`Refused`].
fn code(error: &anyhow::Error) -> Option<u16> {
    error.downcast_ref::<Refused>().map(|refused| refused.code)
}
