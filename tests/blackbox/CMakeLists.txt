script_test(command_line/cli.py LABELS quick)
script_test(command_line/json_output.py LABELS "cluster;once")
script_test(command_line/mistakes.py LABELS "cluster;once")
script_test(command_line/client.py ARGS test_keys_and_values_through_both_doors test_wrong_usage test_the_password
  test_finding_a_node_is_no_error test_nodes_are_tried_in_turn LABELS quick)
script_test(command_line/client.py NAME client_commands ARGS test_values_from_pipes_and_files test_a_typo_in_a_bucket_is_noticed
  test_scan_gives_each_key_once_and_in_order test_watch_goes_on_where_it_was test_any_address_of_a_node_will_do LABELS "once;long")
script_test(command_line/client.py NAME client_long ARGS test_restore_and_the_environment test_one_door_alone_with_tls_and_the_largest_value
  test_scan_gets_past_keys_out_of_sight test_three_nodes_of_which_one_dies_or_hangs test_nodes_that_do_not_forward
  test_buckets_of_each_mode LABELS "cluster;once;long")
script_test(security/tls_cli.py ARGS test_cert_makes_what_is_missing_and_keeps_the_rest test_a_node_is_verified
  test_each_refusal_says_what_to_do LABELS once)
script_test(security/tls_cli.py NAME tls_cli_cluster ARGS test_the_secret_of_nodes_with_tls_alone test_every_command_on_three_nodes
  LABELS "cluster;once;long")
script_test(commands/long_keys.py ARGS test_they_outlive_restarts_and_a_backup test_both_doors_and_their_limits
  test_they_expire_in_memory_and_in_the_store LABELS quick)
script_test(commands/long_keys.py NAME long_keys_all LABELS "cluster;long")
script_test(command_line/typed.py ARGS test_a_folder_keeps_its_name_and_its_cluster test_no_spelling_of_a_path_is_a_new_folder
  test_a_folder_that_was_made_with_the_remark_in_its_name_is_found test_a_password_of_the_release_before_still_opens
  LABELS "quick;once")
script_test(command_line/typed.py NAME typed_all LABELS long)
script_test(commands/collection_doors.py LABELS "cluster;once")
script_test(server/http_table.py LABELS "quick;epoll;threads;races")
script_test(server/http_api.py LABELS quick)
script_test(monitoring/status.py ARGS test_it_fits_a_terminal
  test_one_node test_three_nodes_die_one_by_one test_a_removal_that_leaves_two_warns
  LABELS "cluster;once")
script_test(monitoring/status.py NAME status_all LABELS "cluster;long")
script_test(monitoring/status_stream.py LABELS quick)
script_test(events/watch.py)
script_test(events/tracking.py)
script_test(dashboard/dashboard.py LABELS "cluster;once;long")
script_test(dashboard/ownership.py LABELS "cluster;once;long")
script_test(dashboard/dashboard_buckets.py LABELS "cluster;once;long")
script_test(command_line/config_set.py ARGS test_each_setting_changes_or_names_its_flag test_changes_take_effect LABELS once)
script_test(command_line/config_set.py NAME config_set_cluster ARGS test_deadline_and_replacement_in_a_cluster LABELS "cluster;long")
script_test(command_line/prompt.py ARGS test_input_stops_where_its_context_is_wrong test_scripts_and_values_that_begin_with_dashes
  test_one_command_and_a_pipe test_a_lost_connection_repeats_no_write test_a_person_at_a_terminal
  test_help_has_the_arguments_of_every_command LABELS once)
script_test(command_line/prompt.py NAME prompt_faults ARGS test_nodes_die_hang_and_want_a_password
  test_a_subscription_goes_on_at_the_next_node LABELS long)
script_test(server/restart.py ARGS test_addresses_and_settings_come_back test_what_was_protected_stays_so
  test_a_damaged_note_is_said test_a_start_that_needs_no_address_from_the_folder_is_taken_at_its_word
  test_a_remembered_address_is_no_way_round_tls_or_in_the_way_of_a_rescue LABELS once)
script_test(server/restart.py NAME restart_all LABELS "cluster;long;disk")
script_test(dashboard/dashboard_keys.py LABELS "cluster;once;long")
script_test(dashboard/dashboard_truth.py ARGS test_the_reports_agree LABELS "cluster;once")
script_test(dashboard/dashboard_truth.py NAME dashboard_truth_page ARGS test_the_page_agrees_with_them LABELS "cluster;once;long")
script_test(security/process.py LABELS quick)
script_test(server/idle.py ARGS test_an_empty_node_takes_little_disk_space test_an_idle_node_seldom_wakes_up
  test_a_short_command_may_write_more_than_a_small_slot_takes LABELS "once;disk")
