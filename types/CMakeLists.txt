layer(types SOURCES geohash.c hll.c score_text.c USES base m)
# The tables of forms and of RDB codecs name the folder of each type, so those folders belong to these two libraries.
layer(types_collection SOURCES collection/check.c collection/collection.c collection/hints.c collection/order.c collection/page.c
  collection/paged_string.c collection/parts.c collection/stream.c collection/stream_form.c collection/stream_group.c collection/sweep.c collection/tree.c
  collection/tree_write.c collection/work.c
  bloom/bloom.c
  json/document.c json/edit.c json/narrow.c json/number.c json/parse.c json/path_parse.c json/path_select.c json/records.c json/regex.c
  json/text.c
  USES base types PkgConfig::PCRE2 m)
layer(types_rdb SOURCES rdb/codec.c rdb/crc64.c rdb/file_read.c rdb/index_read.c rdb/module.c rdb/packed.c rdb/read.c rdb/reader.c rdb/stream_read.c rdb/stream_write.c
  rdb/write.c rdb/writer.c
  bloom/rdb.c json/cbor.c json/digest.c json/rdb.c
  USES types_collection storage m)
