layer(cli_common SOURCES common/cli.c common/client_busy.c common/client_http.c common/client_resp.c common/guard.c common/key_text.c
  common/layout.c common/nodes.c common/operator.c common/password.c common/result.c common/screen.c
  USES server_config server_observe tls_client PkgConfig::JANSSON PkgConfig::CURL)
layer(cli_admin SOURCES admin/bucket.c admin/cert.c admin/compact.c admin/directory.c admin/drain.c admin/kubernetes.c
  admin/member.c admin/move.c admin/own.c admin/reload.c admin/route.c admin/secret.c admin/status.c admin/status_details.c admin/status_older.c
  admin/status_text.c
  USES cli_common PkgConfig::JANSSON)
layer(cli_backup SOURCES backup/backup.c backup/backup_drop.c backup/backup_fetch.c backup/backup_finish.c
  backup/backup_folder.c backup/backup_key.c backup/backup_series.c backup/backup_stop.c backup/backup_structure.c
  backup/chain.c backup/chain_survey.c backup/choose.c backup/continuous.c backup/fill.c backup/folder.c backup/hold.c
  backup/offsite.c backup/place.c backup/prefetch.c backup/retention.c backup/s3.c backup/s3_account.c
  backup/s3_endpoint.c backup/s3_profile.c backup/s3_sign.c backup/deleted.c
  backup/salvage.c backup/shell.c backup/time_text.c
  USES cli_common modules_restore)
layer(cli_migration SOURCES migration/compare.c migration/count.c migration/export.c migration/follow.c
  migration/follower.c migration/import.c migration/indexes.c migration/key_set.c migration/libraries.c migration/link.c migration/load.c
  migration/monitor.c migration/pause.c migration/promote.c migration/replay.c migration/scratch_node.c migration/settings.c
  migration/skip.c migration/source.c migration/target.c migration/unpack.c
  USES cli_backup commands PkgConfig::ZLIB PkgConfig::ZSTD m)
layer(cli_top SOURCES top/top.c top/top_ask.c top/top_draw.c top/top_frame.c top/top_poll.c USES cli_admin m)
layer(cli_client SOURCES client/del.c client/get.c client/keys.c client/prompt.c client/prompt_editor.c
  client/prompt_help.c client/prompt_session.c client/prompt_show.c client/scan.c client/set.c client/watch.c
  USES cli_common server_lib PkgConfig::EDIT)
add_executable(duramen bench_nodes.c completion.c help_json.c last_start.c main.c serve.c)
target_link_libraries(duramen PRIVATE bench_lib server_lib cli_backup cli_client cli_migration cli_top sim_lib)
set_target_properties(duramen PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR})
