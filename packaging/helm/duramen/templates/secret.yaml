{{- if not .Values.auth.existingSecret }}
{{- $name := include "duramen.name" . }}
{{- $old := (lookup "v1" "Secret" .Release.Namespace $name).data | default dict }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  {{- include "duramen.metadata" (dict "root" .) | nindent 2 }}
  annotations: {helm.sh/resource-policy: keep}  # as the volumes are kept
data:
  secret: {{ $old.secret | default (randAlphaNum 64 | b64enc) }}
  {{- if .Values.auth.password }}
  password: {{ .Values.auth.password | b64enc }}
  {{- else }}
  password: {{ $old.password | default (randAlphaNum 32 | b64enc) }}
  {{- end }}
{{- end }}
