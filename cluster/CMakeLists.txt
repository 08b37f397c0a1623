layer(cluster_message SOURCES net/message.c net/packing.c USES base)
layer(cluster_net SOURCES net/envelope.c net/trust.c net/seal.c net/session.c net/secrets.c net/rotation.c
  net/keys.c net/inbox.c net/notices.c net/name.c net/link.c net/lane.c net/nng.c USES base nng::nng PkgConfig::SODIUM)
layer(cluster_map SOURCES map/map.c map/bucket_record.c map/members.c map/members_decide.c map/members_level.c map/release.c map/place.c map/place_share.c map/place_lead.c map/place_record.c map/reconcile.c map/move_settings.c USES base)
set_property(SOURCE map/release.c PROPERTY COMPILE_DEFINITIONS DURAMEN_VERSION="${PROJECT_VERSION}")
layer(cluster_swim SOURCES swim/swim.c swim/wire.c USES base)
layer(cluster_ring SOURCES ring/chord.c ring/upkeep.c ring/wire.c USES base)
layer(cluster_raft SOURCES raft/raft.c raft/raft_log.c raft/raft_config.c raft/raft_progress.c raft/raft_read.c USES base)
layer(cluster_replica
  SOURCES replica/host.c replica/recovery.c replica/group.c replica/group_check.c replica/health.c replica/cache.c replica/carry.c replica/entries.c replica/records.c
    replica/partial.c replica/pending.c replica/log.c replica/ticket.c replica/wire.c replica/copies.c replica/catchup.c replica/feed.c replica/past.c
    replica/outgoing.c replica/pace.c replica/moves.c replica/throttle.c replica/incoming.c replica/repair.c
  USES cluster_map cluster_raft cluster_message storage)
layer(cluster_node
  SOURCES
    node/backpressure.c node/clock.c node/expiry.c node/keepalive.c node/level.c node/level_use.c node/long_command.c
    node/mend.c node/node.c node/node_check.c node/orphaned_pages.c node/peer.c node/receive.c node/serves.c
    node/stall.c node/tuning.c node/view.c
    node/backup/backup.c node/backup/backup_share.c node/backup/backup_talk.c node/backup/last_backup.c
    node/backup/past.c node/backup/salvage.c node/backup/whole_values.c
    node/buckets/bucket.c node/buckets/numbers.c node/buckets/regroup.c node/buckets/slots.c node/buckets/staging.c
    node/buckets/together.c node/buckets/usage.c node/buckets/use_check.c node/buckets/use_record.c
    node/membership/admin.c node/membership/announce.c node/membership/detector.c node/membership/duties.c
    node/membership/join.c node/membership/master.c node/membership/master_record.c node/membership/membership.c
    node/membership/moved.c node/membership/starts.c node/membership/table_copy.c node/membership/users.c
    node/placement/affinity.c node/placement/digest.c node/placement/loads.c node/placement/moving.c
    node/placement/placement.c node/placement/reconciling.c node/placement/reports.c node/placement/survey.c
    node/read/read.c node/read/read_index.c node/read/read_ticket.c
    node/rpc/client_pool.c node/rpc/offer.c node/rpc/queue.c node/rpc/receipt.c node/rpc/request.c
    node/rpc/request_evaluate.c node/rpc/request_holders.c node/rpc/request_wake.c node/rpc/routing.c node/rpc/stay.c
    node/rpc/stay_origin.c
    node/txn/txn.c node/txn/txn_admit.c node/txn/txn_commit.c node/txn/txn_compact.c node/txn/txn_copies.c
    node/txn/txn_effects.c node/txn/txn_gc.c node/txn/txn_marks.c node/txn/txn_patch.c node/txn/txn_usage.c
  USES cluster_replica cluster_map cluster_raft cluster_ring cluster_swim cluster_message storage storage_archive)
