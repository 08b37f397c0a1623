layer(exec_wire SOURCES wire/versioned.c wire/versioned_v1.c wire/wire.c USES resp)
layer(exec_call SOURCES call/backpressure.c call/build.c call/busy.c call/call.c call/collections.c call/crossings.c call/disk_wait.c call/cursor.c call/encoding.c call/host.c
  call/leaf_hints.c call/mode.c call/part_store.c call/plan.c call/redact.c call/reply.c call/rpc.c call/run.c call/score.c call/scratch.c call/slices.c call/stats.c call/strings.c call/table.c
  call/wait.c call/waiter.c call/watch.c
  USES cluster_node exec_wire types types_collection m)
layer(exec_dispatch SOURCES dispatch/block.c dispatch/bucket_request.c dispatch/dispatch.c dispatch/execute.c
  dispatch/execute_range.c dispatch/execution.c dispatch/forward.c dispatch/gather.c dispatch/key_counts.c
  dispatch/keyspace.c dispatch/locate.c dispatch/modules.c dispatch/once.c dispatch/page.c dispatch/pipeline.c
  dispatch/prefetch.c dispatch/redirect.c dispatch/route.c dispatch/scatter.c dispatch/series.c dispatch/transaction.c
  dispatch/follower_read.c dispatch/read_phase.c dispatch/watch_slices.c dispatch/watch_renewal.c
  USES exec_call)
