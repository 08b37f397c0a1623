# for tests/blackbox/backups/s3_settings.py
test_program(print_s3_endpoint print_s3_endpoint.c)
target_link_libraries(print_s3_endpoint PRIVATE cli_backup)
