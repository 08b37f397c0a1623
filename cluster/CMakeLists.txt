layer(cluster_message SOURCES net/message.c USES base)
layer(cluster_net SOURCES net/envelope.c net/trust.c net/seal.c net/session.c net/secrets.c net/rotation.c
  net/keys.c net/inbox.c net/notices.c net/name.c net/link.c net/lane.c net/nng.c USES base nng::nng PkgConfig::SODIUM)
layer(cluster_map SOURCES map/map.c map/bucket_record.c map/bucket_quota.c map/user_record.c map/members.c map/members_decide.c map/members_level.c map/release.c map/place.c map/place_quota.c map/place_lead.c map/place_record.c map/reconcile.c map/move_settings.c USES base)
set_property(SOURCE map/release.c PROPERTY COMPILE_DEFINITIONS DURAMEN_VERSION="${PROJECT_VERSION}")
layer(cluster_swim SOURCES swim/swim.c swim/wire.c USES base)
layer(cluster_ring SOURCES ring/chord.c ring/upkeep.c ring/wire.c USES base)
layer(cluster_directory SOURCES directory/vertex.c directory/home.c USES base)
layer(cluster_gossip SOURCES gossip/record.c gossip/items.c gossip/counter.c gossip/set.c USES base)
layer(cluster_jobs SOURCES jobs/compile.c jobs/lexer.c jobs/plain.c jobs/run.c jobs/value.c jobs/schedule.c USES base)
layer(cluster_collection SOURCES collection/work.c collection/page.c collection/parts.c collection/tree.c collection/collection.c collection/sweep.c collection/check.c
  collection/stream_form.c collection/stream.c collection/stream_group.c USES base m)
layer(cluster_rdb SOURCES rdb/crc64.c rdb/reader.c rdb/packed.c rdb/read.c rdb/writer.c rdb/write.c
  rdb/stream_read.c rdb/stream_write.c USES cluster_collection)
layer(cluster_raft SOURCES raft/raft.c raft/raft_log.c raft/raft_config.c raft/raft_progress.c raft/raft_read.c USES base)
layer(cluster_replica
  SOURCES replica/host.c replica/recovery.c replica/group.c replica/group_check.c replica/health.c replica/cache.c replica/carry.c replica/entries.c replica/records.c
    replica/pending.c replica/ticket.c replica/wire.c replica/copies.c replica/catchup.c replica/feed.c replica/past.c
    replica/outgoing.c replica/pace.c replica/moves.c replica/throttle.c replica/incoming.c replica/repair.c
  USES cluster_map cluster_raft cluster_message storage)
layer(cluster_node
  SOURCES node/node.c node/node_check.c node/peer.c node/view.c node/serves.c node/txn.c node/read.c node/bucket.c node/numbers.c node/slots.c node/together.c node/tuning.c node/use.c node/use_check.c node/quota.c node/request.c node/receipt.c node/queue.c node/stay.c node/stay_origin.c node/routing.c node/receive.c node/membership.c node/duties.c node/level.c node/level_use.c node/admin.c
    node/announce.c node/join.c node/starts.c node/detector.c node/reports.c node/survey.c node/loads.c node/placement.c node/moving.c node/digest.c node/table_copy.c node/users.c node/reconciling.c node/mend.c node/backup.c node/backup_share.c node/backup_talk.c node/last_backup.c node/past.c
  USES cluster_gossip cluster_replica cluster_map cluster_raft cluster_ring cluster_swim cluster_message storage storage_archive)
layer(cluster_codec SOURCES codec/answer.c codec/wire.c codec/change.c codec/position.c codec/versioned.c codec/versioned_v1.c codec/glob.c codec/reply.c codec/resp.c codec/resp_queue.c codec/resp_answer.c codec/hll.c codec/score_text.c USES base m)
layer(cluster_acl SOURCES acl/acl.c acl/selector.c acl/match.c acl/describe.c acl/table.c acl/password.c USES cluster_codec PkgConfig::SODIUM)
layer(cluster_script
  SOURCES script/script.c script/meter.c script/sandbox.c script/scratch.c script/shebang.c script/library.c script/sha1.c script/convert.c
    script/redis.c script/base.c script/coroutine.c script/array.c script/pattern.c script/number.c script/cjson.c script/cmsgpack.c script/struct.c
    script/brackets.c script/intern.c
  USES cluster_codec PkgConfig::LUA)
