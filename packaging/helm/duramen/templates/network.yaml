{{- $policy := .Values.networkPolicy | default dict }}
{{- if dig "enabled" (not (empty $policy)) $policy }}
{{- $nodes := include "duramen.nodeLabels" . }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "duramen.name" . }}
  {{- include "duramen.metadata" (dict "root" . "labels" $policy.labels "annotations" $policy.annotations) | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{ $nodes }}
  policyTypes: [Ingress{{ if $policy.egress }}, Egress{{ end }}]
  ingress:
    # The nodes and the backups.
    - from:
        - podSelector:
            matchLabels: { {{- include "duramen.label" . }}}
    {{- if $policy.ingress }}
    {{- toYaml $policy.ingress | nindent 4 }}
    {{- else }}
    # Without rules of your own, only the peer port is closed to others.
    - ports: [{port: 7379}, {port: 7380}{{ with include "duramen.sentinelPort" . }}, {port: {{ . }}}{{ end }}]
    {{- end }}
  {{- with $policy.egress }}
  egress:
    - to:
        - podSelector:
            matchLabels: {{ $nodes }}
    # DNS, and the Kubernetes API at its usual ports.
    - ports: [{port: 53, protocol: UDP}, {port: 53}, {port: 443}, {port: 6443}]
    {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}
