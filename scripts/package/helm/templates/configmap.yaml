{{- $name := include "conclave.name" . -}}
{{- $settings := include "conclave.settings" . -}}
{{- range $pod, $_ := .Values.nodeConfig -}}
{{- if not (hasKey (fromYaml $settings) (printf "%s.yaml" $pod)) -}}
{{- fail (printf "nodeConfig: there is no pod %s; the first one is %s-0" $pod $name) -}}
{{- end -}}
{{- end -}}
# A container that restarts reads its settings again, and an old image may refuse new ones. So each version of the settings
# has its own name, and Helm keeps it for the pods that have not been replaced yet.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "conclave.settingsName" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "conclave.labels" . | nindent 4 }}
  annotations: {helm.sh/resource-policy: keep}
immutable: true
data: {{- $settings | trim | nindent 2 }}
---
# Only pods that a chart up to 0.4 created read this one. It keeps the content that it has in the cluster. Where Helm cannot
# look that up, as in "helm template", it is rendered from the values that those charts knew.
{{- $known := omit .Values "backups" "nodeConfig" }}
{{- $_ := set $known "config" (pick .Values.config "seal" "network" "capacity" "hsm" "log" "snapshot" "traces" "usage_log" "archive" "backup" "webhooks" "files" "syslog") }}
{{- $rendered := include "conclave.settings" (dict "Values" $known "Release" .Release) | printf "%s\n" | fromYaml }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "conclave.labels" . | nindent 4 }}
data: {{- (lookup "v1" "ConfigMap" .Release.Namespace $name).data | default $rendered | toYaml | nindent 2 }}
