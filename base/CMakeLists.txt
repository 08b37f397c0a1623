layer(base
  SOURCES array.c base64.c buffer.c bytes.c check.c clock.c crc32c.c dial.c err.c escape.c file.c getaddrinfo.c hash.c histogram.c hybrid_clock.c input.c
          json_writer.c list.c logger.c option.c output.c prng.c ring.c subcommand.c subcommand_help.c suggest.c table.c text.c thread.c
  USES PkgConfig::XXHASH Threads::Threads)
