# A continuous backup to S3 for the cluster of kubernetes.yaml, in place of its CronJob. Set your bucket below, then:
#
#   kubectl create secret generic duramen-s3 --from-literal=AWS_ACCESS_KEY_ID=... \
#     --from-literal=AWS_SECRET_ACCESS_KEY=... --from-literal=AWS_REGION=...
#   kubectl apply -f kubernetes-backup.yaml
#
# scripts/manifests generates this file from packaging/helm/duramen.
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: duramen-backup
  labels:
    app.kubernetes.io/name: duramen
spec:
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: {app.kubernetes.io/name: duramen, app.kubernetes.io/component: continuous-backup}
  template:
    metadata:
      labels:
        app.kubernetes.io/component: continuous-backup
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
          args: [backup, --continuous, --node, "duramen:7380", --dir, "s3://my-bucket/duramen", --keep, "8"]
          env:
            - name: DURAMEN_PASSWORD
              valueFrom: {secretKeyRef: {name: duramen, key: password}}
          envFrom:
            - secretRef: {name: duramen-s3}
          resources:
            requests:
              cpu: 200m
              memory: 256Mi
          volumeMounts:
            - {name: scratch, mountPath: /var/tmp}  # for a restore that is run in this pod
      volumes:
        - {name: scratch, emptyDir: {}}
