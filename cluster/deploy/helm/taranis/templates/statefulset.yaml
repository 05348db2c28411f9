{{- $generatesKeys := include "taranis.generatesKeys" . }}
{{- include "taranis.checkMembers" . }}
{{- include "taranis.checkEncryption" . }}
{{- $image := printf "%s:%s" .Values.image.repository (include "taranis.text" (.Values.image.tag | default .Chart.AppVersion)) }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "taranis.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "taranis.labels" . | nindent 4 }}
spec:
  serviceName: {{ include "taranis.name" . }}
  replicas: {{ .Values.members }}
  # A new cluster needs all of its members, so none can wait for another to get ready.
  podManagementPolicy: Parallel
  # A rolling update of parallel pods deletes a healthy pod while another is down, and ignores the
  # disruption budget. cluster/deploy/helm/restart replaces the pods instead.
  updateStrategy:
    type: OnDelete
  selector:
    matchLabels:
      {{- include "taranis.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "taranis.labels" . | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      # On SIGTERM, a leader transfers the leadership before it exits, so there is no preStop hook.
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      # A service's variables could begin with TARANIS_, as those of the settings do.
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      affinity:
        {{- with .Values.affinity }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    {{- include "taranis.selector" . | nindent 20 }}
        {{- end }}
      {{- if $generatesKeys }}
      initContainers:
        # Helm cannot compute public keys. Only this container sees the other members' private ones.
        - name: trust
          image: {{ .Values.initImage | default $image | quote }}
          command: [sh, -ec]
          args: ['umask 027; for key in /keys/*.key; do taranis keys show "$key"; done > /trust/trusted']
          {{- include "taranis.limits" . | nindent 10 }}
          volumeMounts:
            - { name: keys, mountPath: /keys, readOnly: true }
            - { name: trusted, mountPath: /trust }
      {{- end }}
      containers:
        - name: taranis
          image: {{ $image | quote }}
          args: {{ toJson .Values.args }}
          {{- include "taranis.container" . | nindent 10 }}
          ports:
            - { name: ingress, containerPort: 9002, protocol: UDP }
            - { name: consensus, containerPort: 9003, protocol: UDP }
            - { name: log, containerPort: 9004, protocol: UDP }
            - { name: archive, containerPort: 9005, protocol: UDP }
            - { name: metrics, containerPort: 9404, protocol: TCP }
          # The server starts after the archive has repaired its catalog, which may take minutes.
          startupProbe:
            httpGet: { path: /livez, port: metrics }
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: { path: /livez, port: metrics }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: metrics }
            # A new pod can follow the leader while others still have its old address. It must not
            # count as a member before their DNS caches have expired and they have looked again.
            initialDelaySeconds: {{ add .Values.dnsCacheSeconds 10 }}
            periodSeconds: 2
            timeoutSeconds: 2
      volumes:
        - name: shared-memory
          emptyDir:
            medium: Memory
            sizeLimit: {{ .Values.sharedMemory }}
        {{- with include "taranis.secretName" . }}
        # The mode is 0440. The files belong to root and to the pod's fsGroup.
        - name: keys
          secret: { secretName: {{ . | quote }}, defaultMode: 288 }
        - name: trusted
          {{- if $generatesKeys }}
          emptyDir: {}
          {{- else }}
          secret:
            secretName: {{ . | quote }}
            defaultMode: 288
            items: [{ key: trusted, path: trusted }]
          {{- end }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
