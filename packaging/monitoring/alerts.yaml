# Prometheus alert rules. One job is one cluster, and its name begins with "duramen".
# critical: clients are refused, or soon will be. warning: look at it within the day.
---
groups:
  - name: duramen-cluster
    rules:
      - alert: DuramenNoWrites
        expr: duramen_verdict{state="no_writes"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Writes through {{ $labels.instance }} are refused.
          description: Run `duramen status` against that node; its first line says why, and what to do.
      - alert: DuramenDegraded
        expr: max by (job) (duramen_verdict{state="degraded"}) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Cluster {{ $labels.job }} is degraded.
          description: Run `duramen status`; its first line says why, and what to do.
      - alert: DuramenNoNodeAnswers
        # the second half holds when service discovery finds no node at all
        expr: max by (job) (up{job=~"duramen.*"}) == 0 or absent(up{job=~"duramen.*"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Prometheus can scrape no node of Duramen, so other alerts are silent.
          description: Check that the nodes run, and look for the error on the targets page of Prometheus.
      - alert: DuramenNodeDown
        expr: up{job=~"duramen.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} does not answer Prometheus.
          description: Start it, and read its log if it does not stay up.
      - alert: DuramenMemberDead
        # also a node that service discovery has dropped, or that only the other nodes cannot reach
        expr: max by (job) (duramen_members{state="dead"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: A member of cluster {{ $labels.job }} does not answer the others.
          description: Run `duramen status` to see which. Start it, or replace it if its data directory is lost.
      - alert: DuramenCopiesMissing
        expr: max by (job) (duramen_copies_missing) > 0
        for: 30m
        labels: {severity: critical}
        annotations:
          summary: Cluster {{ $labels.job }} has lacked replicas for half an hour; one more failure can stop it.
          description: Run `duramen status`, and start or replace the node whose replicas are missing.
      - alert: DuramenLeadersUnstable
        expr: max by (job) (increase(duramen_leader_changes_total[10m]) / duramen_ranges) > 5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The ranges of cluster {{ $labels.job }} keep changing their leaders.
          description: Look for a slow disk, a lossy network, or a node that restarts.
      - alert: DuramenBackupTooOld
        expr: time() - (max by (job) (duramen_backup_last_success_timestamp_seconds) > 0) > 26 * 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The last verified backup of cluster {{ $labels.job }} is over 26 hours old.
          description: Read the log of the backup's timer or CronJob.
      - alert: DuramenContinuousBackupBehind
        expr: min by (job) (duramen_backup_restorable_age_seconds) > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The newest restorable point of cluster {{ $labels.job }} is over a minute old.
          description: Read the log of `duramen backup --continuous`. If you have ended that for good, run `duramen backup --retire`.
      - alert: DuramenBackupNever
        expr: max by (job) (duramen_backup_last_success_timestamp_seconds) == 0
        for: 26h
        labels: {severity: warning}
        annotations:
          summary: Cluster {{ $labels.job }} has never had a verified backup.
          description: Schedule `duramen backup --dir DIR --keep 24`.

  - name: duramen-node
    rules:
      - alert: DuramenDiskLow
        expr: duramen_disk_free_bytes / duramen_disk_size_bytes < 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Less than 15% of the disk of {{ $labels.instance }} is free.
          description: Enlarge the disk, add a node, or delete keys.
      - alert: DuramenDiskFull
        expr: duramen_log_full == 1 or duramen_disk_free_bytes / duramen_disk_size_bytes < 0.03
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The disk of {{ $labels.instance }} is full, or nearly so.
          description: Enlarge the disk or delete keys. Do not delete files in the data directory.
      - alert: DuramenCheckpointsFail
        expr: increase(duramen_checkpoint_failures_total[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: Node {{ $labels.instance }} cannot write its store, so its WAL will fill up.
          description: Read the node's log, and check its disk.
      - alert: DuramenDamage
        expr: increase(duramen_damaged_values_total[1d]) > 0 or increase(duramen_divergences_total[1d]) > 0
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} has found damaged data.
          description: Read the node's log, and check its disk and memory.
      - alert: DuramenSlowDisk
        expr: histogram_quantile(0.99, rate(duramen_log_sync_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: One in a hundred syncs of {{ $labels.instance }} takes over 100 ms, and writes wait for them.
          description: Look at what else uses that disk.
      - alert: DuramenSlowCommands
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(duramen_command_seconds_bucket[5m]))) > 0.025
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: One in a hundred commands keeps {{ $labels.instance }} busy for over 25 ms.
          description: Run `duramen top` to see which.
      - alert: DuramenCertificateExpires
        expr: (duramen_tls_certificate_expiry_seconds > 0) - time() < 14 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A certificate or client CA of {{ $labels.instance }} ends within two weeks, or has ended.
          description: Renew it, and run `duramen config reload`.
      - alert: DuramenRevocationListExpires
        expr: (duramen_tls_cluster_expiry_seconds{kind="crl"} > 0) - time() < 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A revocation list in the cluster of {{ $labels.instance }} ends within a day, or has ended.
          description: Run `duramen status` to see where. Put a new list into tls-ca, and run `duramen config reload`.
