{{- $name := include "duramen.name" . }}
{{- $labels := include "duramen.nodeLabels" . }}
{{- $sentinel := include "duramen.sentinelPort" . }}
{{- $tls := .Values.tls.existingSecret }}
{{- $scheme := ternary "HTTPS" "HTTP" (not (empty $tls)) }}
{{- $budget := .Values.podDisruptionBudget | default dict }}
{{- $pods := printf "%s-nodes.$(NAMESPACE).svc.%s" $name .Values.clusterDomain }}
{{- include "duramen.refuseUnsafeUpgrade" . }}
{{- if dig "enabled" true $budget }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  {{- include "duramen.metadata" (dict "root" .) | nindent 2 }}
spec:
  {{- if kindIs "invalid" $budget.minAvailable }}
  maxUnavailable: {{ dig "maxUnavailable" 1 $budget }}
  {{- else }}
  minAvailable: {{ $budget.minAvailable }}
  {{- end }}
  {{- with $budget.unhealthyPodEvictionPolicy }}
  unhealthyPodEvictionPolicy: {{ . }}
  {{- end }}
  selector:
    matchLabels: {{ $labels }}
{{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  {{- include "duramen.metadata" (dict "root" . "annotations" .Values.workloadAnnotations) | nindent 2 }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.replicaCount }}
  # One pod alone never gets ready, so none may wait for another. An update then terminates a pod even while another
  # is down, and only the preStop hook keeps it running.
  podManagementPolicy: Parallel
  minReadySeconds: {{ int .Values.minReadySeconds }}
  selector:
    matchLabels: {{ $labels }}
  template:
    metadata:
      {{- include "duramen.podMetadata" (dict "root" . "component" "node") | nindent 6 }}
    spec:
      {{- include "duramen.pod" . | nindent 6 }}
      serviceAccountName: {{ include "duramen.serviceAccount" . }}
      automountServiceAccountToken: {{ dig "automount" true (.Values.serviceAccount | default dict) }}
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds | default 604800 | int }}  # bounds the preStop hook
      {{- $affinity := .Values.affinity | default dict }}
      affinity:
        {{- with $affinity }}{{ toYaml . | nindent 8 }}{{ end }}
        {{- if not (hasKey $affinity "podAntiAffinity") }}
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
        {{- end }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.extraInitContainers }}
      initContainers: {{- toYaml . | nindent 8 }}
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
            # Kubernetes 1.35 and later copy this label from the machine. Without it the node asks the API.
            - name: DURAMEN_ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - {name: DURAMEN_KUBERNETES_SERVICE, value: {{ $name }}-nodes}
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
            {{- if and (ne $pods (include "duramen.domain" .)) (not (hasKey .Values.settings "advertise-peer")) }}
            - name: DURAMEN_ADVERTISE_RESP
              value: $(DURAMEN_NAME).{{ $pods }}:7379
            {{- end }}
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
              value: "{{ $name }},{{ $name }}.$(NAMESPACE),{{ $name }}.$(NAMESPACE).svc,{{ with .Values.tls.serverName }}{{ . }},{{ end }}\
                {{- if ne $pods (include "duramen.domain" .) }}
                $(DURAMEN_NAME).{{ $pods }},\
                {{- end }}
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
          lifecycle:
            # Keeps the node running until the cluster can spare it. After a scale-down it removes the member.
            preStop:
              exec:
                command: [duramen, drain, --kubernetes, --node, "127.0.0.1:7380"{{ if $tls }}, --sni, {{ .Values.tls.serverName | default $name }}{{ end }}]
          # These paths need no password, and answer while the node joins or replays its WAL.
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
            terminationGracePeriodSeconds: 120  # a node that hangs is not waited for
          # With full disks the pods stay in the service, so that clients can read, and delete keys.
          readinessProbe:
            httpGet: {path: "/health/synced?for=reads", port: http, scheme: {{ $scheme }}}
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
            {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
        {{- with .Values.extraContainers }}{{ toYaml . | nindent 8 }}{{ end }}
      volumes:
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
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
