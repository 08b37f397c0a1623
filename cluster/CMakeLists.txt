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
  SOURCES node/node.c node/clock.c node/stall.c node/keepalive.c node/long_command.c node/affinity.c
    node/node_check.c node/peer.c node/view.c node/serves.c node/expiry.c node/read_ticket.c node/read_index.c
    node/orphaned_pages.c node/txn.c node/txn_admit.c node/txn_commit.c node/txn_compact.c node/txn_copies.c node/txn_gc.c node/txn_effects.c
    node/txn_marks.c node/txn_patch.c node/txn_usage.c
    node/read.c node/bucket.c node/numbers.c node/slots.c node/together.c node/regroup.c node/staging.c node/tuning.c node/use_record.c node/use_check.c node/usage.c node/request.c node/request_evaluate.c node/request_holders.c node/request_wake.c node/offer.c node/client_pool.c node/backpressure.c node/receipt.c node/queue.c node/stay.c node/stay_origin.c node/routing.c node/receive.c node/membership.c node/duties.c node/level.c node/level_use.c node/admin.c
    node/announce.c node/join.c node/starts.c node/moved.c node/detector.c node/reports.c node/survey.c node/loads.c node/placement.c node/moving.c node/digest.c node/table_copy.c node/users.c node/reconciling.c node/mend.c node/backup.c node/backup_share.c node/backup_talk.c node/salvage.c node/last_backup.c node/master.c node/master_record.c node/past.c
    node/whole_values.c
  USES cluster_replica cluster_map cluster_raft cluster_ring cluster_swim cluster_message storage storage_archive)
