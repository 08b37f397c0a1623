unit_test(test_kv USES sim_world storage SUITES kv_lmdb kv_sim LABELS search)
unit_test(test_kv_long USES sim_world storage SUITES kv_long LABELS search)
unit_test(test_kv_markers USES sim_world storage SUITES kv_markers)
unit_test(test_disk SOURCES test_disk.c ${PROJECT_SOURCE_DIR}/sim/sim_disk.c ${PROJECT_SOURCE_DIR}/sim/sim_file.c USES wal
  SUITES disk_dsync disk_posix disk_ring_dsync disk_ring_link disk_sim disk_real disk_memory)