script_test(server/idle.py NAME idle_long LABELS "long;epoll;disk")
script_test(install/optimize.py LABELS long)
script_test(security/rights.py ARGS test_the_matrix test_through_a_node_that_sends_commands_on test_each_route_needs_its_rights
  test_answers_are_the_same_whether_other_keys_exist test_lists_get_past_any_number_of_other_keys
  test_a_monitor_ends_with_its_right test_jobs_and_backups_end_with_their_permissions test_job_wait_ends_with_its_permission
  LABELS "cluster;once")
script_test(security/rights.py NAME rights_all ARGS test_the_whole_matrix_on_every_node test_the_table_is_that_of_redis
  test_ways_that_last_on_one_node LABELS "cluster;long")
script_test(security/audit.py LABELS quick)
script_test(security/auth.py LABELS quick)
script_test(security/tls.py ARGS test_both_doors_work_as_without_tls test_versions_and_client_certificates
  test_a_certificate_names_the_user test_wrong_files_and_settings_get_one_sentence test_a_reload_loses_no_connection
  test_an_expired_certificate_stops_no_start_and_replaces_no_valid_one
  test_one_port_for_both_and_none_without_tls test_clients_with_tls_are_told_addresses_with_tls LABELS "cluster;once")
script_test(security/tls.py NAME tls_all LABELS "cluster;long")
script_test(security/tls_chains.py LABELS "cluster;once")
script_test(security/tls_flood.py SERIAL LABELS long)
script_test(compatibility/redis_suite_tls.py LABELS long)
script_test(security/acl.py LABELS quick)
script_test(security/users.py ARGS test_every_way_to_log_in test_the_password_of_the_node_is_not_dropped_by_accident
  test_who_is_locked_out_gets_in_at_the_machine test_users_are_in_backups test_a_change_holds_on_every_node_at_once
  test_a_certificate_names_the_user LABELS "cluster;once")
script_test(security/users.py NAME users_faults ARGS test_members_without_a_replica_of_range_0 test_nodes_that_stand_still_or_start_alone
  test_an_open_default_is_not_for_other_machines test_the_number_of_users_is_bounded
  test_a_record_that_cannot_be_read_allows_nothing test_an_executable_gets_only_its_users_keys LABELS "cluster;long")
script_test(upgrades/interface.py LABELS quick)
script_test(upgrades/uses.py LABELS quick)
script_test(compatibility/goldens.py LABELS "quick;epoll")
script_test(commands/commands.py LABELS quick)
script_test(compatibility/introspection.py LABELS "cluster;once")
script_test(compatibility/any_node.py LABELS "cluster;once;long")
script_test(commands/large_arguments.py ARGS test_each_type_is_copied_whole test_a_collection_larger_than_a_log_record_is_renamed
  test_a_quota_counts_the_renamed_collection_once test_a_long_pattern_is_not_copied_for_each_range LABELS once)
script_test(commands/large_arguments.py NAME large_arguments_crash ARGS test_a_crash_during_the_copy_leaves_nothing_behind LABELS "once;long")
script_test(commands/bulk.py ARGS test_removed_members_are_gone_at_once_and_purged_later
  test_a_build_notices_a_new_source_and_holds_writers LABELS once)
script_test(commands/bulk.py NAME bulk_million ARGS test_on_one_node test_through_three_nodes test_the_leader_dies_during_a_union
  test_a_result_without_room_stops_counting_at_once SERIAL LABELS "cluster;once;long")
script_test(commands/bulk.py NAME bulk_together ARGS test_a_restore_restarts_a_purge test_long_commands_wait_for_their_turn_without_working
  test_many_inputs test_refusals_give_their_reason SERIAL LABELS "cluster;once;long")
