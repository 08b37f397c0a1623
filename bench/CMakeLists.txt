set(bench_sources
  bench_main.c options.c workload.c recorder.c crew.c machine.c load_resp.c ask.c collections.c target.c
  load_engine.c engine_duramen.c engine_lmdb.c engine_log.c engine_disk.c report.c report_json.c plot.c)
# RocksDB is opened with dlopen() when it is asked for, so that the program that serves neither links
# nor loads it; only its header is needed here.
find_path(ROCKSDB_INCLUDE rocksdb/c.h)
if(DURAMEN_BENCH_ROCKSDB AND ROCKSDB_INCLUDE)
  list(APPEND bench_sources engine_rocksdb.c)
endif()
layer(bench_store SOURCES store.c USES cluster_node)
layer(bench_lib SOURCES ${bench_sources} USES bench_store tls_client resp cluster_node storage PkgConfig::LMDB m ${CMAKE_DL_LIBS})
if(DURAMEN_BENCH_ROCKSDB AND ROCKSDB_INCLUDE)
  target_compile_definitions(bench_lib PRIVATE BENCH_ROCKSDB=1)
endif()
