{{/* A file for each node. There is no gossip by default: it needs addresses that stay, and DNS finds a pod that has moved. */}}
{{- define "conclave.settings" -}}
{{- $name := include "conclave.name" . -}}
{{- if and .Values.datacenters (ne (len .Values.datacenters) (int .Values.replicas)) -}}
{{- fail "datacenters: give one for each of the replicas, or none" -}}
{{- end -}}
{{- if not (kindIs "bool" (.Values.backups).enabled) -}}
{{- fail "backups.enabled: set it to true for a new cluster, because without a backup the keys are lost with the volumes or the PINs. In an upgrade, keep what the release has, which is false if you never set it" -}}
{{- end -}}
{{- range $i := until (int .Values.replicas) }}
{{- $pod := printf "%s-%d" $name $i }}
{{- $host := printf "%s.%s" $pod (include "conclave.domain" $) }}
{{- $config := mergeOverwrite (deepCopy $.Values.config) (deepCopy (get ($.Values.nodeConfig | default dict) $pod | default dict)) }}
{{- if ($.Values.backups).enabled }}
{{- if not (or (kindIs "string" $config.backup) ($config.backup).command) }}
{{- $config = merge $config (dict "backup" (dict "every" "24h" "directory" "/var/backups/conclave/backups")) }}
{{- end }}
{{- if not ($config.archive).write }}
{{- $config = merge $config (dict "archive" (dict "every" "10m" "directory" "/var/backups/conclave/archive")) }}
{{- end }}
{{- end }}
{{- $own := dict "node" $pod "data_dir" "/var/lib/conclave/data" "hsm" (dict "pin" (dict "file" "/run/conclave/pin")) }}
{{- $_ := set $own "api" (dict "bind" ":7443" "advertise" (($config.api).advertise | default (printf "%s:7443" $host))) }}
{{- if ($.Values.apiNames).enabled }}
{{- $names := list }}
{{- range $service := ternary (list $name $pod) (list $name) $.Values.nodeServices.enabled }}
{{- $short := printf "%s.%s" $service $.Release.Namespace }}
{{- $names = concat $names (list $service (printf "%s.svc" $short) (printf "%s.svc.%s" $short $.Values.clusterDomain)) }}
{{- if not (regexMatch "^[0-9]+$" $.Release.Namespace) }}{{/* a DNS name cannot end in a number */}}
{{- $names = append $names $short }}
{{- end }}
{{- end }}
{{- $_ := set $own.api "names" (concat $names ($.Values.apiNames.extra | default list) (($config.api).names | default list)) }}
{{- end }}
{{- $_ := set $own "cluster" (dict "bind" ":7444" "advertise" (($config.cluster).advertise | default (printf "%s:7444" $host))) }}
{{- if ($.Values.kmip).enabled }}
{{- $_ := set $own "kmip" (dict "bind" ":5696") }}
{{- end }}
{{- if $.Values.datacenters }}
{{- $_ := set $own "datacenter" (index $.Values.datacenters $i) }}
{{- end }}
{{ $pod }}.yaml: |
  {{- mergeOverwrite $config $own | toYaml | nindent 2 }}
{{- end }}
{{- end -}}

{{- define "conclave.settingsName" -}}
{{ include "conclave.name" . }}-{{ include "conclave.settings" . | sha256sum | trunc 10 }}
{{- end -}}
