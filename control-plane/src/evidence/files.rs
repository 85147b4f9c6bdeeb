//! The evidence log as static files for monitors (C2SP tlog-tiles). They are served under `/trace`
//! on the metrics listener, and at the root of the optional public HTTPS listener.
use super::signer;
use crate::raft::Groups;
use sealane_evidence::merkle::Tree;
use sealane_runtime::public_files::PublicFile;
use sealane_state_machine::{ReadTables, TableError, backup::restore, evidence};
use std::sync::{Arc, OnceLock};

/// Number of hashes in a full tile, and of entries in a full entry bundle.
const WIDTH: u64 = 256;
const HEIGHT: u8 = 8;
/// Cache lifetime of the checkpoint, in seconds. `IMMUTABLE_MAX_AGE_S` applies to all other files,
/// which are immutable.
const CHECKPOINT_MAX_AGE_S: u32 = 2;
const IMMUTABLE_MAX_AGE_S: u32 = 365 * 24 * 3600;

/// The source of the log's files. It finds no file until the node's Raft groups have started.
#[derive(Debug, Clone, Default)]
pub(crate) struct Files(Arc<OnceLock<Arc<Groups>>>);

impl Files {
    pub(crate) fn start(&self, groups: Arc<Groups>) {
        // This cannot fail, because a node starts its groups only once.
        let _ = self.0.set(groups);
    }

    /// Returns the file for a request path of the metrics listener.
    pub(crate) fn read(&self, path: &str) -> Option<Vec<u8>> {
        self.find(path.strip_prefix("/trace/")?)
    }

    /// Returns the file for a request path of the public HTTPS listener, with its content type and
    /// cache lifetime.
    pub(crate) fn read_public(&self, path: &str) -> Option<PublicFile> {
        let path = path.strip_prefix('/')?;
        let (kind, fresh) = match path {
            "checkpoint" => ("text/plain; charset=utf-8", CHECKPOINT_MAX_AGE_S),
            _ => ("application/octet-stream", IMMUTABLE_MAX_AGE_S),
        };
        let bytes = self.find(path)?;
        Some(PublicFile { bytes, kind, fresh })
    }

    fn find(&self, path: &str) -> Option<Vec<u8>> {
        let groups = self.0.get()?;
        let found = read(&groups.meta().store().reader(), path);
        found.unwrap_or_else(|e| {
            tracing::error!(error = %e, "the log of traces is unreadable");
            None
        })
    }
}

fn read(meta: &impl ReadTables, path: &str) -> Result<Option<Vec<u8>>, TableError> {
    if restore::awaits_rows(meta)? {
        return Ok(None);
    }
    let size = evidence::size(meta)?;
    if path == "checkpoint" {
        let Some(head) = evidence::checkpoints::to_show(meta)? else {
            return Ok(None);
        };
        return signer::published(meta, &head).map(|text| Some(text.into_bytes()));
    }
    let Some((level, tile)) = path.strip_prefix("tile/").and_then(|p| p.split_once('/')) else {
        return Ok(None);
    };
    let Some((first, width)) = parse_tile_path(tile) else {
        return Ok(None);
    };
    if level == "entries" {
        return entries(meta, size, first, width);
    }
    let level = level.parse::<u8>().ok().filter(|level| *level < 64 / HEIGHT);
    match level.map(|level| level * HEIGHT) {
        Some(level) if first + width <= size >> level => {
            let hashes = (first..first + width).map(|n| evidence::node(meta, level, n));
            let hashes = hashes.collect::<Result<Vec<_>, _>>()?;
            Ok(Some(hashes.concat()))
        }
        _ => Ok(None),
    }
}

fn entries(meta: &impl ReadTables, size: u64, first: u64, width: u64) -> Result<Option<Vec<u8>>, TableError> {
    let mut bundle = Vec::new();
    for n in first..first + width {
        let entry = if n < size { evidence::entry(meta, n)? } else { None };
        let Some((entry, length)) = entry.and_then(|e| Some((e.clone(), u16::try_from(e.len()).ok()?))) else {
            return Ok(None);
        };
        bundle.extend_from_slice(&length.to_be_bytes());
        bundle.extend_from_slice(&entry);
    }
    Ok(Some(bundle))
}

