//! How RocksDB is tuned.
use crate::{
    core::Options,
    descriptors,
    layout::{BODY, LOG, SM},
};
use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, ColumnFamilyDescriptor, DBCompressionType,
};

/// Octets that name a group in a key.
const GROUP: usize = 4;
/// Octets that name a group, a table, and the kind of row where a table has several. Behind them
/// most keys grow with time: they are log indexes or message ids.
const SERIES: usize = GROUP + 2;

/// `tracked`: each file of RocksDB's own log says how long the one before it was. Files reach the
/// disk in any order: after a power loss a later one may be there and the end of an earlier one
/// gone, and without this nobody would notice the hole.
pub(super) fn database(o: &Options, tracked: bool) -> Result<rocksdb::Options, rocksdb::Error> {
    // The crate has no functions for these. What is not flushed at the end is in our WAL.
    let mut db = rocksdb::Options::default().get_options_from_string(format!(
        "track_and_verify_wals={tracked};avoid_flush_during_shutdown=true"
    ))?;
    db.set_atomic_flush(true);
    db.set_paranoid_checks(true);
    db.set_track_and_verify_wals_in_manifest(true);
    db.set_db_write_buffer_size(o.write_buffers);
    db.set_max_background_jobs(2);
    db.set_max_open_files(descriptors::for_database());
    db.set_bytes_per_sync(1 << 20);
    db.set_keep_log_file_num(4);
    db.set_max_log_file_size(4 << 20);
    Ok(db)
}

pub(super) fn family(
    name: &str,
    o: &Options,
    cache: &Cache,
) -> Result<ColumnFamilyDescriptor, rocksdb::Error> {
    // An insert begins its search where the last one of its series ended.
    let mut cf = rocksdb::Options::default().get_options_from_string(format!(
        "memtable_insert_with_hint_prefix_extractor=capped:{SERIES}"
    ))?;
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(cache);
    table.set_bloom_filter(10.0, false);
    table.set_cache_index_and_filter_blocks(true);
    // In pieces: whole, the index and the filter of a large file are read again and again, for no
    // part of the cache is large enough to keep them.
    table.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    table.set_partition_filters(true);
    table.set_metadata_block_size(4 << 10);
    table.set_pin_top_level_index_and_filter(true);
    table.set_pin_l0_filter_and_index_blocks_in_cache(true);
    table.set_format_version(5);
    cf.set_block_based_table_factory(&table);
    cf.set_compression_type(DBCompressionType::Lz4);
    cf.set_level_compaction_dynamic_level_bytes(true);
    // What a compaction writes before it deletes anything, whatever waits: less than the reserve.
    cf.set_max_compaction_bytes(256 << 20);
    // Most lookups are for what does not exist: an id that is new, a body that nobody released.
    cf.set_memtable_prefix_bloom_ratio(0.02);
    cf.set_memtable_whole_key_filtering(true);
    let records = (o.write_buffers / 8).max(4 << 20);
    match name {
        BODY => {
            // Values live in blob files: compaction moves references, not mail.
            cf.set_enable_blob_files(true);
            cf.set_min_blob_size(4 << 10);
            // See `share_to_copy`. It begins by itself where a quarter of the older half was
            // deleted.
            cf.set_enable_blob_gc(false);
            cf.set_blob_gc_age_cutoff(0.5);
            cf.set_blob_gc_force_threshold(0.25);
            cf.set_blob_file_size(64 << 20);
            cf.set_write_buffer_size((o.write_buffers / 4).max(8 << 20));
            cf = apart(&mut cf, GROUP, 8 << 20)?;
        }
        SM => {
            cf.set_write_buffer_size(records);
            cf = apart(&mut cf, SERIES, 32 << 20)?;
        }
        LOG => cf.set_write_buffer_size(records),
        _ => cf.set_write_buffer_size(4 << 20),
    }
    Ok(ColumnFamilyDescriptor::new(name, cf))
}

/// Keeps compactions away from mail that waits. New keys stand at the end of each series, so a
/// flushed file spans all series. By default it would be merged with all that lies between them.
///
/// Here each file below level 0 holds one series, named by `prefix` octets, and is short. The level
/// that takes flushed files holds `base` octets at most. So only the end of a series is rewritten.
fn apart(
    cf: &mut rocksdb::Options,
    prefix: usize,
    base: u64,
) -> Result<rocksdb::Options, rocksdb::Error> {
    cf.set_target_file_size_base(4 << 20);
    cf.set_max_bytes_for_level_base(base);
    // The crate has no function for it.
    cf.get_options_from_string(format!(
        "sst_partitioner_factory={{id=SstPartitionerFixedPrefixFactory;length={prefix}}}"
    ))
}
