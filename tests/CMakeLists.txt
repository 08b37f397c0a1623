# One executable a file; a unit test links only its own folder's library. Suites are named, so that a
# filter that matches nothing fails.
#   unit_test(test_record USES wal SUITES record)      Criterion
#   plain_test(stress_wal USES wal)                    a main() of its own: runs under ThreadSanitizer too
#   script_test(clients.sh LABELS long)                a script without test functions; the program's path is in $DURAMEN
#
# LABELS say in which runs a test is. tests/catalog.py lists them.

# seconds after which a test hangs, on however busy a machine
set(patience 600)
# hundreds of programs are linked, and gold takes a third less time
include(CheckLinkerFlag)
check_linker_flag(C -fuse-ld=gold HAVE_GOLD)
if(HAVE_GOLD AND NOT DURAMEN_FUZZ)
  add_link_options(-fuse-ld=gold)
endif()
# what the parts of the default run need
add_custom_target(unit_tests)
add_custom_target(stress_tests)
add_custom_target(search_tests)

function(needed_by target name labels)
  if("long" IN_LIST labels)
    return()
  elseif("search" IN_LIST labels OR "sim" IN_LIST labels)
    add_dependencies(search_tests ${name})
  else()
    add_dependencies(${target} ${name})
  endif()
endfunction()

# The sources after the first are helpers. Each is compiled once, for all programs that have it.
function(test_program name main)
  add_executable(${name} ${main})
  foreach(source ${ARGN})
    cmake_path(ABSOLUTE_PATH source NORMALIZE)
    cmake_path(RELATIVE_PATH source BASE_DIRECTORY ${PROJECT_SOURCE_DIR} OUTPUT_VARIABLE helper)
    string(MAKE_C_IDENTIFIER ${helper} helper)
    if(NOT TARGET ${helper})
      add_library(${helper} OBJECT ${source})
      target_link_libraries(${helper} PRIVATE flags $<TARGET_NAME_IF_EXISTS:PkgConfig::CRITERION>)
    endif()
    target_sources(${name} PRIVATE $<TARGET_OBJECTS:${helper}>)
  endforeach()
endfunction()

function(unit_test name)
  if(NOT DURAMEN_CRITERION)
    return()
  endif()
  cmake_parse_arguments(T "" "" "SOURCES;USES;SUITES;LABELS" ${ARGN})
  if(NOT T_SUITES)
    message(FATAL_ERROR "${name} names no SUITES, so none of its tests would run")
  endif()
  if(NOT T_SOURCES)
    set(T_SOURCES ${name}.c)
  endif()
  test_program(${name} ${T_SOURCES})
  target_link_libraries(${name} PRIVATE ${T_USES} PkgConfig::CRITERION)
  needed_by(unit_tests ${name} "${T_LABELS}")
  foreach(suite ${T_SUITES})
    add_test(NAME ${name}.${suite} COMMAND ${name} --filter ${suite}/* -j1 --verbose)
    set_tests_properties(${name}.${suite} PROPERTIES
      TIMEOUT ${patience} LABELS "unit;${T_LABELS}" FAIL_REGULAR_EXPRESSION "Tested: 0 "
      ENVIRONMENT "ASAN_OPTIONS=abort_on_error=1;UBSAN_OPTIONS=print_stacktrace=1")
  endforeach()
endfunction()

function(plain_test name)
  cmake_parse_arguments(T "" "" "SOURCES;USES;ARGS;LABELS" ${ARGN})
  if(NOT T_SOURCES)
    set(T_SOURCES ${name}.c)
  endif()
  test_program(${name} ${T_SOURCES})
  target_link_libraries(${name} PRIVATE ${T_USES})
  needed_by(stress_tests ${name} "${T_LABELS}")
  plain_run(${name} ${name} ARGS ${T_ARGS} LABELS ${T_LABELS})
endfunction()

# a further test by a program of plain_test, with other arguments
function(plain_run name program)
  cmake_parse_arguments(T "" "" "ARGS;LABELS" ${ARGN})
  add_test(NAME ${name} COMMAND ${program} ${T_ARGS})
  set_tests_properties(${name} PROPERTIES TIMEOUT ${patience} LABELS "stress;${T_LABELS}"
    ENVIRONMENT "ASAN_OPTIONS=abort_on_error=1;TSAN_OPTIONS=halt_on_error=1")
endfunction()

function(script_test script)
  cmake_parse_arguments(T "" "NAME" "LABELS;ARGS" ${ARGN})
  if(NOT T_NAME)
    get_filename_component(T_NAME ${script} NAME_WE)
  endif()
  add_test(NAME ${T_NAME} COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/${script} ${T_ARGS})
  set_tests_properties(${T_NAME} PROPERTIES TIMEOUT ${patience} LABELS "blackbox;${T_LABELS}" SKIP_RETURN_CODE 77
    ENVIRONMENT "DURAMEN=${PROJECT_BINARY_DIR}/duramen;SOURCE=${PROJECT_SOURCE_DIR};BUILD=${PROJECT_BINARY_DIR}")
endfunction()

# a fuzz target: a libFuzzer program in the fuzz preset; elsewhere a plain test that replays the corpus
function(fuzz_target name)
  cmake_parse_arguments(T "" "" "SOURCES;USES" ${ARGN})
  if(NOT T_SOURCES)
    set(T_SOURCES ${name}.c)
  endif()
  if(DURAMEN_FUZZ)
    test_program(${name} ${T_SOURCES})
    target_link_libraries(${name} PRIVATE ${T_USES} -fsanitize=fuzzer)
    # new inputs go to the first folder, and the next round starts from them
    set(found ${PROJECT_BINARY_DIR}/corpus/${name})
    file(MAKE_DIRECTORY ${found})
    add_test(NAME ${name} COMMAND ${name} -max_total_time=20 -print_final_stats=0 -verbosity=0
      -artifact_prefix=${PROJECT_BINARY_DIR}/${name}- ${found} ${PROJECT_SOURCE_DIR}/tests/fuzz/corpus/${name})
    set_tests_properties(${name} PROPERTIES TIMEOUT ${patience} LABELS libfuzzer)
  else()
    test_program(${name} ${T_SOURCES} ${PROJECT_SOURCE_DIR}/tests/fuzz/replay_main.c)
    target_link_libraries(${name} PRIVATE ${T_USES})
    add_dependencies(unit_tests ${name})
    add_test(NAME ${name}.corpus COMMAND ${name} ${PROJECT_SOURCE_DIR}/tests/fuzz/corpus/${name})
    set_tests_properties(${name}.corpus PROPERTIES TIMEOUT ${patience} LABELS fuzz)
  endif()
endfunction()

foreach(folder next base wal storage cluster types resp exec modules server cli contract stress fuzz sim lib bench tidy blackbox nemesis)
  add_subdirectory(${folder})
endforeach()
