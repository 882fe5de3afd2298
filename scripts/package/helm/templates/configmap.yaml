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
