unit_test(test_child USES modules_jobs_child server_loop SUITES child LABELS native)
unit_test(test_program USES modules_jobs_language SUITES job_language job_limits)
unit_test(test_schedule USES modules_jobs_language SUITES schedule)
