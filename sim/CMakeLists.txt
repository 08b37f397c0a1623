layer(sim_check SOURCES history.c linear.c linear_search.c linear_zones.c serial.c USES base)
layer(sim_world SOURCES sim_clock.c sim_disk.c sim_file.c sim_kv.c sim_kv_blocks.c sim_kv_rot.c sim_map.c sim_net.c USES storage)
layer(sim_chord SOURCES sim_chord.c sim_chord_monitor.c sim_chord_report.c USES cluster_ring m)
layer(sim_directory SOURCES sim_directory.c sim_directory_cost.c sim_directory_plot.c sim_directory_report.c sim_directory_trace.c span.c USES modules_directory_trees m)
layer(sim_lib
  SOURCES sim_main.c sim_placement.c sim_campaign.c sim_engine.c sim_store_audit.c sim_client.c model.c sim_cluster.c sim_state.c sim_machine.c sim_workload.c sim_draw.c sim_answer.c sim_entry.c sim_walk.c sim_order.c
    sim_command.c sim_door.c sim_expiry.c sim_merge.c sim_backup.c sim_log_backup.c sim_restore.c sim_tenant.c sim_collector.c sim_worker.c sim_watcher.c sim_users.c sim_master.c shelf.c sim_monitor.c sim_nemesis.c sim_scenario.c sim_scale.c
    sim_actor.c sim_appender.c sim_editor.c sim_messages.c sim_pipeline.c sim_pubsub.c sim_quorum.c sim_quota.c sim_regrouper.c stream_model.c
    search_draw.c search_model.c sim_index_audit.c sim_searcher.c
  USES sim_world sim_check sim_chord sim_directory commands)
