//! Synchronous reads of an object at any offset.
//!
//! The caller blocks the thread of the program's runtime while it waits. Requests therefore run on
//! a runtime of their own, and need nothing from the caller's thread.
use super::{Object, S3Url, block_cache::BlockCache, explain, failure::Failure};
use anyhow::{Context, anyhow, ensure};
use bytes::Bytes;
use http::StatusCode;
use object_store::{GetOptions, ObjectStore};
use std::{
    io::{self, ErrorKind, Read, Seek, SeekFrom},
    sync::{Arc, mpsc},
};
use tokio::runtime::{Builder, Runtime};

/// Size of the range that one request fetches, in bytes.
const BLOCK_BYTES: u64 = 1 << 20;

/// An open object. Every read returns the content that it had when it was opened, or fails.
pub(crate) struct Reader {
    version: Arc<Version>,
    requests: Requests,
    cache: BlockCache<Block>,
    position: u64,
}

enum Block {
    Requested(mpsc::Receiver<anyhow::Result<Bytes>>),
    Received(Bytes),
}

impl Reader {
    pub(crate) fn open(object: Object) -> anyhow::Result<Self> {
        Self::in_store(Box::new(object.store), object.url)
    }

    fn in_store(store: Box<dyn ObjectStore>, url: S3Url) -> anyhow::Result<Self> {
        let requests = Requests::start()?;
        let version = requests.spawn(Version::current(store, url)).recv()??;
        Ok(Self {
            cache: BlockCache::new(version.size.div_ceil(BLOCK_BYTES)),
            version: Arc::new(version),
            requests,
            position: 0,
        })
    }

    /// Returns the size of the object, in bytes.
    pub(crate) fn size(&self) -> u64 {
        self.version.size
    }

    fn block(&mut self, index: u64) -> anyhow::Result<Bytes> {
        let fetch = |index| {
            let request = Arc::clone(&self.version).block(index);
            Block::Requested(self.requests.spawn(request))
        };
        let block = self.cache.get(index, fetch);
        let bytes = match block {
            Block::Requested(response) => response.recv()??,
            Block::Received(bytes) => return Ok(bytes.clone()),
        };
        *block = Block::Received(bytes.clone());
        Ok(bytes)
    }
}

impl Read for Reader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.position >= self.version.size {
            return Ok(0);
        }
        let index = self.position / BLOCK_BYTES;
        let block = self.block(index).map_err(|error| {
            self.cache.remove(index);
            io::Error::other(format!("{error:#}"))
        })?;
        let offset = usize::try_from(self.position % BLOCK_BYTES).map_err(io::Error::other)?;
        let read = block.get(offset..).unwrap_or_default().read(buffer)?;
        self.position += read as u64;
        Ok(read)
    }
}

impl Seek for Reader {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let position = match to {
            SeekFrom::Start(position) => Some(position),
            SeekFrom::Current(by) => self.position.checked_add_signed(by),
            SeekFrom::End(by) => self.version.size.checked_add_signed(by),
        };
        self.position = position.ok_or(ErrorKind::InvalidInput)?;
        Ok(self.position)
    }
}

/// One content of an object, identified by its ETag.
struct Version {
    store: Box<dyn ObjectStore>,
    url: S3Url,
    e_tag: String,
    size: u64,
}

impl Version {
    async fn current(store: Box<dyn ObjectStore>, url: S3Url) -> anyhow::Result<Self> {
        // This is a GET, because an error response to HEAD has no code.
        let first_byte = GetOptions::new().with_range(Some(0..1_u64));
        let found = store.get_opts(url.key(), first_byte).await;
        let found = found.map_err(|error| match Failure::of(&error) {
            Some(f) if f.has_code("InvalidRange") => anyhow!("{url} is empty"),
            Some(f) if f.is_no_such_key() => io::Error::new(ErrorKind::NotFound, format!("{url}: {f}")).into(),
            _ => explain(&url, &error),
        })?;
        let no_tag = || format!("{url}: the server sends no ETag: copy the backup to a file first");
        Ok(Self { e_tag: found.meta.e_tag.with_context(no_tag)?, size: found.meta.size, store, url })
    }

