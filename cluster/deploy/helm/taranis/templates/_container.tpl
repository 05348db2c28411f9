{{/* The settings of a member as a JSON object, by their variables. */}}
{{- define "taranis.env" -}}
{{- $env := dict
  "AERON_DIR" "/dev/shm/aeron-taranis"
  "AERON_ARCHIVE_DIR" "/var/lib/taranis/archive"
  "AERON_CLUSTER_DIR" "/var/lib/taranis/cluster"
  "AERON_CLUSTER_EGRESS_CHANNEL" "aeron:udp?term-length=1m"
  "AERON_CLUSTER_LEADER_HEARTBEAT_TIMEOUT" "1s"
  "AERON_CLUSTER_MEMBERS" (include "taranis.members" .)
  "AERON_THREADING_MODE" "AUTO"
  "TARANIS_CLUSTER_SERVICE" "auction"
  "TARANIS_ENCRYPTION" .Values.encryption.mode
  "TARANIS_MEMBERSHIP_MODE" "roster"
  "TARANIS_METRICS_ENDPOINT" "[::]:9404"
}}
{{- /* An upgrade does not begin to delete the log or the output of a release that has kept all of it. */}}
{{- $live := include "taranis.live" . }}
{{- range $name, $value := dict "TARANIS_CLUSTER_SNAPSHOTS_KEPT" "2" "TARANIS_CLUSTER_SNAPSHOT_LOG_LENGTH" "1g" "TARANIS_OUTPUT_RETENTION_PERCENT" "20" }}
{{- if or (eq $live "{}") (contains (printf "\"name\":%q" $name) $live) }}
{{- $_ := set $env $name $value }}
{{- end }}
{{- end }}
{{- if .Values.production }}
{{- /* The snapshots' distance is shorter than that of init-config, so that the log fits the default volume. */}}
{{- $env = merge (dict
  "AERON_CLUSTER_LEADER_HEARTBEAT_TIMEOUT" "3s"
  "AERON_CLUSTER_STARTUP_CANVASS_TIMEOUT" "20s"
  "AERON_CLUSTER_MAX_CONCURRENT_SESSIONS" "100"
  "TARANIS_CLUSTER_SNAPSHOTS_KEPT" "2"
  "TARANIS_CLUSTER_SNAPSHOT_INTERVAL" "1h"
  "TARANIS_CLUSTER_SNAPSHOT_LOG_LENGTH" "1g"
  "TARANIS_OUTPUT_RETENTION_PERCENT" "20"
) $env }}
{{- end }}
{{- if include "taranis.secretName" . }}
{{- $_ := set $env "TARANIS_ENCRYPTION_KEY" "/etc/taranis/node.key" }}
{{- $_ := set $env "TARANIS_ENCRYPTION_TRUSTED" "/etc/taranis/keys/trusted" }}
{{- end }}
{{- range $name, $value := .Values.env }}
{{- $_ := set $env $name (include "taranis.text" $value) }}
{{- end }}
{{- /* A static member founds no cluster without a place for its identity file, and a pod has only its volume. */}}
{{- if ne (lower $env.TARANIS_MEMBERSHIP_MODE) "roster" }}
{{- $env = merge $env (dict "TARANIS_MEMBERSHIP_IDENTITY_DIR" "/var/lib/taranis") }}
{{- else }}
{{- /* The first pod founds a cluster only on an empty volume, and only if no other member has data. */}}
{{- $env = merge $env (dict "TARANIS_MEMBERSHIP_FOUNDER" "0") }}
{{- end }}
{{- toJson $env }}
{{- end -}}

{{/* What all containers have in common. */}}
{{- define "taranis.limits" -}}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
resources:
  {{- toYaml .Values.resources | nindent 2 }}
{{- end -}}

{{/* The node's limits, variables and volumes. */}}
{{- define "taranis.container" -}}
{{ include "taranis.limits" . }}
env:
  - name: AERON_CLUSTER_MEMBER_ID
    valueFrom:
      fieldRef:
        fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
  {{- range $name, $value := include "taranis.env" . | fromJson }}
  - name: {{ $name | quote }}
    value: {{ $value | quote }}
  {{- end }}
{{- with .Values.envFrom }}
envFrom:
  {{- toYaml . | nindent 2 }}
{{- end }}
volumeMounts:
  - { name: data, mountPath: /var/lib/taranis }
  - { name: shared-memory, mountPath: /dev/shm }
  {{- if include "taranis.secretName" . }}
  # A container sees only its own key. Unlike the trust file, that does not follow the Secret.
  - name: keys
    mountPath: /etc/taranis/node.key
    subPathExpr: node-$(AERON_CLUSTER_MEMBER_ID).key
    readOnly: true
  - { name: trusted, mountPath: /etc/taranis/keys, readOnly: true }
  {{- end }}
{{- end -}}
