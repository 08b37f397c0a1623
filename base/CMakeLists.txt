layer(base
  SOURCES array.c base64.c bits.c buffer.c progress.c radix_sort.c bytes.c check.c clock.c cpus.c crc32c.c dial.c err.c escape.c file.c getaddrinfo.c hash.c histogram.c hybrid_clock.c input.c
          json_writer.c list.c logger.c option.c output.c prng.c ring.c stored.c subcommand.c subcommand_help.c suggest.c table.c tentative_read.c text.c thread.c
  USES PkgConfig::XXHASH Threads::Threads)

include(CheckLibraryExists)
check_library_exists(xxhash XXH3_64bits_withSeed_dispatch "" HAVE_XXH_DISPATCH)
if(HAVE_XXH_DISPATCH)
  set_source_files_properties(hash.c PROPERTIES COMPILE_DEFINITIONS HAVE_XXH_DISPATCH)
endif()
