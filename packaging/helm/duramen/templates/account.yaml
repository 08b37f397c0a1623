{{- $name := include "duramen.name" . }}
{{- $account := .Values.serviceAccount | default dict }}
{{- $metadata := include "duramen.metadata" (dict "root" .) }}
{{- if dig "create" true $account }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "duramen.serviceAccount" . }}
  {{- include "duramen.metadata" (dict "root" . "annotations" $account.annotations) | nindent 2 }}
{{- end }}
{{- if dig "create" true (.Values.rbac | default dict) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  {{- $metadata | nindent 2 }}
rules:
  # The preStop hook tells a scale-down from a restart.
  - {apiGroups: [apps], resources: [statefulsets/scale], resourceNames: [{{ $name }}], verbs: [get]}
  # A starting node finds its zone.
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  {{- $metadata | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ include "duramen.serviceAccount" . }}}  # of this namespace
{{- end }}
