{{- $name := include "conclave.name" . -}}
# The nodes' names. They must resolve before a pod is ready: it gets ready only after it has reached the others, and custodians have reached it.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "conclave.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "conclave.selector" . | nindent 4 }}
  ports:
    - {name: api, port: 7443, targetPort: api}
    {{- if ($.Values.kmip).enabled }}
    - {name: kmip, port: 5696, targetPort: kmip}
    {{- end }}
    - {name: cluster, port: 7444, targetPort: cluster}
---
# The nodes that serve, for clients that take one address.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "conclave.labels" . | nindent 4 }}
  annotations: {{- toYaml .Values.service.annotations | nindent 4 }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "conclave.selector" . | nindent 4 }}
  ports:
    - {name: api, port: 7443, targetPort: api}
    {{- if ($.Values.kmip).enabled }}
    - {name: kmip, port: 5696, targetPort: kmip}
    {{- end }}
{{- if .Values.nodeServices.enabled }}
{{- range $i := until (int .Values.replicas) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-{{ $i }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "conclave.labels" $ | nindent 4 }}
  annotations: {{- toYaml $.Values.nodeServices.annotations | nindent 4 }}
spec:
  type: {{ $.Values.nodeServices.type }}
  publishNotReadyAddresses: true
  selector:
    {{- include "conclave.selector" $ | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $i }}
  ports:
    - {name: api, port: 7443, targetPort: api}
    {{- if ($.Values.kmip).enabled }}
    - {name: kmip, port: 5696, targetPort: kmip}
    {{- end }}
{{- end }}
{{- end }}
