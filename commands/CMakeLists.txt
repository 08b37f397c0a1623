layer(commands SOURCES bitmap.c bloom.c collection_scan.c database.c dump.c elements.c expire.c expiry.c families.c
  field_expiry.c geo.c hash.c hyperloglog.c increment.c increx.c json.c json_read.c json_write.c
  key.c keyspace.c lcs.c list.c modules.c set.c sliced.c
  sort.c stream.c stream_group.c stream_info.c stream_pending.c stream_read.c stream_write.c string.c versioned.c
  zset.c zset_combine.c zset_range.c
  USES modules_buckets modules_changefeed modules_migration modules_restore modules_search m)