script_test(commands/refusals.py LABELS "cluster;once")
script_test(compatibility/differential.py LABELS quick)
script_test(commands/sorted_sets.py ARGS test_what_recorded_replies_leave_open test_keys_are_described_as_valkey_does test_keys_through_three_nodes LABELS "cluster;once")
script_test(commands/sorted_sets.py NAME sorted_sets_limits ARGS test_what_goes_through_too_many_members_is_refused LABELS long)
script_test(commands/bits.py LABELS quick)
script_test(events/channels.py ARGS test_one_node_through_both_doors LABELS quick)
script_test(events/channels.py NAME channels_three ARGS test_through_any_node LABELS "cluster;once")
script_test(events/channels.py NAME channels_faults ARGS test_while_nodes_die_and_hang test_nothing_is_lost_with_a_leader
  test_a_fast_publisher_and_a_slow_subscriber LABELS "cluster;long")
script_test(compatibility/keyspace_events.py LABELS long)
script_test(compatibility/payloads.py LABELS quick)
script_test(commands/streams.py ARGS test_on_one_node LABELS quick)
script_test(commands/streams.py NAME streams_all ARGS test_limits test_other_modes test_waiting_through_each_node
  test_claims_among_many_pending_entries test_idempotent_ids_expire test_iids_and_releases_outlive_leaders
  test_each_entry_is_delivered_once_while_leaders_die LABELS "cluster;long")
script_test(compatibility/recorded.py ARGS test_the_first_two_on_one_node LABELS quick)
script_test(compatibility/recorded.py NAME recorded_all ARGS test_the_others_on_one_node test_all_through_each_of_three_nodes LABELS "cluster;long")
script_test(commands/collection_commands.py ARGS test_picks_are_different_and_fair test_a_scan_meets_what_stays test_fields_expire
  test_a_hash_is_gone_with_its_last_field test_too_many_fields_are_an_error_that_names_the_limit
  test_encodings_are_those_of_valkey test_small_sets_of_integers_are_sorted test_other_modes_refuse_in_a_sentence LABELS quick)
script_test(commands/collection_commands.py NAME collection_commands_large
  ARGS test_too_much_is_refused_and_changes_nothing test_a_long_list_is_not_walked
  test_a_transaction_logs_each_page_once test_a_sweep_does_not_dawdle LABELS long)
script_test(commands/collection_commands.py NAME collection_commands_cluster
  ARGS test_the_work_of_a_transaction_is_limited LABELS "cluster;long")
script_test(compatibility/redis_suite.sh LABELS "once;long")
script_test(compatibility/redis_suite.sh NAME valkey_suite ARGS --valkey LABELS "once;long")
script_test(compatibility/redis_suite.sh NAME redis_suite_cluster ARGS --cluster SERIAL LABELS "cluster;once;long")
script_test(compatibility/clients.sh LABELS long)
script_test(backups/backup.py ARGS test_a_quiet_store_comes_back_equal test_a_backup_under_load_is_the_state_of_one_moment
  test_one_flipped_byte_is_refused_with_exit_3 test_restore_never_touches_data LABELS "quick;once")
script_test(backups/backup.py NAME backup_all LABELS "long;disk")
script_test(backups/backup_series.py ARGS test_only_old_good_backups_of_this_cluster_go test_the_command_after_and_the_last_success
  test_encrypted_backups test_two_loops_outlive_their_node_and_end_on_a_signal LABELS once)
script_test(backups/backup_series.py NAME backup_series_drops ARGS test_the_last_backup_before_a_sharp_drop_stays
  test_a_drop_in_one_bucket_counts_and_expiry_does_not test_each_flush_is_one_line_of_the_log LABELS "cluster;once;long")
script_test(backups/backup_series.py NAME backup_series_faults ARGS test_the_loop_follows_its_cluster
  test_a_signal_at_any_moment_leaves_whole_backups test_a_full_disk_removes_nothing LABELS "cluster;once;long")
script_test(install/packages.py ARGS test_make_installs_and_uninstalls test_systemd_accepts_the_units LABELS once)
script_test(install/packages.py NAME packages_all ARGS test_the_program_runs_from_its_tarball test_the_sources_build_from_their_tarball
  test_lintian_finds_no_error test_the_package_is_installed_upgraded_removed_and_purged SERIAL LABELS "once;long")
