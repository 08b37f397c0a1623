layer(modules_directory_trees SOURCES directory/trees/home.c directory/trees/vertex.c USES base)
layer(modules_jobs_child SOURCES jobs/child.c USES base)
layer(modules_jobs_language SOURCES jobs/language/compile.c jobs/language/lexer.c jobs/language/plain.c
  jobs/language/run.c jobs/language/schedule.c jobs/language/value.c
  USES base)
layer(modules_leaderless_gossip SOURCES leaderless/gossip/counter.c leaderless/gossip/items.c leaderless/gossip/record.c
  leaderless/gossip/set.c
  USES base)
layer(modules_acl_rules SOURCES acl/rules/acl.c acl/rules/describe.c acl/rules/match.c acl/rules/password.c
  acl/rules/selector.c acl/rules/table.c
  USES resp PkgConfig::SODIUM)
layer(modules_leaderless_quorum SOURCES leaderless/quorum/quorum.c USES modules_leaderless_gossip)
layer(modules_lua_sandbox SOURCES lua/sandbox/array.c lua/sandbox/base.c lua/sandbox/brackets.c lua/sandbox/cjson.c
  lua/sandbox/cmsgpack.c lua/sandbox/convert.c lua/sandbox/coroutine.c lua/sandbox/intern.c lua/sandbox/library.c
  lua/sandbox/meter.c lua/sandbox/number.c lua/sandbox/pattern.c lua/sandbox/redis.c lua/sandbox/sandbox.c
  lua/sandbox/scratch.c lua/sandbox/script.c lua/sandbox/sha1.c lua/sandbox/shebang.c lua/sandbox/struct.c
  USES resp types PkgConfig::LUA PkgConfig::OPENSSL m)
layer(modules_pubsub_core SOURCES pubsub/core/link.c pubsub/core/order.c pubsub/core/pubsub.c pubsub/core/records.c pubsub/core/topics.c
  USES exec_wire)
layer(modules_search_core SOURCES search/core/arguments.c search/core/backfill.c search/core/catalog.c
  search/core/cell.c search/core/check.c search/core/document.c search/core/entries.c search/core/expiry.c
  search/core/expression.c search/core/extract.c search/core/flush.c search/core/functions.c search/core/hit.c
  search/core/index.c search/core/match.c search/core/match_text.c search/core/match_values.c search/core/merge.c
  search/core/nearest.c search/core/numbers.c search/core/pattern.c search/core/pipeline_plan.c
  search/core/pipeline_run.c search/core/postings.c search/core/query.c search/core/query_clause.c
  search/core/query_token.c search/core/query_vector.c search/core/rank.c search/core/records.c search/core/reducer.c
  search/core/schema.c search/core/search.c search/core/segments.c search/core/top.c search/core/tree.c
  search/core/update.c search/core/vector.c search/core/vector_code.c search/core/vector_kernels.c
  search/core/vector_records.c search/core/words.c
  USES resp types types_collection stemmer::stemmer PkgConfig::UTF8PROC m)
# These change no result, and let a loop with a root and with comparisons be vectorised.
set_source_files_properties(search/core/vector_code.c PROPERTIES COMPILE_OPTIONS "-fno-math-errno;-fno-trapping-math")
layer(modules_quota_ledger SOURCES quota/ledger/heat.c quota/ledger/ledger.c USES cluster_map exec_wire)
layer(modules_directory_own SOURCES directory/own/channel.c directory/own/check.c directory/own/near.c
  directory/own/own.c directory/own/record.c directory/own/show.c directory/own/step.c
  USES cluster_node exec_wire modules_directory_trees)
layer(modules_leaderless_replica SOURCES leaderless/replica/check.c leaderless/replica/clock.c
  leaderless/replica/doubt.c leaderless/replica/exchange.c leaderless/replica/generation.c leaderless/replica/gossip.c
  leaderless/replica/hints.c leaderless/replica/leaderless.c leaderless/replica/listing.c leaderless/replica/message.c
  leaderless/replica/operation.c leaderless/replica/records.c leaderless/replica/sums.c leaderless/replica/sweep.c
  leaderless/replica/flush_mark.c leaderless/replica/stragglers.c leaderless/replica/tend.c
  USES cluster_node exec_wire modules_leaderless_quorum)
layer(modules_acl SOURCES acl/commands.c acl/denials.c
  acl/rights.c acl/rights_wire.c acl/sight.c acl/users.c acl/users_change.c acl/users_execute.c
  acl/users_news.c acl/user_limits.c acl/user_record.c
  USES exec_dispatch modules_acl_rules modules_pubsub_core)
layer(modules_directory SOURCES directory/commands.c directory/own.c directory/own_module.c directory/own_request.c
  directory/own_view.c
  USES exec_dispatch modules_directory_own)
layer(modules_leaderless SOURCES leaderless/clear.c leaderless/commands.c leaderless/leaderless.c
  leaderless/leaderless_mode.c leaderless/leaderless_module.c leaderless/staged.c
  USES exec_dispatch modules_leaderless_replica)
layer(modules_changefeed SOURCES changefeed/change.c changefeed/changefeed.c changefeed/changes.c changefeed/position.c
  changefeed/commands.c changefeed/tail.c
  USES modules_acl)
layer(modules_pubsub SOURCES pubsub/classes.c pubsub/commands.c pubsub/messages.c pubsub/outbox.c USES modules_acl)
layer(modules_lua SOURCES lua/catalog.c lua/catalog_copy.c lua/eval.c lua/eval_prepare.c lua/eval_time.c
  lua/function_commands.c lua/script_commands.c
  USES modules_acl modules_lua_sandbox types_rdb)
layer(modules_search SOURCES search/command.c search/command_aggregate.c search/command_index.c search/command_info.c
  search/command_search.c search/cursor.c search/indexer.c search/store.c search/upkeep.c
  USES modules_acl modules_search_core)
layer(modules_quota SOURCES quota/evict.c quota/quota.c quota/quota_book.c quota/syntax.c
  USES modules_pubsub modules_quota_ledger modules_search)
layer(modules_buckets SOURCES buckets/bucket.c buckets/commands.c buckets/quota_requests.c buckets/together.c
  buckets/auto_gather.c buckets/coordinator.c buckets/databases.c buckets/layout.c buckets/mover.c buckets/reclaim.c buckets/regroup_range.c
  USES modules_directory modules_quota modules_search)
layer(modules_jobs SOURCES jobs/commands.c jobs/job_ask.c jobs/job_later.c jobs/job_queue.c jobs/job_run.c
  jobs/job_text.c jobs/job_use.c jobs/errand.c jobs/executable.c
  USES modules_directory modules_jobs_child modules_jobs_language modules_quota)
layer(modules_restore SOURCES restore/fill.c restore/fill_direct.c restore/fill_range.c restore/fill_source.c
  restore/index_check.c restore/log_fetch.c restore/structure.c restore/spool.c restore/downgrade.c
  USES modules_jobs modules_leaderless modules_lua modules_search_core storage_archive)
layer(modules_migration SOURCES migration/apply.c migration/commands.c migration/export.c migration/piece.c
  migration/record.c
  USES modules_buckets modules_restore storage_archive)
