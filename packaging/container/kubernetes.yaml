# Three nodes in Kubernetes, with hourly backups. docs/operations/containers.md says more.
#
# Before you apply it: put your own image in place of "duramen:local" (twice), and make the secret:
#
#   kubectl create secret generic duramen \
#     --from-literal=secret="$(openssl rand -hex 32)" --from-literal=password="$(openssl rand -hex 16)"
#
# scripts/manifests generates this file from packaging/helm/duramen.
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: duramen
  labels:
    app.kubernetes.io/name: duramen
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: duramen, app.kubernetes.io/component: node}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: duramen
  labels:
    app.kubernetes.io/name: duramen
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: duramen-backups
  labels:
    app.kubernetes.io/name: duramen
  annotations: {helm.sh/resource-policy: keep}
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 100Gi}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: duramen
  labels:
    app.kubernetes.io/name: duramen
rules:
  # The preStop hook tells a scale-down from a restart.
  - {apiGroups: [apps], resources: [statefulsets/scale], resourceNames: [duramen], verbs: [get]}
  # A starting node finds its zone.
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: duramen
  labels:
    app.kubernetes.io/name: duramen
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: duramen}
subjects:
  - {kind: ServiceAccount, name: duramen}  # of this namespace
---
# Gives each pod a name that outlives its address. A pod is ready only when it has found a majority,
# so the names must be there before that, and while a terminating pod waits until it can be spared.
apiVersion: v1
kind: Service
metadata:
  name: duramen-nodes
  labels:
    app.kubernetes.io/name: duramen
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: duramen, app.kubernetes.io/component: node}
  ports:
    - {name: resp, port: 7379}
    - {name: http, port: 7380}
    - {name: peer, port: 7381}
    - {name: sentinel, port: 26379}
---
# For clients: any node that is ready.
apiVersion: v1
kind: Service
metadata:
  name: duramen
  labels:
    app.kubernetes.io/name: duramen
spec:
  selector: {app.kubernetes.io/name: duramen, app.kubernetes.io/component: node}
  ports:
    - name: resp
      port: 7379
      targetPort: 7379
    - {name: http, port: 7380}
    - {name: sentinel, port: 26379}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: duramen
  labels:
    app.kubernetes.io/name: duramen
