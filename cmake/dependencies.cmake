# Checks the compiler, finds the libraries, and names all that are missing or too old at once.
# docs/operations/setup.md has the same list.
if(NOT (CMAKE_C_COMPILER_ID STREQUAL "GNU" AND CMAKE_C_COMPILER_VERSION VERSION_GREATER_EQUAL 16) AND
   NOT (CMAKE_C_COMPILER_ID STREQUAL "Clang" AND CMAKE_C_COMPILER_VERSION VERSION_GREATER_EQUAL 22))
  message(FATAL_ERROR "Duramen is written in C23, and needs at least GCC 16 or clang 22:\n"
    "  ${CMAKE_C_COMPILER} is ${CMAKE_C_COMPILER_ID} ${CMAKE_C_COMPILER_VERSION}\n"
    "Name a newer compiler in CC, remove ${PROJECT_BINARY_DIR}/CMakeCache.txt, and run this again. "
    "docs/operations/setup.md says where to get one.")
endif()

find_package(PkgConfig)
if(NOT PKG_CONFIG_FOUND)
  message(FATAL_ERROR "pkg-config is missing: install it (pkg-config or pkgconf), and run this again.")
endif()
find_package(Threads REQUIRED)

set(unusable "")
# `needed` is LEAST or LEAST...<TOO_NEW. `found` is the version that is installed, or empty.
function(refuse module debian needed found)
  string(REPLACE "...<" ";" needed ${needed})
  list(POP_FRONT needed least too_new)
  if(found STREQUAL "")
    set(problem "is missing")
  elseif(found VERSION_LESS least)
    set(problem "${found} is too old: ${least} or newer is needed")
  elseif(too_new AND found VERSION_GREATER_EQUAL too_new)
    set(problem "${found} is too new: a version before ${too_new} is needed")
  else()
    set(problem "${found} is incompatible or incomplete")
  endif()
  set(unusable "${unusable}  ${module} ${problem} (on Debian: ${debian})\n" PARENT_SCOPE)
endfunction()

# Defines PkgConfig::${name} by the first of the modules that is there and new enough.
macro(library name debian needed)
  string(REPLACE "...<" ";" range ${needed})
  list(POP_FRONT range least too_new)
  set(modules ${ARGN})
  list(TRANSFORM modules APPEND ">=${least}")
  pkg_search_module(${name} QUIET IMPORTED_TARGET ${modules})
  if(NOT ${name}_FOUND OR (too_new AND ${name}_VERSION VERSION_GREATER_EQUAL too_new))
    # the next run searches again
    unset(${name}_FOUND CACHE)
    unset(pkgcfg_lib_${name}_${ARGV3} CACHE)
    execute_process(COMMAND ${PKG_CONFIG_EXECUTABLE} --modversion ${ARGV3}
      OUTPUT_VARIABLE found OUTPUT_STRIP_TRAILING_WHITESPACE ERROR_QUIET)
    refuse(${ARGV3} ${debian} ${needed} "${found}")
  endif()
endmacro()

# Each comment names the feature that needs this version. scripts/install-deps reads these lines too.
library(LMDB liblmdb-dev 0.9.17...<0.9.90 lmdb) # mdb_txn_id; LMDB 1.0 and its previews have another file format
library(URING liburing-dev 2.3 liburing) # io_uring_prep_recv_multishot
library(JANSSON libjansson-dev 2.7 jansson) # json_string_length
library(SODIUM libsodium-dev 1.0.15 libsodium) # Argon2id in crypto_pwhash_str
library(XXHASH libxxhash-dev 0.8.0 libxxhash) # the final hash values of XXH3
library(ZSTD libzstd-dev 1.4.0 libzstd) # ZSTD_DCtx_setParameter
library(ZLIB zlib1g-dev 1.2.6 zlib) # ZLIB_CONST
library(CURL libcurl4-openssl-dev 7.85 libcurl) # CURLOPT_PROTOCOLS_STR
library(EDIT libedit-dev 3.1 libedit) # wide characters
library(SECCOMP libseccomp-dev 2.5 libseccomp) # SCMP_FLTATR_CTL_SSB
library(PCRE2 libpcre2-dev 10.30 libpcre2-8) # PCRE2_ENDANCHORED
library(UTF8PROC libutf8proc-dev 2.0 libutf8proc) # utf8proc_tolower
library(OPENSSL libssl-dev 3.0 openssl)
library(LUA liblua5.1-0-dev 5.1 lua5.1 lua-5.1 lua51)
find_package(nng 1.2 CONFIG QUIET) # nng_stream; this also refuses version 2, which has another API
if(NOT nng_FOUND)
  list(POP_FRONT nng_CONSIDERED_VERSIONS found)
  refuse(nng libnng-dev 1.2...<2 "${found}")
