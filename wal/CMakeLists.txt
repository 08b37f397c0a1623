layer(wal
  SOURCES record.c wal.c slots.c recovery.c reader.c past.c witness.c disk_posix.c disk_uring.c disk.c
  USES base PkgConfig::URING)
