//! Backups in S3, or in any service with its API.
//!
//! ```text
//!  Upload ─┐
//!  Reader ─┼─ Object ── object_store ── Connector ── `https` of sealane-runtime
//!  rotate ─┘            signs, retries  turns every failed request into a `Failure`
//! ```
//!
//! Nothing is stored on the local disk, and nothing is sent without TLS.
mod block_cache;
mod connector;
mod failure;
mod reader;
mod settings;
mod upload;
mod url;

pub(super) use reader::Reader;
pub(super) use upload::Upload;
pub(super) use url::S3Url;

use crate::{commands::start::setup, local_config};
use anyhow::{anyhow, bail};
use failure::Failure;
use object_store::{
    ObjectStoreExt,
    aws::AmazonS3,
    list::{PaginatedListOptions, PaginatedListStore},
};

/// Maximum number of pages in a listing. A page has up to 1,000 objects.
const MAX_LIST_PAGES: usize = 100;

/// An object or a prefix, with a client for its bucket.
#[derive(Clone)]
pub(super) struct Object {
    store: AmazonS3,
    url: S3Url,
}

impl Object {
    /// Configures a client from the environment. It sends no request yet.
    pub(super) fn new(url: S3Url) -> anyhow::Result<Self> {
        local_config::follow_system_roots([setup::CONFIG, setup::RELAY_CONFIG].map(std::path::Path::new));
        let store = settings::client(url.bucket(), |name| std::env::var(name).ok());
        let store = store.map_err(|error| error.context(url.to_string()))?;
        Ok(Self { store, url })
    }

    /// Returns the names that begin with `start`, of the objects directly below this prefix.
    pub(super) async fn list(&self, start: &str) -> anyhow::Result<Vec<String>> {
        let prefix = self.url.child(start).key().to_string();
        let mut names = Vec::new();
        let mut page_token = None;
        for _ in 0..MAX_LIST_PAGES {
            let options =
                PaginatedListOptions { delimiter: Some("/".into()), page_token, ..PaginatedListOptions::default() };
            let page = self.store.list_paginated(Some(&prefix), options).await;
            let page = page.map_err(|error| explain(&self.url, &error))?;
            let keys = page.result.objects.iter().map(|object| &object.location);
            let children = keys.filter(|key| key.parent().as_ref() == Some(self.url.key()));
            names.extend(children.filter_map(|key| key.filename().map(str::to_owned)));
            page_token = page.page_token.filter(|token| !token.is_empty());
            if page_token.is_none() {
                return Ok(names);
            }
        }
        bail!("{}: too many objects begin with {start}: choose another prefix or --name", self.url)
    }

    /// Deletes the object `name` directly below this prefix.
    pub(super) async fn delete(&self, name: &str) -> anyhow::Result<()> {
        let url = self.url.child(name);
        match self.store.delete(url.key()).await {
            Err(error) if !Failure::of(&error).is_some_and(Failure::is_no_such_key) => Err(explain(&url, &error)),
            _ => Ok(()),
        }
    }
}

/// Describes a failed request about `url`, with the remedy if one is known.
fn explain(url: &S3Url, error: &object_store::Error) -> anyhow::Error {
    match Failure::of(error) {
        Some(failure) => anyhow!("{url}: {failure}"),
        None => anyhow!("{url}: {error}"),
    }
}
