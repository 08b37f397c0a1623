{{- $name := include "duramen.name" . }}
{{- $service := .Values.service | default dict }}
# Gives each pod a name that outlives its address. A pod is ready only when it has found a majority,
# so the names must be there before that, and while a terminating pod waits until it can be spared.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  {{- include "duramen.metadata" (dict "root" .) | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ include "duramen.nodeLabels" . }}
  ports:
    - {name: resp, port: 7379}
    - {name: http, port: 7380}
    - {name: peer, port: 7381}
    {{- with include "duramen.sentinelPort" . }}
    - {name: sentinel, port: {{ . }}}
    {{- end }}
---
# For clients: any node that is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  {{- include "duramen.metadata" (dict "root" . "annotations" $service.annotations) | nindent 2 }}
spec:
  {{- if ne ($service.type | default "ClusterIP") "ClusterIP" }}
  type: {{ $service.type }}
  {{- end }}
  {{- range $field := list "clusterIP" "loadBalancerClass" "loadBalancerSourceRanges" }}
  {{- with get $service $field }}
  {{ $field }}: {{ toJson . }}
  {{- end }}
  {{- end }}
  {{- if gt (int .Values.replicaCount) 1 }}
  selector: {{ include "duramen.nodeLabels" . }}
  {{- else }}
  # A single node has no list to join, so a pod that `kubectl scale` adds would be a cluster of its own.
  selector: {statefulset.kubernetes.io/pod-name: {{ $name }}-0}
  {{- end }}
  ports:
    - name: resp
      port: {{ include "duramen.respPort" . }}
      targetPort: 7379
      {{- if and $service.nodePort (has $service.type (list "NodePort" "LoadBalancer")) }}
      nodePort: {{ int $service.nodePort }}
      {{- end }}
      {{- with $service.appProtocol }}
      appProtocol: {{ . }}
      {{- end }}
    - {name: http, port: 7380}
    {{- with include "duramen.sentinelPort" . }}
    - {name: sentinel, port: {{ . }}}
    {{- end }}
