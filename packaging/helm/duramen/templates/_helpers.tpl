{{/* Short enough for "NAME-99.NAME-nodes:7381" to fit a member's address. */}}
{{- define "duramen.name" -}}
{{- $name := ternary .Release.Name (printf "%s-duramen" .Release.Name) (contains "duramen" .Release.Name) -}}
{{- if gt (len $name) 32 -}}
{{- printf "%s-%s" ($name | trunc 25 | trimSuffix "-") (sha256sum $name | trunc 6) -}}
{{- else -}}
{{- $name -}}
{{- end -}}
{{- end -}}

{{- define "duramen.label" -}}
app.kubernetes.io/name: {{ include "duramen.name" . }}
{{- end -}}

{{- define "duramen.nodeLabels" -}}
{ {{- include "duramen.label" . }}, app.kubernetes.io/component: node}
{{- end -}}

{{- define "duramen.secret" -}}
{{- .Values.auth.existingSecret | default (include "duramen.name" .) -}}
{{- end -}}

{{/* A new password restarts the pods. The hash is a slow one, because anybody who may list pods sees it. */}}
{{- define "duramen.passwordChecksum" -}}
{{- with .Values.auth.password -}}
{checksum/password: {{ derivePassword 1 "maximum" . (include "duramen.name" $) "duramen" | sha256sum }}}
{{- end -}}
{{- end -}}

{{/* The domain of the pods' names. An address has at most 79 characters; the short form works within the namespace. */}}
{{- define "duramen.domain" -}}
{{- $name := include "duramen.name" . -}}
{{- $longest := printf "%s-99.%s-nodes.%s.svc.%s:7381" $name $name .Release.Namespace .Values.clusterDomain -}}
{{ $name }}-nodes{{ if le (len $longest) 79 }}.$(NAMESPACE).svc.{{ .Values.clusterDomain }}{{ end }}
{{- end -}}

{{/* Empty if the settings close the Sentinel port, or give its number to another port. */}}
{{- define "duramen.sentinelPort" -}}
{{- if hasKey .Values.settings "sentinel-listen" -}}
{{- get .Values.settings "sentinel-listen" | toString | regexFind ":[0-9]+$" | trimPrefix ":" -}}
{{- else if not (pick .Values.settings "listen" "http" "tls-listen" "tls-http" | toJson | contains ":26379") -}}
26379
{{- end -}}
{{- end -}}

{{/* What the pods of nodes and backups share. */}}
{{- define "duramen.pod" -}}
enableServiceLinks: false  # their variables would begin with DURAMEN_, as settings do
automountServiceAccountToken: false
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- with .Values.image.pullSecrets }}
imagePullSecrets: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{- define "duramen.container" -}}
image: {{ .Values.image.repository }}:{{ .Values.image.tag }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
terminationMessagePolicy: FallbackToLogsOnError
{{- end -}}

{{/* The variables with which `duramen` commands log in. */}}
{{- define "duramen.clientEnv" -}}
- name: DURAMEN_PASSWORD
  valueFrom: {secretKeyRef: {name: {{ include "duramen.secret" . }}, key: password}}
{{- if .Values.tls.existingSecret }}
- {name: DURAMEN_USE_TLS, value: "yes"}
{{- with .Values.tls.caKey }}
- {name: DURAMEN_CA_FILE, value: /var/lib/duramen-tls/{{ . }}}
{{- end }}
{{- end }}
{{- end -}}

{{- define "duramen.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .className }}
storageClassName: {{ . }}
{{- end }}
resources:
  requests: {storage: {{ .size }}}
{{- end -}}
