cmake_minimum_required(VERSION 4.4)
project(duramen VERSION 0.10.0 LANGUAGES C)

option(DURAMEN_WERROR "Treat warnings as errors" OFF)
option(DURAMEN_CRITERION "Build the Criterion unit tests" ON)
option(DURAMEN_FUZZ "Build the libFuzzer targets (needs clang)" OFF)
option(DURAMEN_COVERAGE "Instrument for gcov" OFF)
option(DURAMEN_BENCH_ROCKSDB "Let the bench drive RocksDB in process, if librocksdb is there" ON)
option(DURAMEN_LTO "Optimise the program across its sources when it is linked (gcc)" OFF)
set(DURAMEN_PROFILE "" CACHE STRING "With DURAMEN_LTO: generate or use a profile, as scripts/optimize does")
set(DURAMEN_SANITIZE "" CACHE STRING "Sanitizers, as for -fsanitize=")
# -DDURAMEN_TESTS=OFF leaves all tests out, as does the lack of Criterion unless it is ON
if(NOT CMAKE_BUILD_TYPE)
  set(CMAKE_BUILD_TYPE Release)
endif()

set(CMAKE_C_STANDARD 23)
set(CMAKE_C_STANDARD_REQUIRED ON)
set(CMAKE_C_EXTENSIONS OFF)
set(CMAKE_POSITION_INDEPENDENT_CODE ON)
set(CMAKE_C_ARCHIVE_FINISH "") # ar has written the index already

include(cmake/dependencies.cmake)

add_library(flags INTERFACE)
target_include_directories(flags INTERFACE ${PROJECT_SOURCE_DIR})
target_compile_options(flags INTERFACE
  -Wall -Wextra -Wshadow -Wconversion -Wstrict-prototypes -Wmissing-prototypes -Wvla -Wundef
  -Wpointer-arith -Wwrite-strings -Wimplicit-fallthrough
  $<$<C_COMPILER_ID:Clang>:-Wno-enum-float-conversion> # constants are enumerators
  -fstack-protector-strong -fno-omit-frame-pointer
  # as on x86-64, so that all members of a mixed cluster compute the same
  $<$<NOT:$<STREQUAL:${CMAKE_SYSTEM_PROCESSOR},x86_64>>:-fsigned-char -ffp-contract=off>
  $<$<BOOL:${DURAMEN_WERROR}>:-Werror>
  $<$<CONFIG:Release>:-O2 -g1>
  $<$<AND:$<CONFIG:Release>,$<STREQUAL:${CMAKE_SYSTEM_PROCESSOR},x86_64>>:-fcf-protection>)
target_link_options(flags INTERFACE -Wl,-z,relro,-z,now,-z,noexecstack)
if(DURAMEN_SANITIZE)
  target_compile_options(flags INTERFACE -fsanitize=${DURAMEN_SANITIZE} -fno-sanitize-recover=all)
  target_link_options(flags INTERFACE -fsanitize=${DURAMEN_SANITIZE})
else()
  target_compile_definitions(flags INTERFACE $<$<CONFIG:Release>:_FORTIFY_SOURCE=2>)
endif()
if(DURAMEN_COVERAGE)
  target_compile_options(flags INTERFACE --coverage -O1)
  target_link_options(flags INTERFACE --coverage)
endif()
if(DURAMEN_FUZZ)
  # clang counts NULL + 0, which empty buffers compute, as a pointer overflow. The dev build (gcc) stops at real ones.
  target_compile_options(flags INTERFACE -fsanitize=fuzzer-no-link,address,undefined -fno-sanitize-recover=all
    -fsanitize-recover=pointer-overflow)
  target_link_options(flags INTERFACE -fsanitize=address,undefined)
endif()
include(CheckPIESupported)
check_pie_supported()

# One static library a folder. A library sees only what it USES, so an upward call does not link.
function(layer name)
  cmake_parse_arguments(L "" "" "SOURCES;USES" ${ARGN})
  add_library(${name} STATIC ${L_SOURCES})
  target_link_libraries(${name} PUBLIC flags ${L_USES})
endfunction()

enable_testing()
add_subdirectory(base)
add_subdirectory(tls)
add_subdirectory(wal)
add_subdirectory(storage)
add_subdirectory(cluster)
add_subdirectory(types)
add_subdirectory(resp)
add_subdirectory(exec)
add_subdirectory(modules)
add_subdirectory(commands)
add_subdirectory(server)
add_subdirectory(sim)
add_subdirectory(bench)
add_subdirectory(cli)
if(DURAMEN_TESTS)
  add_subdirectory(tests)
