{{- define "synod.labels" -}}
app.kubernetes.io/name: synod
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- /* The address of a member, by the name of its pod. */ -}}
{{- define "synod.host" -}}
{{ .pod }}.{{ .root.Release.Name }}-members.{{ .root.Release.Namespace }}.svc.{{ .root.Values.clusterDomain }}
{{- end }}

{{- define "synod.clientScheme" -}}{{ if .Values.tls.clientSecret }}https{{ else }}http{{ end }}{{- end }}
{{- define "synod.peerScheme" -}}{{ if .Values.tls.peerSecret }}https{{ else }}http{{ end }}{{- end }}

{{- define "synod.image" -}}{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}{{- end }}
{{- define "synod.token" -}}{{ .Release.Namespace }}-{{ .Release.Name }}{{- end }}

{{- /* Not empty if members join and leave by themselves. With `--reuse-values`, an older release has no such value. */ -}}
{{- define "synod.automatic" -}}
{{- if and (ne (toString .Values.autoReplace) "false") (has .Values.protocol (list "raft" "multipaxos" "primary-backup")) }}true{{ end }}
{{- end }}

{{- define "synod.initialCluster" -}}
{{- if gt (int .Values.replicas) 31 }}{{ fail "replicas: a cluster has at most 31 members" }}{{ end -}}
{{- $root := . -}}
{{- range $number := until (int .Values.replicas) -}}
{{- $pod := printf "%s-%d" $root.Release.Name $number -}}
{{- if $number }},{{ end }}{{ $pod }}={{ include "synod.peerScheme" $root }}://{{ include "synod.host" (dict "pod" $pod "root" $root) }}:2380
{{- end -}}
{{- end }}