script_test(upgrades/golden_folders.py ARGS test_nodes_that_were_killed test_backups LABELS "once;disk")
script_test(upgrades/golden_folders.py NAME golden_members ARGS test_nodes_that_were_stopped test_members LABELS "cluster;once;long")
script_test(upgrades/golden_folders.py NAME golden_types ARGS test_all_types LABELS once)
script_test(backups/restore_whole.py LABELS long)
script_test(storage/compact.py LABELS "long;disk")
script_test(storage/parts.py LABELS "long;disk")
script_test(storage/corruption.py ARGS --trials 5 LABELS "long;disk")
script_test(server/front.py LABELS long)
script_test(server/bounds.py LABELS "quick;epoll;threads")
script_test(server/io_threads.py LABELS "once;races")
script_test(storage/cold_reads.py ARGS test_on_one_node LABELS "once;races;disk")
script_test(storage/cold_reads.py NAME cold_reads_cluster ARGS test_through_another_node LABELS "cluster;once;long;disk")
script_test(replication/replication_calls.py LABELS "cluster;once;races")
script_test(abuse/folders.py NAME abuse_folders LABELS "quick;once")
script_test(abuse/guards.py NAME abuse ARGS test_strangers test_slow_clients_without_a_password test_heavy_commands
  test_the_first_right_password_gets_in_among_guesses test_sliced_commands_mean_the_same LABELS once)
script_test(abuse/guards.py NAME abuse_all LABELS "cluster;long")
script_test(abuse/timed.py NAME abuse_timed ARGS test_strangers test_strangers_at_the_ports_of_tls test_without_a_password
  SERIAL LABELS "once;long")
script_test(abuse/timed.py NAME abuse_timed_cluster ARGS test_through_three_nodes SERIAL LABELS "cluster;once;long")
script_test(server/machines.py LABELS "cluster;once")
script_test(replication/cluster_founding.py LABELS "cluster;once")
script_test(install/containers.py NAME containers_all LABELS "cluster;once;long")
script_test(manual/examples_clients.py ARGS test_python test_c LABELS once)
script_test(manual/examples_clients.py NAME examples_clients_all LABELS "cluster;once;long")
script_test(migration/from_redis.py ARGS test_the_page_is_true test_all_types_come_over LABELS once)
script_test(migration/from_redis.py NAME from_redis_all LABELS "cluster;once;long")
script_test(migration/import_export.py ARGS test_the_files_of_three_servers test_a_bad_file_changes_nothing
  test_an_interrupted_import_leaves_no_half_key_and_runs_again test_commands_are_not_repeated_after_a_kill
  test_pieces_and_batches_run_once test_redis_loads_what_is_exported test_what_the_servers_write_differently LABELS "cluster;once")
script_test(migration/import_export.py NAME import_export_more ARGS test_the_last_batch_of_a_killed_import_does_not_stop_the_next
  test_an_import_does_not_resume_one_that_has_finished_since test_an_export_is_of_one_moment LABELS "cluster;once;long")
script_test(migration/import_export.py NAME import_export_large ARGS test_five_million_members_and_a_long_stream_go_in_and_out
  LABELS "cluster;once;long")
script_test(migration/follow.py ARGS test_recorded_streams test_a_followed_bucket_changes_only_with_its_source
  test_a_source_that_cannot_resume_is_copied_again test_the_switch test_refusals_of_the_source_and_tls
  test_random_commands_while_all_is_killed LABELS "cluster;once")
script_test(migration/follow.py NAME follow_all LABELS "cluster;once;long")
script_test(monitoring/monitoring.py ARGS test_every_metric_exists LABELS once)
script_test(monitoring/monitoring.py NAME monitoring_all LABELS "cluster;once;long")
script_test(modes/own_http.py LABELS "quick;cluster")
script_test(modes/own_commands.py LABELS "quick;cluster")
script_test(modes/quorum_commands.py LABELS quick)
script_test(buckets/buckets.py ARGS test_a_transaction_in_a_bucket_that_is_dropped test_all_buckets_are_emptied
  test_a_scan_tells_sets_from_strings test_a_job_is_defined_behind_a_write_without_a_leader
  test_a_transaction_tells_of_a_bucket_in_its_place LABELS "quick;once")
