{{- $name := include "conclave.name" . -}}
{{- /* With --reuse-values, the values that an earlier chart lacked are absent, so their defaults are repeated here. */ -}}
{{- $stopDelay := ternary .Values.stopDelaySeconds 5 (hasKey .Values "stopDelaySeconds") | int -}}
{{- $user := (.Values.user).id | default 65532 | int -}}
{{- $needsTmp := true -}}
{{- range .Values.extraVolumeMounts -}}
{{- $needsTmp = and $needsTmp (ne (clean .mountPath) "/var/tmp") -}}
{{- end -}}
{{- range .Values.extraVolumes -}}
{{- if and ($.Values.backups).enabled (eq (toString .name) "backups") -}}
{{- fail "extraVolumes: the claim of backups.enabled would hide your volume backups; rename the volume" -}}
{{- end -}}
{{- end -}}
{{- range concat (.Values.extraContainers | default list) (.Values.extraInitContainers | default list) -}}
{{- if eq (toString .name) "conclave" -}}
{{- fail "the node's container is named conclave; give the extra container another name" -}}
{{- end -}}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "conclave.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-nodes
  podManagementPolicy: Parallel # no pod gets ready without the others
  # Under Parallel, a rolling update can delete the last unsealed node, and the policy of an existing StatefulSet cannot be changed.
  # So Kubernetes replaces no pod by itself: delete each one when "conclave node can-restart" allows it.
  updateStrategy: {type: OnDelete}
  minReadySeconds: 15 # a node that was just unsealed hands its restart key to the others
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels: {{- include "conclave.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "conclave.selector" . | nindent 8 }}
      annotations:
        kubectl.kubernetes.io/default-container: conclave
        {{- with omit .Values.podAnnotations "kubectl.kubernetes.io/default-container" }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false # they would be variables that begin with CONCLAVE_
      terminationGracePeriodSeconds: {{ add 30 $stopDelay }} # a node hands over its leadership and lets calls finish
      securityContext:
        runAsNonRoot: true
        {{- if not (.Values.user).fromPlatform }}
        runAsUser: {{ $user }}
        runAsGroup: {{ $user }}
        fsGroup: {{ $user }}
        {{- end }}
        fsGroupChangePolicy: OnRootMismatch # else each start opens all files to the group, and the node has to undo that
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          {{- $term := dict "topologyKey" .Values.antiAffinity.topologyKey "labelSelector" (dict "matchLabels" (include "conclave.selector" . | fromYaml)) }}
          {{- if .Values.antiAffinity.required }}
          requiredDuringSchedulingIgnoredDuringExecution: {{- list $term | toYaml | nindent 12 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution: {{- list (dict "weight" 100 "podAffinityTerm" $term) | toYaml | nindent 12 }}
          {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ quote . }}
        {{- end }}
      {{- end }}
      {{- with .Values.extraInitContainers }}
      initContainers: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: conclave
          {{- with .Values.image }}
          image: {{ ternary (printf "%s@%s" .repository .digest) (printf "%s:%s" .repository (.tag | default $.Chart.AppVersion)) (ne .digest "") | quote }}
          imagePullPolicy: {{ .pullPolicy }}
          {{- end }}
          args: [server, --config, /etc/conclave/node.yaml, --wait, --join-token-file, "/run/conclave/join/$(POD_NAME)"]
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: CONCLAVE_PAUSE_FILE, value: "/run/conclave/pause/$(POD_NAME)"} # conclave help recover-pods
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- with .Values.extraEnvFrom }}
          envFrom: {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- if and $stopDelay (semverCompare ">=1.30.0-0" .Capabilities.KubeVersion.Version) }}
          # Services still send requests for a moment after a pod is deleted.
          lifecycle: {preStop: {sleep: {seconds: {{ $stopDelay }}}}}
          {{- end }}
          ports:
            - {name: api, containerPort: 7443}
            - {name: cluster, containerPort: 7444}
            {{- if (.Values.kmip).enabled }}
            - {name: kmip, containerPort: 5696}
            {{- end }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          # It never gives up: a new or paused node waits for people, and an old one may have much to read.
          startupProbe:
            exec: {command: [/conclave, health, --config, /etc/conclave/node.yaml]}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 2147483647
          {{- if .Values.restartAfterSeconds }}
          # A node that is sealed or cut off passes: a restart would not help it.
          livenessProbe:
            exec: {command: [/conclave, health, --config, /etc/conclave/node.yaml]}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: {{ div (int .Values.restartAfterSeconds) 10 }}
          {{- end }}
          # Ready: it uses keys. So a drain waits until the last node that it restarted is unsealed again.
          readinessProbe:
            exec: {command: [/conclave, health, --config, /etc/conclave/node.yaml, --service, serving]}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 2
          volumeMounts:
            - {name: data, mountPath: /var/lib/conclave}
            - {name: config, mountPath: /etc/conclave/node.yaml, subPathExpr: "$(POD_NAME).yaml", readOnly: true}
            - {name: pins, mountPath: /run/conclave/pin, subPathExpr: "$(POD_NAME)", readOnly: true} # its own PIN alone
            - {name: join, mountPath: /run/conclave/join, readOnly: true} # a folder: with a subPath it would not see a token that comes later
            - {name: conclave-pause, mountPath: /run/conclave/pause, readOnly: true}
            {{- if $needsTmp }}
            - {name: conclave-tmp, mountPath: /var/tmp} # for the files of a recovery, which should not outlive the pod
            {{- end }}
            {{- if (.Values.backups).enabled }}
            # The node creates neither directory, and the kubelet creates a subPath.
            - {name: backups, mountPath: /var/backups/conclave/backups, subPath: backups}
            - {name: backups, mountPath: /var/backups/conclave/archive, subPath: archive}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
        {{- with .Values.extraContainers }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes:
        - name: config
          configMap: {name: {{ include "conclave.settingsName" . }}}
        - name: conclave-pause
          configMap: {name: {{ $name }}-pause, optional: true}
        - name: conclave-tmp
          emptyDir: {}
        - name: pins
          secret: {secretName: {{ include "conclave.pinSecret" . | quote }}, defaultMode: 288} # 0440
        - name: join
          secret: {secretName: {{ include "conclave.joinSecret" . | quote }}, defaultMode: 288, optional: true}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
    {{- if (.Values.backups).enabled }}
    - metadata:
        name: backups
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.backups.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.backups.size | default "50Gi" }}}
    {{- end }}