    async fn block(self: Arc<Self>, index: u64) -> anyhow::Result<Bytes> {
        let url = &self.url;
        let start = index * BLOCK_BYTES;
        let changed = || anyhow!("{url} was replaced while it was read: run the command again");
        let options = GetOptions::new()
            .with_range(Some(start..self.size.min(start + BLOCK_BYTES)))
            .with_if_match(Some(&self.e_tag));
        let found = self.store.get_opts(url.key(), options).await;
        let found = found.map_err(|error| match Failure::of(&error) {
            Some(f) if f.has_status(StatusCode::PRECONDITION_FAILED) => changed(),
            _ => explain(url, &error),
        })?;
        // Some servers ignore the condition.
        ensure!(found.meta.e_tag.as_ref() == Some(&self.e_tag), changed());
        found.bytes().await.map_err(|error| explain(url, &error))
    }
}

/// The runtime of a reader's requests. It is `None` only while it is dropped.
struct Requests(Option<Runtime>);

impl Requests {
    fn start() -> io::Result<Self> {
        let mut builder = Builder::new_multi_thread();
        builder.worker_threads(1).thread_name("s3").enable_all();
        Ok(Self(Some(builder.build()?)))
    }

    /// Starts a request, and returns the channel on which its result arrives.
    fn spawn<T: Send + 'static>(&self, request: impl Future<Output = T> + Send + 'static) -> mpsc::Receiver<T> {
        let (sender, receiver) = mpsc::sync_channel(1);
        if let Some(runtime) = &self.0 {
            // A block that was fetched ahead may have left the cache meanwhile.
            runtime.spawn(async move { drop(sender.send(request.await)) });
        }
        receiver
    }
}

impl Drop for Requests {
    fn drop(&mut self) {
        // An ordinary drop waits for the threads, which tokio forbids inside another runtime.
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use object_store::{ObjectStoreExt, memory::InMemory};

    /// Stores three and a half blocks, and opens them.
    async fn opened() -> (Arc<dyn ObjectStore>, Vec<u8>, Reader) {
        let store: Arc<dyn ObjectStore> = Arc::new(InMemory::new());
        let content: Vec<u8> = (0..=250).cycle().take(7 << 19).collect();
        let url = S3Url::object("s3://b/k".as_ref()).unwrap().unwrap();
        store.put(url.key(), content.clone().into()).await.unwrap();
        let reader = Reader::in_store(Box::new(Arc::clone(&store)), url).unwrap();
        (store, content, reader)
    }

    #[tokio::test]
    async fn any_offset_can_be_read_on_the_only_thread_of_a_runtime() {
        let (_store, content, mut reader) = opened().await;
        for at in [content.len() - 100, 0, (1 << 20) - 50, 2 << 20] {
            let mut rest = Vec::new();
            reader.seek(SeekFrom::Start(at as u64)).unwrap();
            reader.read_to_end(&mut rest).unwrap();
            assert!(rest == content[at..], "from byte {at}");
        }
        assert_eq!(reader.seek(SeekFrom::End(1)).unwrap(), (7 << 19) + 1);
        assert_eq!(reader.read(&mut [0]).unwrap(), 0);
    }

    #[tokio::test]
    async fn an_object_that_was_replaced_is_not_read() {
        let (store, content, mut reader) = opened().await;
        reader.read_exact(&mut [0; 10]).unwrap();
        let other = vec![0_u8; content.len()];
        store.put(&"k".into(), other.into()).await.unwrap();
        reader.seek(SeekFrom::Start(2 << 20)).unwrap();
        reader.read_exact(&mut [0; 10]).unwrap_err();
    }
}
