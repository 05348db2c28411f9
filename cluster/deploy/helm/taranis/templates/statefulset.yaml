{{- $env := dict
  "AERON_DIR" "/dev/shm/aeron-taranis"
  "AERON_ARCHIVE_DIR" "/var/lib/taranis/archive"
  "AERON_CLUSTER_DIR" "/var/lib/taranis/cluster"
  "AERON_CLUSTER_MEMBERS" (include "taranis.members" .)
  "AERON_THREADING_MODE" "AUTO"
  "TARANIS_METRICS_ENDPOINT" "0.0.0.0:9404"
}}
{{- if .Values.encryption.secretName }}
{{- $_ := set $env "TARANIS_ENCRYPTION" .Values.encryption.mode }}
{{- $_ := set $env "TARANIS_ENCRYPTION_KEY" "/etc/taranis/keys/node-$(AERON_CLUSTER_MEMBER_ID).key" }}
{{- $_ := set $env "TARANIS_ENCRYPTION_TRUSTED" "/etc/taranis/keys/trusted" }}
{{- end }}
{{- range $name, $value := .Values.env }}
{{- $_ := set $env $name (include "taranis.text" $value) }}
{{- end }}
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
      containers:
        - name: taranis
          image: "{{ .Values.image.repository }}:{{ include "taranis.text" (.Values.image.tag | default .Chart.AppVersion) }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: {{ toJson .Values.args }}
          env:
            - name: AERON_CLUSTER_MEMBER_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            {{- range $name, $value := $env }}
            - name: {{ $name | quote }}
              value: {{ $value | quote }}
            {{- end }}
          {{- with .Values.envFrom }}
          envFrom:
            {{- toYaml . | nindent 12 }}
          {{- end }}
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
            periodSeconds: 2
            timeoutSeconds: 2
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/taranis }
            - { name: shared-memory, mountPath: /dev/shm }
            {{- if .Values.encryption.secretName }}
            - { name: keys, mountPath: /etc/taranis/keys, readOnly: true }
            {{- end }}
      volumes:
        - name: shared-memory
          emptyDir:
            medium: Memory
            sizeLimit: {{ .Values.sharedMemory }}
        {{- with .Values.encryption.secretName }}
        # All pods have one template, and a subPath would not follow changes to the Secret. Each
        # pod therefore gets the keys of all members.
        - name: keys
          secret:
            secretName: {{ . | quote }}
            # This is 0440. The files belong to root and to the pod's fsGroup.
            defaultMode: 288
            items:
              - { key: trusted, path: trusted }
              {{- range $id := until (int $.Values.members) }}
              - { key: node-{{ $id }}.key, path: node-{{ $id }}.key }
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
