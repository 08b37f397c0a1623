{{/*
`helm upgrade --reuse-values` gives these templates the defaults of the installed chart, so a value that 0.9.0 did not have may be absent.
*/}}

{{/* Short enough for "NAME-99.NAME-nodes:7381" to fit a member's address. */}}
{{- define "duramen.name" -}}
{{- $base := .Values.nameOverride | default "duramen" -}}
{{- $name := .Values.fullnameOverride | default (ternary .Release.Name (printf "%s-%s" .Release.Name $base) (contains $base .Release.Name)) -}}
{{- if gt (len $name) 32 -}}
{{- printf "%s-%s" ($name | trunc 25 | trimSuffix "-") (sha256sum $name | trunc 6) -}}
{{- else -}}
{{- $name -}}
{{- end -}}
{{- end -}}

{{- define "duramen.label" -}}
app.kubernetes.io/name: {{ include "duramen.name" . }}
{{- end -}}

{{/* Prints a value as a string. toString would give a large number from a file an exponent. */}}
{{- define "duramen.text" -}}
{{- if kindIs "string" . }}{{ . }}{{ else }}{{ toJson . }}{{ end -}}
{{- end -}}

{{/* Takes a list of maps, and prints one map of strings. The first that has a key wins. */}}
{{- define "duramen.strings" -}}
{{- $all := dict -}}
{{- range reverse . }}{{ range $key, $value := . | default dict }}{{ if not (kindIs "invalid" $value) -}}
{{- $_ := set $all $key (include "duramen.text" $value) -}}
{{- end }}{{ end }}{{ end -}}
{{- toYaml $all -}}
{{- end -}}

{{/* Takes the root, and optionally further labels and annotations. Prints both fields of an object's metadata. */}}
{{- define "duramen.metadata" -}}
{{- $own := include "duramen.label" .root | fromYaml -}}
labels: {{- include "duramen.strings" (list $own .labels .root.Values.commonLabels) | nindent 2 }}
{{- with .annotations }}
annotations: {{- include "duramen.strings" (list .) | nindent 2 }}
{{- end }}
{{- end -}}

{{/* Takes the root and a component. A new password restarts the pods that keep running. Its hash is a slow one, because anybody who may
list pods sees it. */}}
{{- define "duramen.podMetadata" -}}
{{- $values := .root.Values -}}
{{- $annotations := deepCopy ($values.podAnnotations | default dict) -}}
{{- if and $values.auth.password (has .component (list "node" "continuous-backup")) -}}
{{- $_ := set $annotations "checksum/password" (derivePassword 1 "maximum" $values.auth.password (include "duramen.name" .root) "duramen" | sha256sum) -}}
{{- end -}}
{{- $labels := merge (dict "app.kubernetes.io/component" .component) ($values.podLabels | default dict) -}}
{{- include "duramen.metadata" (dict "root" .root "labels" $labels "annotations" $annotations) -}}
{{- end -}}

{{- define "duramen.nodeLabels" -}}
{ {{- include "duramen.label" . }}, app.kubernetes.io/component: node}
{{- end -}}

{{- define "duramen.secret" -}}
{{- .Values.auth.existingSecret | default (include "duramen.name" .) -}}
{{- end -}}

{{- define "duramen.serviceAccount" -}}
{{- $account := .Values.serviceAccount | default dict -}}
{{- $account.name | default (ternary (include "duramen.name" .) "default" (dig "create" true $account)) -}}
{{- end -}}

{{- define "duramen.respPort" -}}
{{- int (dig "port" 7379 (.Values.service | default dict)) -}}
{{- end -}}

{{/* The domain by which pods find each other. A peer address has at most 79 characters; the short form works within the namespace. */}}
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

{{/* Takes the root, the name of a value and its default. Prints the value without its nulls, by which a user removes a field. */}}
{{- define "duramen.context" -}}
{{- $fields := dict -}}
{{- range $key, $value := ternary (get .root.Values .name) (fromYaml .default) (hasKey .root.Values .name) | default dict -}}
{{- if not (kindIs "invalid" $value) }}{{ $_ := set $fields $key $value }}{{ end -}}
{{- end -}}
{{- toYaml $fields -}}
{{- end -}}

