layer(server_http_parse SOURCES http/parse.c USES base)
layer(server_loop SOURCES loop/loop.c loop/uring.c loop/epoll.c loop/tls.c loop/gate.c USES tls PkgConfig::URING)
layer(server_jobs SOURCES jobs/child.c USES base)
layer(server_ops SOURCES ops/report.c ops/timeline.c ops/report_timeline.c ops/metrics.c ops/metrics_quotas.c ops/quotas.c ops/status.c ops/verdict.c ops/diagnosis.c ops/info.c ops/auth.c ops/login.c ops/clients.c
          ops/buckets.c ops/audit.c ops/audit_sink.c ops/audit_commands.c ops/tls.c ops/secret.c ops/secret_file.c ops/denials.c ops/redact.c ops/settings.c ops/share.c
          ops/slowlog.c ops/hitters.c ops/activity.c ops/activity_report.c
  USES server_loop cluster_command cluster_net PkgConfig::JANSSON PkgConfig::SODIUM)
layer(server_redis
  SOURCES redis/accept.c redis/conn.c redis/session.c redis/operations.c redis/endpoint.c redis/config_tls.c redis/tracking.c
          redis/command_connection.c redis/command_server.c redis/command_describe.c redis/command_cluster.c
          redis/command_sentinel.c redis/command_monitor.c redis/command_latency.c redis/command_memory.c
          redis/command_acl.c redis/command_watch.c redis/command_page.c redis/command_tracking.c
  USES server_ops)
layer(server_http SOURCES http/http.c http/connection.c http/head.c http/login.c http/request.c http/rights.c http/commands.c http/outcome.c
  http/response.c http/data.c http/txn.c http/json_answer.c http/way.c http/reports.c http/reload.c http/backup.c http/restore.c
  http/own.c http/audit.c http/live.c http/watch.c http/events.c http/channels.c http/news.c http/changes.c http/secret.c http/places.c ../web/assets.c
  USES server_http_parse server_ops storage_archive PkgConfig::JANSSON)
file(GLOB web_files CONFIGURE_DEPENDS ${PROJECT_SOURCE_DIR}/web/*.html ${PROJECT_SOURCE_DIR}/web/*.js
  ${PROJECT_SOURCE_DIR}/web/*.css ${PROJECT_SOURCE_DIR}/web/*.svg)
set_property(SOURCE ../web/assets.c PROPERTY OBJECT_DEPENDS "${web_files}")
set_property(SOURCE ../web/assets.c PROPERTY COMPILE_DEFINITIONS WEB_FOLDER="${PROJECT_SOURCE_DIR}/web")
layer(server_errand SOURCES jobs/run.c jobs/errand.c USES server_jobs server_ops)
layer(server_lib SOURCES server.c address.c tls_ports.c reload.c peer.c seeds.c rejoin.c opening.c process.c seccomp.c USES PkgConfig::SECCOMP server_errand server_redis server_http cluster_net)
layer(server_config SOURCES cli/config.c cli/config_file.c cli/machine.c cli/paths.c USES cluster_map)
add_executable(duramen
  cli/backup.c
  cli/backup_fetch.c
  cli/backup_finish.c
  cli/backup_folder.c
  cli/backup_key.c
  cli/backup_drop.c
  cli/backup_series.c
  cli/backup_structure.c
  cli/backup_stop.c
  cli/bench_nodes.c
  cli/bucket.c
  cli/cert.c
  cli/cli.c
  cli/client_http.c
  cli/client_resp.c
  cli/compact.c
  cli/completion.c
  cli/del.c
  cli/directory.c
  cli/fill.c
  cli/folder.c
  cli/get.c
  cli/guard.c
  cli/key_text.c
  cli/keys.c
  cli/last_start.c
  cli/main.c
  cli/member.c
  cli/move.c
  cli/nodes.c
  cli/operator.c
  cli/own.c
  cli/password.c
  cli/prompt.c
  cli/prompt_editor.c
  cli/prompt_help.c
  cli/prompt_session.c
  cli/prompt_show.c
  cli/reload.c
  cli/result.c
  cli/route.c
  cli/scan.c
  cli/screen.c
  cli/secret.c
  cli/serve.c
  cli/set.c
  cli/status.c
  cli/status_details.c
  cli/status_older.c
  cli/status_text.c
  cli/layout.c
  cli/watch.c
  cli/top.c
  cli/top_ask.c
  cli/top_draw.c
  cli/top_frame.c
  cli/top_poll.c)
target_link_libraries(duramen PRIVATE server_lib server_config sim_lib bench_lib tls_client PkgConfig::CURL PkgConfig::EDIT)
set_target_properties(duramen PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR})
