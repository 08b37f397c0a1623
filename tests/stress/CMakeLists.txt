plain_test(stress_snapshot USES storage)
plain_test(stress_wal USES wal)
plain_test(stress_store USES bench_store)
