{{- /* Helm allows names that Kubernetes refuses for a Service, or for the revision label of a StatefulSet. */ -}}
{{- define "synod.name" -}}
{{- if not (regexMatch "^[a-z][-a-z0-9]{0,51}$" .Release.Name) }}
{{- fail "the release name must begin with a letter, and have at most 52 lower-case letters, digits and hyphens" }}
{{- end }}
{{- .Release.Name | quote }}
{{- end }}

{{- /* Arguments for the flags that have a value. 0 is a value, and Helm reads the numbers of a file as floats. */ -}}
{{- define "synod.flags" -}}
{{- range $flag, $value := . }}
{{- if not (or (kindIs "invalid" $value) (eq (toString $value) "")) }}
- {{ printf "--%s=%s" $flag (ternary (toJson $value) (toString $value) (kindIs "float64" $value)) | quote }}
{{- end }}
{{- end }}
{{- end }}

{{- define "synod.labels" -}}
app.kubernetes.io/name: synod
app.kubernetes.io/instance: {{ include "synod.name" . }}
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
