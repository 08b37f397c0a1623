layer(storage
  SOURCES
    damage.c effect.c orphans.c patch.c range_meta.c tally.c value_arena.c
    checkpoint/checkpoint.c checkpoint/clearing.c checkpoint/preparer.c checkpoint/undo_log.c
    engine/cached_reads.c engine/direct_reads.c engine/disk_reader.c engine/engine.c engine/engine_compact.c
    engine/engine_expiry.c engine/engine_markers.c engine/engine_open.c engine/engine_patch.c engine/engine_phase.c
    engine/engine_prefetch.c engine/engine_read.c engine/engine_runs.c engine/engine_space.c engine/engine_wait.c
    engine/image.c engine/install.c engine/kv_check.c engine/range_chunk.c engine/scrub.c engine/snapshot.c
    folder/cut_off.c folder/folder.c folder/folder_guard.c folder/folder_text.c folder/in_place.c
    kv/compression.c kv/engine_meta.c kv/expiry_journal.c kv/fault.c kv/kv_value.c kv/marker.c kv/marking.c
    kv/range_check.c kv/range_table.c
    lmdb/kv_lmdb.c lmdb/kv_lmdb_blocks.c lmdb/kv_lmdb_counts.c lmdb/kv_lmdb_lift.c lmdb/kv_lmdb_long.c
    lmdb/kv_lmdb_markers.c lmdb/kv_lmdb_space.c lmdb/kv_lmdb_walk.c lmdb/kv_lmdb_write.c lmdb/lmdb_pages.c
    lmdb/lmdb_version.c
    memtable/expiry_heap.c memtable/huge_pages.c memtable/key_index.c memtable/memtable.c memtable/memtable_arena.c
    memtable/memtable_tree.c memtable/row_cache.c
    runs/expiry_list.c runs/kv_runs.c runs/kv_runs_cursor.c runs/run.c runs/run_heap.c runs/run_merge.c
    runs/run_merge_ahead.c runs/run_output.c runs/run_recount.c runs/run_routing.c runs/run_set.c runs/run_upkeep.c
    runs/run_writer.c
  USES wal base PkgConfig::LMDB PkgConfig::SODIUM PkgConfig::ZSTD)
layer(storage_archive SOURCES archive/backup_format.c archive/part.c archive/backup.c archive/check.c archive/encryption.c archive/restore.c archive/verify.c
  archive/piece.c archive/log_replay.c archive/lost_buckets.c
  USES storage cluster_map PkgConfig::ZSTD)
