plain_test(stress_snapshot USES storage LABELS long)
plain_test(stress_wal USES wal)
plain_test(stress_store USES bench_store LABELS long)
plain_test(stress_gate USES server_loop tls_client)
