{{- if .Values.monitoring.enabled }}
{{- $name := include "duramen.name" . }}
{{- $metadata := include "duramen.metadata" (dict "root" . "labels" .Values.monitoring.labels) }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}
  {{- $metadata | nindent 2 }}
spec:
  selector:
    matchLabels: {{ include "duramen.nodeLabels" . }}
  podMetricsEndpoints:
    - port: http
      {{- with .Values.monitoring.existingSecret }}
      basicAuth:
        username: {name: {{ . }}, key: username}
        password: {name: {{ . }}, key: password}
      {{- else }}
      authorization:
        credentials: {name: {{ include "duramen.secret" . }}, key: password}
      {{- end }}
      {{- if .Values.tls.existingSecret }}
      scheme: https
      tlsConfig:
        serverName: {{ .Values.tls.serverName | default $name }}
        {{- if .Values.tls.caKey }}
        ca:
          secret: {name: {{ .Values.tls.existingSecret }}, key: {{ .Values.tls.caKey }}}
        {{- end }}
      {{- end }}
      relabelings:
        # The alerts take one job for one cluster, and expect its name to begin with "duramen".
        - {targetLabel: job, replacement: duramen/{{ .Release.Namespace }}/{{ $name }}}
        - {targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  {{- $metadata | nindent 2 }}
spec: {{- .Files.Get "files/alerts.yaml" | fromYaml | toYaml | nindent 2 }}
{{- end }}
