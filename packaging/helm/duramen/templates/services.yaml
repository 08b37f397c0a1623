{{- $name := include "duramen.name" . }}
# Gives each pod a name that outlives its address. A pod is ready only when it has found a majority,
# so the names must be there before that.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  labels: { {{- include "duramen.label" . }}}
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
  labels: { {{- include "duramen.label" . }}}
spec:
  {{- if gt (int .Values.replicaCount) 1 }}
  selector: {{ include "duramen.nodeLabels" . }}
  {{- else }}
  # A single node has no list to join, so a pod that `kubectl scale` adds would be a cluster of its own.
  selector: {statefulset.kubernetes.io/pod-name: {{ $name }}-0}
  {{- end }}
  ports:
    - {name: resp, port: 7379}
    - {name: http, port: 7380}
    {{- with include "duramen.sentinelPort" . }}
    - {name: sentinel, port: {{ . }}}
    {{- end }}
