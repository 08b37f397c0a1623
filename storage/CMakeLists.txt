layer(storage
  SOURCES effect.c patch.c expiry_heap.c huge_pages.c key_index.c memtable.c memtable_arena.c memtable_tree.c row_cache.c disk_reader.c cached_reads.c direct_reads.c tally.c range_meta.c range_table.c range_check.c kv_value.c compression.c value_arena.c expiry_journal.c kv_check.c damage.c fault.c lmdb_pages.c kv_lmdb.c kv_lmdb_write.c kv_lmdb_counts.c kv_lmdb_space.c kv_lmdb_walk.c kv_lmdb_long.c engine.c engine_meta.c engine_open.c engine_read.c engine_wait.c engine_patch.c engine_prefetch.c engine_compact.c engine_space.c orphans.c checkpoint.c clearing.c preparer.c scrub.c snapshot.c install.c range_chunk.c folder.c folder_guard.c folder_text.c in_place.c cut_off.c image.c undo_log.c
  lmdb_version.c marker.c marking.c kv_lmdb_markers.c engine_markers.c engine_expiry.c engine_phase.c engine_runs.c kv_lmdb_blocks.c kv_lmdb_lift.c
  run.c run_writer.c run_set.c run_heap.c kv_runs.c kv_runs_cursor.c expiry_list.c
  run_routing.c run_output.c run_merge.c run_merge_ahead.c run_recount.c run_upkeep.c
  USES wal base PkgConfig::LMDB PkgConfig::SODIUM PkgConfig::ZSTD)
layer(storage_archive SOURCES archive/backup_format.c archive/part.c archive/backup.c archive/check.c archive/encryption.c archive/restore.c archive/verify.c
  archive/piece.c archive/log_replay.c archive/lost_buckets.c
  USES storage cluster_map PkgConfig::ZSTD)