spec:
  serviceName: duramen-nodes
  replicas: 3
  # One pod alone never gets ready, so none may wait for another. An update then terminates a pod even while another
  # is down, and only the preStop hook keeps it running.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: {app.kubernetes.io/name: duramen, app.kubernetes.io/component: node}
  template:
    metadata:
      labels:
        app.kubernetes.io/component: node
        app.kubernetes.io/name: duramen
    spec:
      enableServiceLinks: false  # their variables would begin with DURAMEN_, as settings do
      securityContext:
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: duramen
      automountServiceAccountToken: true
      terminationGracePeriodSeconds: 604800  # bounds the preStop hook
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: duramen, app.kubernetes.io/component: node}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels: {app.kubernetes.io/name: duramen, app.kubernetes.io/component: node}
      containers:
        - name: duramen
          image: duramen:local
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
                - ALL
            readOnlyRootFilesystem: true
          terminationMessagePolicy: FallbackToLogsOnError
          args:
            - serve
          env:
            - name: DURAMEN_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            # Kubernetes 1.35 and later copy this label from the machine. Without it the node asks the API.
            - name: DURAMEN_ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - {name: DURAMEN_KUBERNETES_SERVICE, value: duramen-nodes}
            - name: NODES
              value: duramen-nodes.$(NAMESPACE).svc.cluster.local
            - {name: DURAMEN_LISTEN, value: "0.0.0.0:7379"}
            - {name: DURAMEN_HTTP, value: "0.0.0.0:7380"}
            - {name: DURAMEN_SENTINEL_LISTEN, value: "0.0.0.0:26379"}
            - {name: DURAMEN_PEER, value: "0.0.0.0:7381"}
            - name: DURAMEN_ADVERTISE_PEER
              value: $(DURAMEN_NAME).$(NODES):7381
            # The same list in every pod, however many there are. A cluster is founded only if all of these have
            # empty volumes, so a pod that has lost its volume never founds a second one.
            - name: DURAMEN_JOIN
              value: duramen-0.$(NODES):7381,duramen-1.$(NODES):7381,duramen-2.$(NODES):7381
            - name: DURAMEN_JOIN_TIMEOUT
              value: 10min
            # Names by which HTTP clients come. The pod's address and its advertised name need no entry.
            - name: DURAMEN_ALLOWED_HOSTS
              value: "duramen,duramen.$(NAMESPACE),duramen.$(NAMESPACE).svc,\
                duramen.$(NAMESPACE).svc.cluster.local,$(DURAMEN_NAME).duramen-nodes"
            - name: DURAMEN_CLUSTER_SECRET_FILE
              value: /var/lib/duramen-secrets/secret
            - name: DURAMEN_PASSWORD_FILE
              value: /var/lib/duramen-secrets/password
            # For commands: kubectl exec duramen-0 -- duramen status
            - name: DURAMEN_PASSWORD
              valueFrom: {secretKeyRef: {name: duramen, key: password}}
          ports:
            - {name: resp, containerPort: 7379}
            - {name: http, containerPort: 7380}
            - {name: peer, containerPort: 7381}
            - {name: sentinel, containerPort: 26379}
          lifecycle:
            # Keeps the node running until the cluster can spare it. After a scale-down it removes the member.
            preStop:
              exec:
                command: [duramen, drain, --kubernetes, --node, "127.0.0.1:7380"]
          # These paths need no password, and answer while the node joins or replays its WAL.
          startupProbe:
            httpGet: {path: /health/live, port: http, scheme: HTTP}
            periodSeconds: 2
            failureThreshold: 1800
          # Says nothing of other nodes: a restart does not bring a majority back.
          livenessProbe:
            httpGet: {path: /health/live, port: http, scheme: HTTP}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
            terminationGracePeriodSeconds: 120  # a node that hangs is not waited for
          # With full disks the pods stay in the service, so that clients can read, and delete keys.
          readinessProbe:
            httpGet: {path: "/health/synced?for=reads", port: http, scheme: HTTP}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          resources:
            limits:
              memory: 2Gi
            requests:
              cpu: "1"
          volumeMounts:
            - {name: data, mountPath: /var/lib/duramen}
            - {name: secrets, mountPath: /var/lib/duramen-secrets, readOnly: true}
      volumes:
        - name: secrets
          secret: {secretName: duramen, defaultMode: 288}  # 0440: a node refuses a secret that all can read
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: duramen-backup
  labels:
    app.kubernetes.io/name: duramen
spec:
  schedule: "17 * * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      # Else one pod that stays pending would stop all later backups. Raise it if a backup takes longer.
      activeDeadlineSeconds: 10800
      template:
        metadata:
          labels:
            app.kubernetes.io/component: backup
            app.kubernetes.io/name: duramen
        spec:
          restartPolicy: Never
          enableServiceLinks: false  # their variables would begin with DURAMEN_, as settings do
          securityContext:
            fsGroup: 10001
            fsGroupChangePolicy: OnRootMismatch
            runAsGroup: 10001
            runAsNonRoot: true
            runAsUser: 10001
            seccompProfile:
              type: RuntimeDefault
          automountServiceAccountToken: false
          containers:
            - name: backup
              image: duramen:local
              imagePullPolicy: IfNotPresent
              securityContext:
                allowPrivilegeEscalation: false
                capabilities:
                  drop:
                    - ALL
                readOnlyRootFilesystem: true
              terminationMessagePolicy: FallbackToLogsOnError
              args: [backup, --node, "duramen:7380", --dir, "/var/backups/duramen", --keep, "24"]
              env:
                - name: DURAMEN_PASSWORD
                  valueFrom: {secretKeyRef: {name: duramen, key: password}}
              resources:
                requests:
                  cpu: 200m
                  memory: 256Mi
              volumeMounts:
                - {name: scratch, mountPath: /var/tmp}  # for a restore that is run in this pod
                - {name: backups, mountPath: /var/backups/duramen}
          volumes:
            - {name: scratch, emptyDir: {}}
            - name: backups
              persistentVolumeClaim: {claimName: duramen-backups}
