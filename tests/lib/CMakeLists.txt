# judges recorded histories; scripts find it at $BUILD/duramen-check
add_executable(duramen-check duramen_check.c)
target_link_libraries(duramen-check PRIVATE sim_check)
set_target_properties(duramen-check PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR})
# loaded into programs that are to end in the middle of a step
add_library(stop_at MODULE stop_at.c)
set_target_properties(stop_at PROPERTIES PREFIX "" LIBRARY_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR})
