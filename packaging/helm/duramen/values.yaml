# docs/operations/containers.md explains how to run the chart.
---
# Nodes of the cluster. Three survive the loss of one. Lowering this removes the members of the last pods.
replicaCount: 3

image:
  # Build packaging/container/Dockerfile, and push it to your registry.
  registry: ""  # or global.imageRegistry; both are ignored if the repository names a registry
  repository: duramen
  tag: local
  pullPolicy: IfNotPresent
  pullSecrets: []  # also imagePullSecrets and global.imagePullSecrets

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
  serverName: ""  # the name that backups and commands expect in the certificate, if it cannot have the service's and the pods'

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

# How long an update watches a ready pod before it goes on. Kubernetes before 1.34 ignores this.
minReadySeconds: 10
# How long a terminating pod waits until the cluster can spare it: a week. Kubernetes then kills it.
terminationGracePeriodSeconds: 604800
# An upgrade from the chart of 0.9.0 is refused while a pod is down, because those pods do not wait. This allows it.
upgradeWhileDegraded: false

podDisruptionBudget:
  enabled: true
  maxUnavailable: 1  # or minAvailable
  unhealthyPodEvictionPolicy: ""

serviceAccount:
  create: true
  # Backups use the account too if it has a name or annotations here, such as a role for S3.
  name: ""
  annotations: {}
  automount: true  # without the token, nodes notice no scale-down, and before Kubernetes 1.35 learn no zone
rbac:
  create: true  # a Role that reads this StatefulSet's scale and the namespace's EndpointSlices

service:
  type: ClusterIP
  port: 7379  # of RESP
  annotations: {}
  nodePort: 0
  clusterIP: ""
  loadBalancerClass: ""
  loadBalancerSourceRanges: []
  appProtocol: ""

# Any of enabled, ingress, egress, labels and annotations creates a NetworkPolicy for the nodes. It adds what the cluster itself needs.
networkPolicy: {}

# required: each node needs a machine of its own. preferred: nodes may share one. A podAntiAffinity in `affinity` replaces this.
antiAffinity: required
affinity: {}  # backups get its nodeAffinity
topologySpreadConstraints: []
extraInitContainers: []
extraContainers: []
workloadAnnotations: {}  # of the StatefulSet

# These apply to the pods of nodes and of backups.
nodeSelector: {}
tolerations: []
priorityClassName: ""
runtimeClassName: ""
podAnnotations: {}
podLabels: {}
# On OpenShift, set runAsUser, runAsGroup and fsGroup to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
env: {}  # NAME: value, or NAME: {valueFrom: ...}
extraVolumes: []
extraVolumeMounts: []

commonLabels: {}
# Set these at the install only: under another name the pods do not find their volumes.
nameOverride: ""
fullnameOverride: ""
clusterDomain: cluster.local
listenHost: 0.0.0.0  # "[::]" for IPv6
