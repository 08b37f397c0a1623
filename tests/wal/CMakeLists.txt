# The simulated disk comes in as a source: it needs nothing above base, and so these tests link no other
# folder's library.
set(world world.c ${PROJECT_SOURCE_DIR}/sim/sim_disk.c ${PROJECT_SOURCE_DIR}/sim/sim_file.c)
unit_test(test_record USES wal SUITES record)
unit_test(test_wal SOURCES test_wal.c ${world} USES wal SUITES wal)
unit_test(test_crash SOURCES test_crash.c ${world} USES wal SUITES crash LABELS search)
unit_test(test_recovery SOURCES test_recovery.c ${world} USES wal SUITES recovery LABELS search)
unit_test(test_reader SOURCES test_reader.c ${world} USES wal SUITES reader)
unit_test(test_cache USES sim_world SUITES wal_cache)