{{/* A pod gets the pull secrets of its service account, and the pods of 0.9.0 had the account `default`. */}}
{{- define "duramen.pullSecrets" -}}
{{- $secrets := list -}}
{{- range concat (dig "imagePullSecrets" list (.Values.global | default dict) | default list) (.Values.imagePullSecrets | default list) (.Values.image.pullSecrets | default list) -}}
{{- $secrets = append $secrets (ternary (dict "name" .) . (kindIs "string" .)) -}}
{{- end -}}
{{- if and (not $secrets) (eq (include "duramen.serviceAccount" .) (include "duramen.name" .)) -}}
{{- $secrets = (lookup "v1" "ServiceAccount" .Release.Namespace "default").imagePullSecrets -}}
{{- end -}}
{{- with $secrets }}{{ toYaml . }}{{ end -}}
{{- end -}}

{{/* What the pods of nodes and backups share. */}}
{{- define "duramen.pod" -}}
{{- $default := "{runAsNonRoot: true, runAsUser: 10001, runAsGroup: 10001, fsGroup: 10001, fsGroupChangePolicy: OnRootMismatch, seccompProfile: {type: RuntimeDefault}}" -}}
enableServiceLinks: false  # their variables would begin with DURAMEN_, as settings do
securityContext: {{- include "duramen.context" (dict "root" . "name" "podSecurityContext" "default" $default) | nindent 2 }}
{{- with include "duramen.pullSecrets" . }}
imagePullSecrets: {{- . | nindent 2 }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ . | quote }}
{{- end }}
{{- with .Values.runtimeClassName }}
runtimeClassName: {{ . | quote }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{- define "duramen.container" -}}
{{- $image := .Values.image -}}
{{- $registry := dig "imageRegistry" "" (.Values.global | default dict) | default $image.registry -}}
{{- $hasRegistry := regexMatch "^([^/]*[.:][^/]*|localhost)/" $image.repository -}}
{{- $default := "{allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}" -}}
image: {{ if and $registry (not $hasRegistry) }}{{ $registry }}/{{ end }}{{ $image.repository }}:{{ include "duramen.text" ($image.tag | default .Chart.AppVersion) }}
imagePullPolicy: {{ $image.pullPolicy }}
securityContext: {{- include "duramen.context" (dict "root" . "name" "securityContext" "default" $default) | nindent 2 }}
terminationMessagePolicy: FallbackToLogsOnError
{{- end -}}

{{/* The variables with which `duramen` commands log in, and the user's own. */}}
{{- define "duramen.clientEnv" -}}
{{- if not (get (.Values.env | default dict) "DURAMEN_PASSWORD") -}}
- name: DURAMEN_PASSWORD
  valueFrom: {secretKeyRef: {name: {{ include "duramen.secret" . }}, key: password}}
{{- end }}
{{- if .Values.tls.existingSecret }}
- {name: DURAMEN_USE_TLS, value: "yes"}
{{- with .Values.tls.caKey }}
- {name: DURAMEN_CA_FILE, value: /var/lib/duramen-tls/{{ . }}}
{{- end }}
{{- with .Values.tls.serverName }}
- {name: DURAMEN_SNI, value: {{ . | quote }}}
{{- end }}
{{- end }}
{{- range $name, $value := .Values.env }}
{{- if kindIs "map" $value }}
- {{ merge (dict "name" $name) $value | toJson }}
{{- else if not (kindIs "invalid" $value) }}
- {name: {{ $name | quote }}, value: {{ include "duramen.text" $value | quote }}}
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

{{/* The pods of 0.9.0 have no preStop hook, so nothing else keeps an update from stopping one while another is down,
or moves the replicas of surplus ones. */}}
{{- define "duramen.refuseUnsafeUpgrade" -}}
{{- $old := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "duramen.name" .) -}}
{{- if and $old (not .Values.upgradeWhileDegraded) (not (contains "preStop" (toJson $old.spec.template))) -}}
{{- $ready := int $old.status.readyReplicas -}}
{{- if gt $ready (int .Values.replicaCount) -}}
{{- fail (printf "%d pods are ready, and the surplus ones would stop with their replicas; upgrade first, and lower replicaCount when all pods are replaced" $ready) -}}
{{- end -}}
{{- if and (lt $ready (int $old.spec.replicas)) (gt (mul 2 $ready) (int $old.spec.replicas)) -}}
{{- fail (printf "only %d of %d pods are ready, and this upgrade would stop another; bring the pod back first, or set upgradeWhileDegraded=true" $ready (int $old.spec.replicas)) -}}
{{- end -}}
{{- end -}}
{{- end -}}
