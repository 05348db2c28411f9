{{- /* With fewer than three members, a budget would only keep machines from being drained. */}}
{{- if ge (int .Values.members) 3 }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "taranis.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "taranis.labels" . | nindent 4 }}
spec:
  # A majority stays.
  minAvailable: {{ add (div (int .Values.members) 2) 1 }}
  selector:
    matchLabels:
      {{- include "taranis.selector" . | nindent 6 }}
{{- end }}
