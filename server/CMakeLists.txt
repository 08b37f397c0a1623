layer(server_http_parse SOURCES http/parse.c USES base)
layer(server_loop SOURCES loop/loop.c loop/uring.c loop/epoll.c loop/tls.c loop/gate.c loop/io_threads.c USES tls PkgConfig::URING)
layer(server_core SOURCES core/auth.c core/clients.c core/converter.c core/drain.c core/heap.c core/share.c core/tls.c
  USES exec_dispatch server_loop PkgConfig::SODIUM)
layer(server_config SOURCES config/config.c config/config_file.c config/machine.c config/paths.c USES cluster_map)
layer(server_security SOURCES security/audit.c security/audit_commands.c security/audit_sink.c
  security/login.c security/secret.c security/secret_file.c
  USES cluster_net modules_acl server_core)
layer(server_observe SOURCES observe/activity.c observe/activity_poll.c observe/activity_report.c observe/buckets.c observe/diagnosis.c
  observe/hitters.c observe/info.c observe/limit_hits.c observe/metrics.c observe/report.c
  observe/report_timeline.c observe/settings.c observe/slowlog.c observe/status.c observe/timeline.c observe/verdict.c
  observe/ignored.c observe/shared.c observe/layout_advice.c
  USES modules_buckets modules_jobs modules_leaderless modules_lua modules_migration server_security)
layer(server_redis
  SOURCES redis/accept.c redis/batch.c redis/readers.c redis/conn.c redis/session.c redis/operations.c redis/endpoint.c redis/config_tls.c redis/replicas.c redis/tracking.c
          redis/session_input.c redis/session_memory.c redis/session_output.c redis/session_timeouts.c
          redis/command_connection.c redis/command_server.c redis/command_describe.c redis/command_cluster.c
          redis/command_sentinel.c redis/sentinel.c redis/sentinel_events.c redis/probes.c redis/command_monitor.c redis/command_latency.c redis/command_memory.c
          redis/command_arguments.c redis/command_page.c redis/command_sync.c redis/command_tracking.c redis/command_pause.c redis/command_client_list.c
  USES server_observe commands)
layer(server_http SOURCES http/http.c http/connection.c http/head.c http/login.c http/request.c http/rights.c http/commands.c http/outcome.c
  http/response.c http/data.c http/txn.c http/pipeline.c http/json_answer.c http/way.c http/reports.c http/reload.c http/drain.c http/backup.c http/restore.c
  http/own.c http/audit.c http/live.c http/watch.c http/events.c http/channels.c http/news.c http/changes.c http/secret.c http/places.c ../web/assets.c
  USES server_http_parse server_observe commands storage_archive PkgConfig::JANSSON)
layer(server_lib SOURCES server.c turn.c busy.c shutdown.c address.c tls_ports.c unix_socket.c reload.c peer.c peer_streams.c seeds.c rejoin.c table_file.c wal_ends.c opening.c starting.c process.c seccomp.c USES PkgConfig::SECCOMP server_redis server_http cluster_net)
