apiVersion: v1
kind: Service
metadata:
  name: {{ include "taranis.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "taranis.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # A member gets ready only after it has found the others by their names.
  publishNotReadyAddresses: true
  selector:
    {{- include "taranis.selector" . | nindent 4 }}
  ports:
    - { name: ingress, port: 9002, protocol: UDP }
    - { name: metrics, port: 9404, protocol: TCP }
