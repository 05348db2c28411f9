{{- if include "taranis.generatesKeys" . }}
{{- $name := include "taranis.secretName" . }}
{{- /* A roster has at most 16 members. Each has its key from the start, so the Secret never changes. */}}
{{- $count := 16 }}
{{- if gt (int .Values.members) $count }}
{{- fail (printf "members is %d; expected at most %d without encryption.secretName." (int .Values.members) $count) }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "taranis.labels" . | nindent 4 }}
  annotations:
    # Like the volumes, the keys outlast the release, so that its clients need no new ones.
    helm.sh/resource-policy: keep
# `helm template` draws new keys each time. They must not replace those of running pods.
immutable: true
data:
  {{- with (lookup "v1" "Secret" .Release.Namespace $name).data }}
  {{- toYaml . | nindent 2 }}
  {{- else }}
  client.key: {{ printf "taranis-private-key client %s clients\n" (randBytes 32) | b64enc }}
  {{- range $id := until $count }}
  node-{{ $id }}.key: {{ printf "taranis-private-key node-%d %s members\n" $id (randBytes 32) | b64enc }}
  {{- end }}
  {{- end }}
{{- end }}