endif()
# libstemmer has no file for pkg-config, and tells no version.
find_path(STEMMER_INCLUDE libstemmer.h)
find_library(STEMMER_LIBRARY stemmer)
if(STEMMER_INCLUDE AND STEMMER_LIBRARY)
  add_library(stemmer::stemmer INTERFACE IMPORTED)
  target_include_directories(stemmer::stemmer INTERFACE ${STEMMER_INCLUDE})
  target_link_libraries(stemmer::stemmer INTERFACE ${STEMMER_LIBRARY})
else()
  refuse(libstemmer libstemmer-dev 2.0 "")
endif()

# Who only wants the program need not have what the tests need; the presets ask for the tests.
if(DURAMEN_CRITERION AND NOT DEFINED DURAMEN_TESTS)
  pkg_check_modules(CRITERION QUIET criterion)
  if(NOT CRITERION_FOUND)
    message(STATUS "Criterion is not installed, so the tests are left out")
    set(DURAMEN_TESTS OFF)
  endif()
endif()
if(NOT DEFINED DURAMEN_TESTS)
  set(DURAMEN_TESTS ON)
endif()
if(DURAMEN_TESTS AND DURAMEN_CRITERION)
  library(CRITERION libcriterion-dev 2.3 criterion) # cr_skip_test
endif()

if(unusable)
  message(FATAL_ERROR "Duramen needs these libraries, with their headers:\n${unusable}"
    "Install them and run this again. On Debian 12 and 13 scripts/install-deps does it; "
    "docs/operations/setup.md has their names on other systems.")
endif()

# The sources include <lua5.1/lua.h>; other systems have another name for that folder.
find_path(LUA_HEADERS lua.h PATHS ${LUA_INCLUDE_DIRS} NO_DEFAULT_PATH)
if(LUA_HEADERS AND NOT LUA_HEADERS STREQUAL "/usr/include/lua5.1")
  file(MAKE_DIRECTORY ${PROJECT_BINARY_DIR}/include)
  file(CREATE_LINK ${LUA_HEADERS} ${PROJECT_BINARY_DIR}/include/lua5.1 SYMBOLIC)
  target_include_directories(PkgConfig::LUA INTERFACE ${PROJECT_BINARY_DIR}/include)
endif()

# modules/lua/sandbox/intern.c replaces Lua's hash of long strings, which is possible only in the static library.
find_library(LUA_ARCHIVE NAMES liblua5.1.a liblua-5.1.a PATHS ${LUA_LIBRARY_DIRS} NO_DEFAULT_PATH)
if(LUA_ARCHIVE AND LUA_VERSION STREQUAL "5.1.5")
  set_target_properties(PkgConfig::LUA PROPERTIES INTERFACE_LINK_LIBRARIES "${LUA_ARCHIVE};m"
    INTERFACE_LINK_OPTIONS "-Wl,--wrap=luaS_newlstr,--undefined=__wrap_luaS_newlstr")
else()
  message(WARNING "There is no static library of Lua 5.1.5, so scripts will be slow on many similar long strings.")
endif()
