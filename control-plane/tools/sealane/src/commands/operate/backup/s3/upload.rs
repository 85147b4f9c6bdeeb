//! A multipart upload of unknown length, which never replaces an object.
use super::{Object, explain, failure::Failure};
use anyhow::{anyhow, ensure};
use http::StatusCode;
use object_store::{
    Attribute, Attributes, GetOptions, MultipartId, ObjectStore, PutMultipartOptions,
    multipart::{MultipartStore, PartId},
};
use std::{borrow::Cow, collections::BTreeMap, time::Duration};
use tokio::task::JoinSet;

/// Maximum number of parts of an object in S3.
const MAX_PARTS: usize = 10_000;
/// Size of the first parts, in bytes.
const FIRST_PART_BYTES: usize = 8 << 20;
/// Number of parts after which their size doubles.
const PARTS_PER_SIZE: usize = 1_000;
/// Maximum number of parts that are being sent. When it is reached, writing waits.
const MAX_PARTS_IN_FLIGHT: usize = 2;
/// Timeout for aborting an upload, including retries.
const ABORT_TIMEOUT: Duration = Duration::from_secs(20);
/// The metadata field with a random value, by which an upload recognises its own object.
const MARKER: Attribute = Attribute::Metadata(Cow::Borrowed("sealane-upload"));

/// Returns the size of the part with this index, in bytes. Parts grow, so that a small backup needs
/// little memory, and a large one stays within [`MAX_PARTS`].
fn part_bytes(index: usize) -> usize {
    FIRST_PART_BYTES << (index / PARTS_PER_SIZE)
}

/// An object that is being written. It appears only with [`Self::complete`]. Unless that succeeds,
/// call [`Self::abort`], or the server keeps the parts.
pub(crate) struct Upload {
    object: Object,
    id: MultipartId,
    marker: String,
    /// The part that is being filled.
    buffer: Vec<u8>,
    in_flight: JoinSet<object_store::Result<(usize, PartId)>>,
    stored: BTreeMap<usize, PartId>,
    size: u64,
}

impl Upload {
    /// Begins the upload of an object that must not exist.
    pub(crate) async fn begin(object: Object) -> anyhow::Result<Self> {
        ensure_absent(&object).await?;
        let marker = format!("{:032x}", rand::random::<u128>());
        let mut attributes = Attributes::new();
        attributes.insert(MARKER, marker.clone().into());
        let options = PutMultipartOptions::from(attributes);
        let Object { store, url } = &object;
        let id = store.create_multipart_opts(url.key(), options).await;
        Ok(Self {
            id: id.map_err(|error| explain(url, &error))?,
            object,
            marker,
            buffer: Vec::new(),
            in_flight: JoinSet::new(),
            stored: BTreeMap::new(),
            size: 0,
        })
    }

    /// Appends to the object.
    ///
    /// # Cancel safety
    /// After cancelling, the upload can only be aborted.
    pub(crate) async fn write(&mut self, mut bytes: &[u8]) -> anyhow::Result<()> {
        self.size += bytes.len() as u64;
        while !bytes.is_empty() {
            let room = part_bytes(self.next_index()) - self.buffer.len();
            let (now, later) = bytes.split_at(room.min(bytes.len()));
            self.buffer.reserve_exact(room);
            self.buffer.extend_from_slice(now);
            bytes = later;
            if now.len() == room {
                self.send_part().await?;
            }
        }
        Ok(())
    }

    fn next_index(&self) -> usize {
        self.stored.len() + self.in_flight.len()
    }

    async fn send_part(&mut self) -> anyhow::Result<()> {
        let index = self.next_index();
        ensure!(index < MAX_PARTS, "{}: the backup is too large for one object: write it to a file", self.object.url);
        self.wait_until_in_flight(MAX_PARTS_IN_FLIGHT - 1).await?;
        let Object { store, url } = self.object.clone();
        let id = self.id.clone();
        let content = std::mem::take(&mut self.buffer);
        self.in_flight.spawn(async move {
            let part = store.put_part(url.key(), &id, index, content.into()).await;
            part.map(|part| (index, part))
        });
        Ok(())
    }

    async fn wait_until_in_flight(&mut self, parts: usize) -> anyhow::Result<()> {
        while self.in_flight.len() > parts
            && let Some(sent) = self.in_flight.join_next().await
        {
            let (index, part) = sent?.map_err(|error| explain(&self.object.url, &error))?;
            self.stored.insert(index, part);
        }
        Ok(())
    }

    /// Sends the rest, and makes the object appear. Returns its size in bytes.
    pub(crate) async fn complete(&mut self) -> anyhow::Result<u64> {
        if !self.buffer.is_empty() {
            self.send_part().await?;
        }
        self.wait_until_in_flight(0).await?;
        // The connector makes the completion conditional, but some servers ignore the condition.
        ensure_absent(&self.object).await?;
        let Object { store, url } = &self.object;
        let parts = self.stored.values().cloned().collect();
        let Err(error) = store.complete_multipart(url.key(), &self.id, parts).await else {
            return Ok(self.size);
        };
        // If only the response was lost, the retry was refused because of our own object.
        let found = attributes(&self.object).await.unwrap_or_default();
        if found.get(&MARKER).is_some_and(|marker| marker.as_ref() == self.marker) {
            return Ok(self.size);
        }
        Err(match Failure::of(&error) {
            Some(f) if f.has_status(StatusCode::PRECONDITION_FAILED) => exists(&self.object),
            _ => explain(url, &error),
        })
    }

    /// Deletes the parts, or tells the user that they remain.
    pub(crate) async fn abort(mut self) {
        self.in_flight.shutdown().await;
        let Object { store, url } = &self.object;
        let aborted = store.abort_multipart(url.key(), &self.id);
        let why = match tokio::time::timeout(ABORT_TIMEOUT, aborted).await {
            Ok(Ok(())) => return,
            Ok(Err(e)) if Failure::of(&e).is_some_and(|f| f.has_code("NoSuchUpload")) => return,
            Ok(Err(error)) => explain(url, &error),
            Err(_) => anyhow!("{url}: no response within {ABORT_TIMEOUT:?}"),
        };
        eprintln!("the parts of an unfinished upload remain until it is aborted: {why}");
    }
}

/// Returns the metadata of an object. This is a GET, because an error response to HEAD has no code.
async fn attributes(object: &Object) -> object_store::Result<Attributes> {
    let first_byte = GetOptions::new().with_range(Some(0..1_u64));
    let found = object.store.get_opts(object.url.key(), first_byte).await?;
    Ok(found.attributes)
}

async fn ensure_absent(object: &Object) -> anyhow::Result<()> {
    let Err(error) = attributes(object).await else {
        return Err(exists(object));
    };
    match Failure::of(&error) {
        // Credentials that may only write rely on the condition of the completion.
        Some(f) if f.is_no_such_key() || f.has_code("AccessDenied") => Ok(()),
        // The object is empty, or archived.
        Some(f) if f.has_code("InvalidRange") || f.has_code("InvalidObjectState") => Err(exists(object)),
        _ => Err(explain(&object.url, &error)),
    }
}

fn exists(object: &Object) -> anyhow::Error {
    let url = &object.url;
    anyhow!("{url} exists: name another object, or remove it first")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parts_hold_more_than_5_tib_and_each_has_a_size_that_s3_accepts() {
        let sizes = || (0..MAX_PARTS).map(part_bytes);
        assert!(sizes().sum::<usize>() > 5 << 40);
        assert!(sizes().all(|size| (5 << 20..=5 << 30).contains(&size)));
    }
}
