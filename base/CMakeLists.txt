layer(base
  SOURCES array.c buffer.c bytes.c check.c clock.c crc32c.c err.c hash.c histogram.c hybrid_clock.c list.c
          logger.c prng.c ring.c table.c text.c thread.c
  USES PkgConfig::XXHASH Threads::Threads)