script_test(buckets/buckets.py NAME buckets_all LABELS long)
script_test(buckets/together.py ARGS test_one_redis_through_any_node test_what_is_said_of_it LABELS "cluster;once")
script_test(backups/regroup_backup.py ARGS test_after_a_regrouping test_a_regrouping_waits_for_the_restore_of_its_bucket LABELS once)
script_test(backups/regroup_backup.py NAME regroup_backup_all LABELS "cluster;once;long")
script_test(buckets/together.py NAME together_all LABELS "cluster;once;long")
script_test(buckets/regroup.py ARGS test_everything_goes_along test_a_bucket_gathers_itself test_growing_changes_nothing LABELS "cluster;once")
script_test(buckets/regroup.py NAME regroup_all LABELS "cluster;once;long")
script_test(buckets/regroup_pipelines.py LABELS "cluster;once;long")
script_test(commands/databases.py LABELS "cluster;once;long")
script_test(buckets/regroup_long.py LABELS "cluster;once;long")
script_test(buckets/regroup_shown.py LABELS "cluster;once;long")
script_test(buckets/bucket_figures.py LABELS "cluster;long")
script_test(modes/modes.py LABELS "cluster;long")
script_test(manual/examples.py LABELS "cluster;once;long")
script_test(modes/own_cli.py ARGS test_a_right_that_is_lost_ends_the_command test_nothing_runs_on_without_the_right LABELS "cluster;once")
script_test(modes/own_cli.py NAME own_cli_all LABELS "cluster;long")
script_test(replication/cluster_routing.py ARGS test_every_command_works_through_every_node test_several_keys_may_be_anywhere
  test_transactions_within_a_hash_tag_go_through_every_node test_http_goes_through_every_node LABELS "quick;cluster;once")
script_test(replication/cluster_routing.py NAME cluster_routing_all LABELS "cluster;long")
script_test(events/cluster_watch.py LABELS "cluster;long")
script_test(replication/cluster_resend.py LABELS "cluster;long")
script_test(commands/blocking.py ARGS test_on_one_node test_who_waits_leaves_room LABELS "quick;epoll")
script_test(commands/blocking.py NAME blocking_all LABELS "cluster;long")
script_test(compatibility/cluster_clients.py LABELS "cluster;once;long")
script_test(replication/cluster_basics.py LABELS "cluster;long")
script_test(replication/cluster_leaving.py LABELS "cluster;once;long")
script_test(replication/cluster_many.py LABELS "cluster;once;long")
script_test(replication/cluster_placement.py LABELS "cluster;once;long")
script_test(replication/cluster_chord.py LABELS "cluster;once;long")
script_test(replication/cluster_linear.py LABELS "cluster;disk")
script_test(modes/cluster_own.py ARGS test_the_queue_is_served_in_order test_a_waiter_that_is_gone test_exclusive_sections
  LABELS "cluster;once")
script_test(modes/cluster_own.py NAME cluster_own_all LABELS "cluster;once;long")
script_test(modes/cluster_quorum.py LABELS "cluster;once;long")
script_test(modes/cluster_gossip.py LABELS "cluster;once;long")
script_test(commands/scripts.py ARGS test_on_one_node test_through_every_node test_error_text_of_a_script_decides_nothing
  LABELS "cluster;once")
script_test(commands/scripts.py NAME scripts_all LABELS "cluster;once;long")
script_test(jobs/cluster_jobs.py ARGS test_a_new_text_is_what_every_node_runs test_a_key_that_is_given_twice_is_one_key
  test_mistakes_are_one_error_and_change_nothing LABELS "cluster;once")
script_test(jobs/cluster_jobs.py NAME cluster_jobs_all LABELS "cluster;once;long")
script_test(jobs/jobs_dir.py LABELS "cluster;once;long")
script_test(upgrades/cluster_upgrade.py ARGS test_one_by_one LABELS "cluster;once")
script_test(upgrades/cluster_upgrade.py NAME cluster_upgrade_often ARGS test_to_and_fro LABELS "cluster;once;long")
script_test(security/cluster_secret.py NAME cluster_secret_all LABELS "cluster;once;long")
script_test(replication/cluster_killall.py LABELS "cluster;disk")
script_test(replication/cluster_damage.py LABELS "cluster;long;disk")
script_test(replication/cluster_faults.py LABELS "cluster;long;disk")
script_test(manual/runbooks.py LABELS long)
script_test(replication/cluster_figures.py LABELS "cluster;long;disk" SERIAL)
script_test(replication/cluster_disk.py LABELS "cluster;long;disk")
script_test(backups/cluster_backup.py LABELS "cluster;long")
script_test(commands/series.py)
script_test(storage/page_patches.py ARGS test_a_small_change_logs_few_bytes_and_survives_a_kill
  test_the_patches_of_one_command_may_be_larger_than_a_value LABELS "once;disk")
script_test(storage/page_patches.py NAME page_patches_upgrade ARGS test_a_rolling_upgrade_under_load
  test_older_members_go_on_with_the_pages_of_a_newer_leader LABELS "cluster;once;long")
