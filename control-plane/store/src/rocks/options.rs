//! RocksDB's tuning options.
use crate::{
    core::Options,
    descriptors,
    layout::{BODY, LOG, SM},
};
use rocksdb::{BlockBasedIndexType, BlockBasedOptions, Cache, ColumnFamilyDescriptor, DBCompressionType, LogLevel};

/// Size of the table files that one compaction reads at most, in bytes.
pub(super) const MAX_COMPACTION_BYTES: u64 = 64 << 20;
/// The number of the last level, with RocksDB's default of seven levels.
pub(super) const LAST_LEVEL: i32 = 6;
/// Size at which a table file of a key series is full, in bytes.
pub(super) const TABLE_FILE_BYTES: u64 = 4 << 20;
/// Size at which a blob file is full, in bytes.
pub(super) const BLOB_FILE_BYTES: u64 = 64 << 20;
/// Length of the group id at the start of a key, in bytes.
const GROUP_PREFIX_LEN: usize = 4;
/// Length of the key prefix that identifies a series: group, table and, where a table has several,
/// row type. Within a series most keys increase over time, because they are log indexes or message
/// ids.
pub(super) const SERIES_PREFIX_LEN: usize = GROUP_PREFIX_LEN + 2;

/// Returns the database-wide options.
///
/// With `tracked`, each file of RocksDB's own log records the length of its predecessor. Files
/// reach the disk in any order, so a power loss can keep a later file and lose the tail of an
/// earlier one. Without tracking, that gap would go unnoticed.
pub(super) fn database(o: &Options, tracked: bool) -> Result<rocksdb::Options, rocksdb::Error> {
    // The `rocksdb` crate has no setters for these options. Skipping the flush at shutdown is safe,
    // because unflushed data is in our WAL. The MANIFEST is replaced once it has grown by half, so
    // that an erasure can bring that about. The scrub compares each file with its checksum.
    let mut db = rocksdb::Options::default().get_options_from_string(format!(
        "track_and_verify_wals={tracked};avoid_flush_during_shutdown=true;\
         max_manifest_file_size=32768;max_manifest_space_amp_pct=50;\
         file_checksum_gen_factory=FileChecksumGenCrc32cFactory"
    ))?;
    db.set_atomic_flush(true);
    db.set_paranoid_checks(true);
    db.set_track_and_verify_wals_in_manifest(true);
    db.set_db_write_buffer_size(o.write_buffers);
    // One flush, and a second compaction when the first falls behind, as it does during an erasure.
    db.set_max_background_jobs(3);
    db.set_max_open_files(descriptors::for_database());
    db.set_bytes_per_sync(1 << 20);
    // Below this level RocksDB logs row keys.
    db.set_log_level(LogLevel::Warn);
    db.set_keep_log_file_num(4);
    db.set_max_log_file_size(4 << 20);
    Ok(db)
}

pub(super) fn family(name: &str, o: &Options, cache: &Cache) -> Result<ColumnFamilyDescriptor, rocksdb::Error> {
    // Let a memtable insert start its search at the previous insert of the same key series.
    let mut cf = rocksdb::Options::default()
        .get_options_from_string(format!("memtable_insert_with_hint_prefix_extractor=capped:{SERIES_PREFIX_LEN}"))?;
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(cache);
    table.set_bloom_filter(10.0, false);
    table.set_cache_index_and_filter_blocks(true);
    // Partition the index and the filter. Those of a large file do not fit into one cache shard as
    // a whole, and would be read from disk again and again.
    table.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    table.set_partition_filters(true);
    table.set_metadata_block_size(4 << 10);
    table.set_pin_top_level_index_and_filter(true);
    table.set_pin_l0_filter_and_index_blocks_in_cache(true);
    // `erasure/properties.rs` reads the footer of this format.
    table.set_format_version(5);
    cf.set_block_based_table_factory(&table);
    cf.set_compression_type(DBCompressionType::Lz4);
    cf.set_level_compaction_dynamic_level_bytes(true);
    // Keep the temporary space of a compaction below the disk reserve, however large the queue is.
    cf.set_max_compaction_bytes(MAX_COMPACTION_BYTES);
    // Use a memtable Bloom filter, because most lookups miss: a new message id, or a body that was
    // not released.
    cf.set_memtable_prefix_bloom_ratio(0.02);
    cf.set_memtable_whole_key_filtering(true);
    let records = (o.write_buffers / 8).max(4 << 20);
    match name {
        BODY => {
            // Store bodies in blob files, so that compactions move references instead of message
            // content.
            cf.set_enable_blob_files(true);
            cf.set_min_blob_size(4 << 10);
            // Blob garbage collection is enabled at run time; see `blob_gc_age_cutoff`. It then
            // starts by itself when a quarter of the older half of the blob files is garbage.
            cf.set_enable_blob_gc(false);
            cf.set_blob_gc_age_cutoff(0.5);
            cf.set_blob_gc_force_threshold(0.25);
            cf.set_blob_file_size(BLOB_FILE_BYTES);
            cf.set_write_buffer_size((o.write_buffers / 4).max(8 << 20));
            cf = partition_by_series(&mut cf, GROUP_PREFIX_LEN, 8 << 20)?;
        }
        SM => {
            cf.set_write_buffer_size(records);
            // Compacting flushed files writes one file for each series, however little they hold. So they
            // wait until they are many, or fill the next level. Each erasure rewrites that, so it stays small.
            cf.set_level_zero_file_num_compaction_trigger(8);
            cf = partition_by_series(&mut cf, SERIES_PREFIX_LEN, TABLE_FILE_BYTES)?;
        }
        LOG => cf.set_write_buffer_size(records),
        _ => cf.set_write_buffer_size(4 << 20),
    }
    Ok(ColumnFamilyDescriptor::new(name, cf))
}

/// Partitions table files by key series, so that compactions do not rewrite mail that stays queued.
///
/// New keys are appended to each series, so a flushed file spans all series, and by default would
/// be merged with all the data in between. With these options every file below level 0 is small and
/// holds one series, identified by the first `prefix` bytes of the key. The level that receives
/// flushed files holds at most `base` bytes. So only the end of each series is rewritten.
fn partition_by_series(
    cf: &mut rocksdb::Options,
    prefix: usize,
    base: u64,
) -> Result<rocksdb::Options, rocksdb::Error> {
    cf.set_target_file_size_base(TABLE_FILE_BYTES);
    cf.set_max_bytes_for_level_base(base);
    // The `rocksdb` crate has no setter for this option.
    cf.get_options_from_string(format!(
        "sst_partitioner_factory={{id=SstPartitionerFixedPrefixFactory;length={prefix}}}"
    ))
}
