# Finds the libraries, and names all that are missing at once. docs/operations/setup.md has the same list.
find_package(PkgConfig)
if(NOT PKG_CONFIG_FOUND)
  message(FATAL_ERROR "pkg-config is missing: install it (pkg-config or pkgconf), and run this again.")
endif()
find_package(Threads REQUIRED)

set(missing "")
# Defines PkgConfig::${name} by the first of the modules that is there.
macro(library name debian)
  pkg_search_module(${name} QUIET IMPORTED_TARGET ${ARGN})
  if(NOT ${name}_FOUND)
    string(APPEND missing "  ${ARGV2} (on Debian: ${debian})\n")
  endif()
endmacro()

library(LMDB liblmdb-dev lmdb)
library(URING liburing-dev liburing)
library(JANSSON libjansson-dev jansson)
library(SODIUM libsodium-dev libsodium)
library(XXHASH libxxhash-dev libxxhash)
library(ZSTD libzstd-dev libzstd)
library(CURL libcurl4-openssl-dev libcurl)
library(EDIT libedit-dev libedit)
library(SECCOMP libseccomp-dev libseccomp)
library(OPENSSL libssl-dev openssl>=3)
library(LUA liblua5.1-0-dev lua5.1 lua-5.1 lua51)
find_package(nng CONFIG QUIET)
if(NOT nng_FOUND)
  string(APPEND missing "  nng (on Debian: libnng-dev)\n")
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
  library(CRITERION libcriterion-dev criterion)
endif()

if(missing)
  message(FATAL_ERROR "These libraries, or their headers, are missing:\n${missing}"
    "Install them and run this again. On Debian scripts/install-deps does it; "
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