layer(cluster_own SOURCES own/own.c own/step.c own/channel.c own/record.c own/near.c own/show.c own/check.c USES cluster_codec cluster_directory cluster_node)
layer(cluster_quorum SOURCES quorum/quorum.c USES cluster_gossip)
layer(cluster_leaderless
  SOURCES leaderless/leaderless.c leaderless/records.c leaderless/message.c leaderless/operation.c leaderless/exchange.c leaderless/sweep.c leaderless/gossip.c leaderless/hints.c leaderless/listing.c leaderless/tend.c leaderless/clock.c leaderless/sums.c leaderless/doubt.c leaderless/generation.c leaderless/check.c
  USES cluster_codec cluster_quorum cluster_gossip cluster_node)
layer(cluster_quota SOURCES quota/ledger.c quota/heat.c USES cluster_codec cluster_map)
layer(cluster_pubsub SOURCES pubsub/pubsub.c pubsub/topics.c pubsub/records.c pubsub/link.c USES cluster_codec)
layer(cluster_call
  SOURCES call/table.c call/call.c call/reply.c call/run.c call/plan.c call/host.c call/mode.c call/rpc.c call/waiter.c call/wait.c call/slices.c call/staged.c call/watch.c call/cursor.c
    call/collections.c call/part_store.c call/large_copy.c call/encoding.c call/score.c
    call/sight.c call/messages.c call/outbox.c call/classes.c call/quota.c call/quota_book.c call/evict.c call/users.c
  USES cluster_quota cluster_acl cluster_collection cluster_codec cluster_own cluster_leaderless cluster_pubsub cluster_node)
layer(cluster_op
  SOURCES op/turn.c op/rights.c op/rights_wire.c op/transaction.c op/watch_slices.c op/once.c op/execution.c
    op/execute.c op/execute_range.c op/dispatch.c op/locate.c op/route.c op/redirect.c op/forward.c op/block.c op/pipeline.c op/gather.c op/scatter.c op/keyspace.c op/key_counts.c op/page.c op/fill.c op/fill_source.c op/fill_records.c op/fill_owned.c op/fill_range.c op/structure.c op/clear.c
    op/bucket.c op/bucket_request.c op/quota.c op/together.c op/leaderless.c op/leaderless_mode.c op/leaderless_module.c op/own.c op/own_module.c op/own_request.c op/own_view.c
    op/job_text.c op/job_run.c op/job_use.c op/job_later.c op/job_queue.c op/job_ask.c
    op/catalog.c op/catalog_copy.c op/eval.c op/eval_prepare.c op/eval_time.c op/changes.c op/tail.c op/changefeed.c
    op/users_change.c op/users_execute.c op/users_news.c
  USES cluster_jobs cluster_script cluster_call)
layer(cluster_command
  SOURCES command/families.c command/modules.c command/string.c command/key.c command/keyspace.c command/expire.c command/gossip.c command/own.c command/bucket.c command/job.c command/versioned.c
    command/bitmap.c command/hyperloglog.c command/lcs.c command/pubsub.c command/dump.c
    command/script.c command/function.c
    command/increment.c command/elements.c command/hash.c command/list.c command/set.c
    command/expiry.c command/field_expiry.c command/collection_scan.c
    command/zset.c command/zset_range.c command/zset_combine.c command/geo.c command/geohash.c command/sort.c
    command/stream.c command/stream_write.c command/stream_read.c command/stream_group.c command/stream_pending.c command/stream_info.c
  USES cluster_rdb cluster_op)