/// Parses a tile path into the index of its first element and its width. A full tile looks like
/// "x001/x234/067", and a partial one like "067.p/12".
fn parse_tile_path(tile: &str) -> Option<(u64, u64)> {
    let (number, width) = match tile.split_once(".p/") {
        Some((number, width)) => (number, width.parse().ok().filter(|w| (1..WIDTH).contains(w))?),
        None => (tile, WIDTH),
    };
    let mut parts = number.split('/').rev();
    let last = parts.next()?;
    let mut all = vec![last];
    for part in parts {
        all.push(part.strip_prefix('x')?);
    }
    let mut n: u64 = 0;
    for part in all.iter().rev() {
        let digits = part.len() == 3 && part.bytes().all(|b| b.is_ascii_digit());
        let value = part.parse::<u64>().ok().filter(|_| digits)?;
        n = n.checked_mul(1000)?.checked_add(value)?;
    }
    // Reject absurd indexes, so that `first + width` cannot overflow.
    let first = n.checked_mul(WIDTH).filter(|first| *first < 1 << 60)?;
    Some((first, width))
}

/// Returns the Merkle inclusion proof of entry `index` in the tree of the first `size` entries.
pub(crate) fn inclusion(
    meta: &impl ReadTables,
    index: u64,
    size: u64,
) -> Result<Vec<sealane_evidence::Hash>, TableError> {
    Tree::new(|level, n| evidence::node(meta, level, n)).inclusion(index, size)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use prost::Message;
    use sealane_evidence::{Keys, PublicKey, SigningKey, merkle, note};
    use sealane_state_machine::MemoryTables;
    use sealane_types::GroupId;
    use sealane_wire::v1::{self, command::Op};

    fn public() -> PublicKey {
        let key = SigningKey::new("mail.example/trace", &[4; 32]).unwrap();
        key.public().clone()
    }

    /// Builds a log with one key, `entries` entries and a published checkpoint.
    fn log(entries: u64) -> MemoryTables {
        let mut tables = MemoryTables::default();
        let mut apply = |index, op| {
            let command = v1::Command { now_ms: 1, op: Some(op), ..Default::default() };
            let group = GroupId::META;
            let header = command.encode_to_vec();
            sealane_state_machine::apply(&mut tables, group, index, &header, 0, &mut Vec::new()).unwrap();
        };
        let key =
            v1::MakeTraceKeyOp { name: "mail.example/trace".into(), seed: vec![4; 32].into(), ..Default::default() };
        apply(1, Op::MakeTraceKey(key));
        for n in 1..=entries {
            let batch =
                v1::LogTraceBatchOp { shard: 1, batch: n, root: vec![1; 32].into(), records: 1, ..Default::default() };
            apply(n + 1, Op::LogTraceBatch(batch));
        }
        let publish = v1::PublishCheckpointOp { origin: "mail.example/trace".into() };
        apply(entries + 2, Op::PublishCheckpoint(publish));
        tables
    }

    #[test]
    fn a_reader_of_the_files_finds_the_tree_that_the_checkpoint_names() {
        let tables = log(300);
        let file = |path: &str| read(&tables, path).unwrap();
        let keys = Keys::from(public());
        let checkpoint = String::from_utf8(file("checkpoint").unwrap()).unwrap();
        let (text, _) = note::open(&checkpoint, &keys).unwrap();
        let mut bundle = file("tile/entries/000").unwrap();
        bundle.extend(file("tile/entries/001.p/44").unwrap());
        let mut leaves = Vec::new();
        let mut rest = &bundle[..];
        while let Some((length, behind)) = rest.split_at_checked(2) {
            let length = u16::from_be_bytes([length[0], length[1]]);
            let (entry, behind) = behind.split_at(length.into());
            leaves.push(merkle::leaf(entry));
            rest = behind;
        }
        let tree = merkle::Batch::new(leaves.clone());
        let root = data_encoding::BASE64.encode(&tree.root());
        assert_eq!(text, format!("mail.example/trace\n300\n{root}\n"));
        assert_eq!(file("tile/0/000").unwrap(), leaves[..256].concat());
        assert_eq!(file("tile/0/001.p/44").unwrap(), leaves[256..].concat());
        assert_eq!(file("tile/1/000.p/1").unwrap().len(), 32);
    }

    #[test]
    fn an_invalid_path_is_not_found() {
        let tables = log(3);
        for path in [
            "tile/0/000",
            "tile/0/000.p/4",
            "tile/0/000.p/0",
            "tile/9/000.p/1",
            "tile/0/x999/x999/x999/x999/x999/x999/999",
            "tile/entries/000.p/4",
            "tile/0/../000",
            "trace/checkpoint",
            "",
        ] {
            assert_eq!(read(&tables, path).unwrap(), None, "{path}");
        }
        assert_eq!(parse_tile_path("x001/x234/067"), Some((1_234_067 * 256, 256)));
    }
}
