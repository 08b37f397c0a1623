layer(types SOURCES geohash.c hll.c score_text.c USES base m)
layer(types_collection SOURCES collection/check.c collection/collection.c collection/hints.c collection/order.c collection/page.c
  collection/paged_string.c collection/parts.c collection/stream.c collection/stream_form.c collection/stream_group.c collection/sweep.c collection/tree.c
  collection/tree_write.c collection/work.c
  USES base m)
layer(types_rdb SOURCES rdb/crc64.c rdb/file_read.c rdb/packed.c rdb/read.c rdb/reader.c rdb/stream_read.c rdb/stream_write.c
  rdb/write.c rdb/writer.c
  USES types_collection m)
