{{- define "duramen.backupPlace" -}}
{{ include "duramen.pod" . }}
automountServiceAccountToken: false
{{- with (.Values.affinity | default dict).nodeAffinity }}
affinity:
  nodeAffinity: {{- toYaml . | nindent 4 }}
{{- end }}
{{- end }}

{{- define "duramen.backupPod" -}}
{{- $name := include "duramen.name" . -}}
{{- $backup := .Values.backup -}}
{{- $hasCa := and .Values.tls.existingSecret .Values.tls.caKey -}}
{{- $account := .Values.serviceAccount | default dict -}}
{{ include "duramen.backupPlace" . }}
{{- /* Without either, backups keep the account `default`, to which users of 0.9.0 have given their role for S3. */}}
{{- if or $account.name $account.annotations }}
serviceAccountName: {{ include "duramen.serviceAccount" . }}
{{- end }}
containers:
  - name: backup
    {{- include "duramen.container" . | nindent 4 }}
    args: [backup, {{ if eq $backup.mode "continuous" }}--continuous, {{ end }}--node, "{{ $name }}:7380", --dir, {{ $backup.s3.url | default "/var/backups/duramen" | quote }}, --keep, "{{ $backup.keep }}"]
    env:
      {{- include "duramen.clientEnv" . | nindent 6 }}
    {{- with $backup.s3.existingSecret }}
    envFrom:
      - secretRef: {name: {{ . }}}
    {{- end }}
    resources: {{- toYaml $backup.resources | nindent 6 }}
    volumeMounts:
      - {name: scratch, mountPath: /var/tmp}  # for a restore that is run in this pod
      {{- if not $backup.s3.url }}
      - {name: backups, mountPath: /var/backups/duramen}
      {{- end }}
      {{- if $hasCa }}
      - {name: tls, mountPath: /var/lib/duramen-tls, readOnly: true}
      {{- end }}
      {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 6 }}{{ end }}
volumes:
  {{- with .Values.extraVolumes }}{{ toYaml . | nindent 2 }}{{ end }}
  - {name: scratch, emptyDir: {}}
  {{- if not $backup.s3.url }}
  - name: backups
    persistentVolumeClaim: {claimName: {{ $name }}-backups}
  {{- end }}
  {{- if $hasCa }}
  - name: tls
    secret: {secretName: {{ .Values.tls.existingSecret }}, items: [{key: {{ .Values.tls.caKey }}, path: {{ .Values.tls.caKey }}}]}
  {{- end }}
{{- end }}

{{- define "duramen.bindPod" -}}
restartPolicy: Never
{{ include "duramen.backupPlace" . }}
containers:
  - name: bind
    {{- include "duramen.container" . | nindent 4 }}
    args: [version]
    resources: {{- toYaml .Values.backup.resources | nindent 6 }}
    volumeMounts:
      - {name: backups, mountPath: /var/backups/duramen}
volumes:
  - name: backups
    persistentVolumeClaim: {claimName: {{ include "duramen.name" . }}-backups}
{{- end }}

{{- $name := include "duramen.name" . }}
{{- $label := include "duramen.label" . }}
{{- $metadata := include "duramen.metadata" (dict "root" .) }}
{{- if and (ne .Values.backup.mode "none") (not .Values.backup.s3.url) }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $name }}-backups
  {{- $metadata | nindent 2 }}
  annotations: {helm.sh/resource-policy: keep}
spec:
  {{- include "duramen.claim" .Values.backup.storage | nindent 2 }}
{{- if and (eq .Values.backup.mode "scheduled") .Values.backup.storage.bindAtInstall }}
{{- $pod := include "duramen.bindPod" . }}
{{- $podMetadata := include "duramen.podMetadata" (dict "root" . "component" "bind") }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-bind-{{ print $podMetadata $pod | sha256sum | trunc 8 }}  # the pod of a Job cannot be changed, so an upgrade makes a new Job
  {{- $metadata | nindent 2 }}
spec:
  template:
    metadata:
      {{- $podMetadata | nindent 6 }}
    spec:
      {{- $pod | nindent 6 }}
{{- end }}
{{- end }}
{{- if eq .Values.backup.mode "scheduled" }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-backup
  {{- $metadata | nindent 2 }}
spec:
  schedule: {{ .Values.backup.schedule | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      # Else one pod that stays pending would stop all later backups. Raise it if a backup takes longer.
      activeDeadlineSeconds: {{ int .Values.backup.timeoutSeconds }}
      template:
        metadata:
          {{- include "duramen.podMetadata" (dict "root" . "component" "backup") | nindent 10 }}
        spec:
          restartPolicy: Never
          {{- include "duramen.backupPod" . | nindent 10 }}
{{- else if eq .Values.backup.mode "continuous" }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-backup
  {{- $metadata | nindent 2 }}
spec:
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: { {{- $label }}, app.kubernetes.io/component: continuous-backup}
  template:
    metadata:
      {{- include "duramen.podMetadata" (dict "root" . "component" "continuous-backup") | nindent 6 }}
    spec:
      {{- include "duramen.backupPod" . | nindent 6 }}
{{- end }}