script_test(commands/cluster_collections.py LABELS "cluster;long")
script_test(backups/cluster_records.py LABELS "cluster;once;long")
script_test(replication/cluster_catchup.py LABELS "cluster;once;long;disk")
script_test(replication/cluster_moves.py LABELS "cluster;once;long")
script_test(backups/cluster_fill.py ARGS test_steps_are_refused_out_of_turn test_what_was_cleared_in_part_comes_again
  test_what_was_done_after_the_backup_is_not_done_after_the_restore test_a_restore_that_goes_on_forgets_no_numbered_write
  LABELS "cluster;once")
script_test(backups/cluster_fill.py NAME cluster_fill_all LABELS "cluster;once;long")
script_test(backups/restore_collections.py ARGS test_into_a_folder_and_into_other_ranges test_what_expires_meanwhile_leaves_nothing
  test_only_a_backup_that_older_programs_would_misread_has_the_new_format LABELS once)
script_test(backups/collection_structure.py ARGS test_requests_that_come_again_bring_back_no_part_of_a_removed_collection
  test_a_restore_that_starts_over_after_all_was_removed_is_whole test_a_restore_into_a_bucket_that_evicts
  test_a_missing_page_is_found_everywhere test_a_missing_page_is_found_under_the_staged_numbers test_orphaned_pages_are_found
  LABELS once)
script_test(backups/collection_structure.py NAME collection_structure_busy ARGS test_no_alarm_while_collections_change LABELS "once;long")
script_test(backups/restore_collections.py NAME restore_collections_all LABELS "cluster;once;long")
script_test(backups/cluster_moment.py ARGS test_five_nodes_under_load_become_one_and_three LABELS "cluster;once")
script_test(backups/cluster_moment.py NAME cluster_moment_all LABELS "cluster;once;long")
script_test(replication/cluster_bulk.py LABELS "cluster;once;long")

# what the packaged service does, under its rules; the default run has some of it only so
script_test(jobs/jobs_dir.py NAME jobs_dir_confined CONFINED LABELS "cluster;once;long")
script_test(replication/cluster_basics.py NAME cluster_basics_confined CONFINED LABELS "cluster;once;long")
script_test(backups/backup.py NAME read_ahead_confined CONFINED ARGS test_what_is_not_in_memory_is_read_ahead LABELS "cluster;once")
foreach(script commands/commands server/http_api backups/backup)
  script_test(${script}.py NAME ${script}_confined CONFINED LABELS "once;long")
endforeach()
script_test(server/edges.py LABELS "cluster;long")
script_test(buckets/quotas.py ARGS test_keys_and_bytes_on_one_node test_eviction_on_one_node test_rate_and_connections_of_a_user
  LABELS quick)
script_test(commands/stored_replies.py LABELS "cluster;once")
script_test(buckets/quota_usage.py LABELS "cluster;once")
script_test(buckets/quotas.py NAME quotas_three ARGS test_the_bound_through_three_nodes LABELS "cluster;once;long")
script_test(buckets/quotas.py NAME quotas_all ARGS test_all_ways_of_writing_through_three_nodes
  test_hot_keys_survive_a_writer_through_another_node test_the_bound_through_failovers_restarts_and_moves
  test_what_is_written_while_a_bucket_is_counted test_backups_have_quotas LABELS "cluster;long")
script_test(manual/walkthrough.py ARGS test_the_readme test_the_tutorial LABELS "cluster;once")
script_test(manual/walkthrough.py NAME walkthrough_clone SERIAL ARGS test_the_readme_from_a_fresh_clone LABELS "cluster;once;long")
script_test(monitoring/top.py ARGS test_what_a_node_counts_and_who_may_see_it test_the_screen_and_what_is_left_of_the_terminal
  test_three_nodes_add_up_and_one_hangs LABELS "cluster;once")
script_test(monitoring/top.py NAME top_all LABELS "cluster;once;long")
script_test(backups/point_in_time.py ARGS test_the_page_about_flushall test_each_time_has_its_state test_a_bad_piece_is_named
  test_one_bucket_is_restored_while_others_serve test_a_replacement_ends_with_a_flush_and_with_its_cluster
  test_a_flushed_quorum_bucket_replaces_nothing test_the_log_does_not_lead_past_a_replaced_quorum_bucket
  test_the_simulator_restores_under_faults test_s3_fails_in_many_ways
  test_before_takes_a_backup_inside_the_piece_of_the_flush LABELS "cluster;once")
script_test(backups/point_in_time.py NAME point_in_time_all LABELS "cluster;once;long")
