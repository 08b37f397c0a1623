{{- if .Values.monitoring.enabled }}
{{- $name := include "duramen.name" . }}
{{- $labels := merge (dict "app.kubernetes.io/name" $name) .Values.monitoring.labels }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}
  labels: {{- toYaml $labels | nindent 4 }}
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
        serverName: {{ $name }}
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
  labels: {{- toYaml $labels | nindent 4 }}
spec: {{- .Files.Get "files/alerts.yaml" | fromYaml | toYaml | nindent 2 }}
{{- end }}
