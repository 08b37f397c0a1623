# docs/operations/containers.md explains how to run the chart.
---
# Nodes of the cluster. Three survive the loss of one. Remove a member before you lower this.
replicaCount: 3

image:
  # Build packaging/container/Dockerfile, and push it to your registry.
  repository: duramen
  tag: local
  pullPolicy: IfNotPresent
  pullSecrets: []

storage:
  size: 20Gi  # of each node's volume
  className: ""  # empty: the default class

# A node fits its memory settings to the limit (docs/operations/sizing.md). The memory request defaults to the limit.
resources:
  requests: {cpu: "1"}
  limits: {memory: 2Gi}

auth:
  # A Secret with the keys `password` (of the clients) and `secret` (of the nodes). Empty: the chart generates one, and keeps it
  # over upgrades and uninstalls. Set this for tools that only render the chart, such as Argo CD, or each render has new values.
  # After a change to your own Secret, restart the nodes and the continuous backup with `kubectl rollout restart`.
  existingSecret: ""
  password: ""  # for the generated Secret; empty: a random one

tls:
  # A Secret with tls.crt and tls.key. With it, the ports for clients accept only TLS.
  existingSecret: ""
  caKey: ca.crt  # the key of the certificate's CA in that Secret; empty: a public CA

backup:
  # scheduled: full backups by a CronJob. continuous: a Deployment, for restores to any second. none: no backup.
  mode: scheduled
  schedule: "17 * * * *"
  timeoutSeconds: 10800  # of a scheduled backup, so that a pod that stays pending does not block all later ones
  keep: 24  # full backups
  s3:
    url: ""  # s3://BUCKET/PREFIX; empty: backups go to a volume
    existingSecret: ""  # its keys become variables: AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION
  storage:
    size: 100Gi
    className: ""
    # Most storage classes bind a volume only when a pod uses it, and `helm install --wait` waits for that.
    # So a short Job mounts the volume before the first scheduled backup.
    bindAtInstall: true
  resources:
    requests: {cpu: 200m, memory: 256Mi}

monitoring:
  # A PodMonitor and a PrometheusRule, which need the Prometheus Operator.
  enabled: false
  labels: {}  # by which your Prometheus selects them
  existingSecret: ""  # with the keys `username` and `password` of a user who has +info; empty: the clients' password

# Further flags of `duramen serve`, as in {replicas: 5, log-format: json}. {sentinel-listen: "off"} closes port 26379.
settings: {}

# How long an update lets a ready pod catch up before it stops the next one.
minReadySeconds: 30

# required: each node needs a machine of its own. preferred: nodes may share one.
antiAffinity: required
nodeSelector: {}
tolerations: []
clusterDomain: cluster.local
listenHost: 0.0.0.0  # "[::]" for IPv6
