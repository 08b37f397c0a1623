{{- $name := include "duramen.name" . }}
{{- $labels := include "duramen.nodeLabels" . }}
{{- $sentinel := include "duramen.sentinelPort" . }}
{{- $tls := .Values.tls.existingSecret }}
{{- $scheme := ternary "HTTPS" "HTTP" (not (empty $tls)) }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: { {{- include "duramen.label" . }}}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ $labels }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: { {{- include "duramen.label" . }}}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.replicaCount }}
  # One pod alone never gets ready, so none may wait for another. Updates still go one pod at a time.
  podManagementPolicy: Parallel
  minReadySeconds: {{ int .Values.minReadySeconds }}  # for a pod to catch up, before an update stops the next
  selector:
    matchLabels: {{ $labels }}
  template:
    metadata:
      labels: {{ $labels }}
      {{- with include "duramen.passwordChecksum" . }}
      annotations: {{ . }}
      {{- end }}
    spec:
      {{- include "duramen.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: 120  # to hand over what it leads, and to write a checkpoint
      affinity:
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{ $labels }}
          {{- end }}
          preferredDuringSchedulingIgnoredDuringExecution:
            {{- range append (ternary (list) (list "kubernetes.io/hostname") (eq .Values.antiAffinity "required")) "topology.kubernetes.io/zone" }}
            - weight: 100
              podAffinityTerm:
                topologyKey: {{ . }}
                labelSelector:
                  matchLabels: {{ $labels }}
            {{- end }}
      containers:
        - name: duramen
          {{- include "duramen.container" . | nindent 10 }}
          args:
            - serve
            {{- range $flag, $value := omit .Values.settings "allowed-hosts" }}
            {{- /* YAML reads off, no and yes as Booleans, and toString would print a large number with an exponent */}}
            {{- $text := ternary (join "," $value) (toJson $value) (has (kindOf $value) (list "string" "slice")) }}
            {{- $no := ternary "no" "off" (has $flag (list "redis-cluster" "seccomp")) }}
            - {{ printf "--%s=%s" $flag (get (dict "true" "yes" "false" $no) $text | default $text) | quote }}
            {{- end }}
          env:
            - name: DURAMEN_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: NODES
              value: {{ include "duramen.domain" . }}
            - {name: DURAMEN_{{ if $tls }}TLS_{{ end }}LISTEN, value: "{{ .Values.listenHost }}:7379"}
            - {name: DURAMEN_{{ if $tls }}TLS_{{ end }}HTTP, value: "{{ .Values.listenHost }}:7380"}
            {{- with $sentinel }}
            - {name: DURAMEN_SENTINEL_LISTEN, value: "{{ $.Values.listenHost }}:{{ . }}"}
            {{- end }}
            - {name: DURAMEN_PEER, value: "{{ .Values.listenHost }}:7381"}
            - name: DURAMEN_ADVERTISE_PEER
              value: $(DURAMEN_NAME).$(NODES):7381
            {{- if gt (int .Values.replicaCount) 1 }}
            # The same list in every pod, however many there are. A cluster is founded only if all of these have
            # empty volumes, so a pod that has lost its volume never founds a second one.
            - name: DURAMEN_JOIN
              value: {{ range $i := until (int (min .Values.replicaCount 3)) }}{{ if $i }},{{ end }}{{ $name }}-{{ $i }}.$(NODES):7381{{ end }}
            - name: DURAMEN_JOIN_TIMEOUT
              value: 10min
            {{- end }}
            # Names by which HTTP clients come. The pod's address and its advertised name need no entry.
            - name: DURAMEN_ALLOWED_HOSTS
              value: "{{ $name }},{{ $name }}.$(NAMESPACE),{{ $name }}.$(NAMESPACE).svc,\
                {{ $name }}.$(NAMESPACE).svc.{{ .Values.clusterDomain }},$(DURAMEN_NAME).{{ $name }}-nodes
                {{- with get .Values.settings "allowed-hosts" }},{{ join "," . }}{{ end }}"
            - name: DURAMEN_CLUSTER_SECRET_FILE
              value: /var/lib/duramen-secrets/secret
            - name: DURAMEN_PASSWORD_FILE
              value: /var/lib/duramen-secrets/password
            {{- if $tls }}
            - {name: DURAMEN_LISTEN, value: "off"}
            - {name: DURAMEN_HTTP, value: "off"}
            - {name: DURAMEN_TLS_CERT, value: /var/lib/duramen-tls/tls.crt}
            - {name: DURAMEN_TLS_KEY, value: /var/lib/duramen-tls/tls.key}
            - {name: DURAMEN_NODE, value: "$(DURAMEN_NAME).$(NODES):7380"}
            {{- end }}
            # For commands: kubectl exec {{ $name }}-0 -- duramen status
            {{- include "duramen.clientEnv" . | nindent 12 }}
          ports:
            - {name: resp, containerPort: 7379}
            - {name: http, containerPort: 7380}
            - {name: peer, containerPort: 7381}
            {{- with $sentinel }}
            - {name: sentinel, containerPort: {{ . }}}
            {{- end }}
          # These paths need no password. HTTP is served when the node has joined and replayed its WAL.
          startupProbe:
            httpGet: {path: /health/live, port: http, scheme: {{ $scheme }}}
            periodSeconds: 2
            failureThreshold: 1800
          # Says nothing of other nodes: a restart does not bring a majority back.
          livenessProbe:
            httpGet: {path: /health/live, port: http, scheme: {{ $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # With full disks the pods stay in the service, so that clients can read, and delete keys.
          readinessProbe:
            httpGet: {path: "/health/ready?for=reads", port: http, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/duramen}
            - {name: secrets, mountPath: /var/lib/duramen-secrets, readOnly: true}
            {{- if $tls }}
            - {name: tls, mountPath: /var/lib/duramen-tls, readOnly: true}
            {{- end }}
      volumes:
        - name: secrets
          secret: {secretName: {{ include "duramen.secret" . }}, defaultMode: 288}  # 0440: a node refuses a secret that all can read
        {{- if $tls }}
        - name: tls
          secret: {secretName: {{ $tls }}, defaultMode: 288}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        {{- include "duramen.claim" .Values.storage | nindent 8 }}