endif()

# A command passes through small functions of many files. Only those on its way are optimised together, since that takes
# long. Tests link the plain code of the same objects, which lets them put functions of their own in front.
if(DURAMEN_LTO AND CMAKE_C_COMPILER_ID STREQUAL "GNU")
  set(way base/buffer base/bytes base/crc32c base/hash base/histogram base/list base/table wal/record wal/wal storage/effect
    storage/engine/engine storage/engine/engine_patch storage/engine/engine_prefetch storage/engine/engine_read
    storage/memtable/key_index storage/lmdb/kv_lmdb storage/kv/kv_value storage/memtable/memtable storage/memtable/memtable_arena
    storage/memtable/memtable_tree storage/orphans storage/patch storage/memtable/row_cache types/collection/collection
    types/collection/hints types/collection/tree_write cluster/node/backup/whole_values types/collection/page
    types/collection/parts types/collection/stream types/collection/tree types/collection/work resp/answer resp/resp
    resp/resp_queue cluster/map/map cluster/node/buckets/bucket cluster/node/buckets/numbers cluster/node/rpc/queue
    cluster/node/read/read cluster/node/clock cluster/node/long_command cluster/node/serves cluster/node/buckets/slots
    cluster/node/buckets/together cluster/node/txn/txn cluster/node/txn/txn_patch cluster/node/view cluster/node/read/read_index
    cluster/node/read/read_ticket cluster/node/txn/txn_admit cluster/node/txn/txn_commit cluster/node/txn/txn_effects
    cluster/node/txn/txn_usage cluster/raft/raft cluster/raft/raft_log cluster/replica/cache cluster/replica/copies
    cluster/replica/entries cluster/replica/group cluster/replica/group_check cluster/replica/health cluster/replica/host
    cluster/replica/pending cluster/replica/log cluster/replica/ticket exec/call/call exec/call/collections exec/call/cursor
    exec/call/host exec/call/crossings exec/call/disk_wait exec/dispatch/prefetch exec/call/leaf_hints
    cluster/node/placement/affinity exec/call/mode exec/call/part_store exec/call/reply exec/call/run exec/call/strings
    exec/call/table exec/call/waiter exec/dispatch/dispatch exec/dispatch/execute exec/dispatch/follower_read exec/dispatch/locate
    exec/dispatch/pipeline exec/dispatch/route exec/dispatch/series exec/wire/wire commands/hash commands/increment commands/list
    commands/string commands/zset commands/elements commands/keyspace commands/zset_combine resp/glob server/core/clients
    server/core/share server/observe/buckets server/redis/batch server/redis/conn server/redis/operations server/redis/session
    server/redis/session_input server/redis/session_memory server/redis/session_output)
  # A build with a profile also takes the time for the less common commands.
  if(DURAMEN_PROFILE)
    list(APPEND way types/collection/order types/collection/paged_string types/collection/stream_form
      types/collection/stream_group types/collection/sweep types/rdb/packed types/rdb/read types/rdb/reader types/rdb/write
      types/rdb/writer storage/memtable/expiry_heap cluster/node/buckets/use_record exec/call/encoding exec/call/score
      exec/call/watch exec/dispatch/block commands/bitmap commands/collection_scan commands/expire commands/expiry
      commands/field_expiry commands/key commands/set commands/stream commands/stream_group commands/stream_pending
      commands/stream_read commands/stream_write commands/zset_range)
  endif()
  list(TRANSFORM way APPEND .c)
  set(folders base wal storage types resp cluster exec commands server)
  set_property(SOURCE ${way} DIRECTORY ${folders} APPEND PROPERTY COMPILE_OPTIONS -flto -ffat-lto-objects -O3)
  target_link_options(flags INTERFACE $<IF:$<STREQUAL:$<TARGET_PROPERTY:NAME>,duramen>,-flto=auto,-fno-lto>)

  # A function that the training did not reach, or that has changed since, is optimised as usual.
  set(profile_generate -fprofile-generate)
  set(profile_use -fprofile-use -fprofile-correction -fprofile-partial-training -Wno-missing-profile -Wno-coverage-mismatch)
  if(DURAMEN_PROFILE)
    set_property(SOURCE ${way} DIRECTORY ${folders} APPEND PROPERTY COMPILE_OPTIONS ${profile_${DURAMEN_PROFILE}} -Wno-error)
  endif()
  if(DURAMEN_PROFILE STREQUAL "generate")
    target_link_options(flags INTERFACE -fprofile-generate)
  endif()
endif()
include(cmake/package.cmake)
