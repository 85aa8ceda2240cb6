{{- /*
The name of the StatefulSet, from which all other names follow. The default is the release's name, also under a parent chart:
with any other default, an upgrade would leave the volumes of an existing release behind.
*/ -}}
{{- define "synod.fullname" -}}
{{- $name := .Release.Name }}
{{- $source := "the release name" }}
{{- if .Values.fullnameOverride }}
{{- $name = .Values.fullnameOverride }}
{{- $source = "fullnameOverride" }}
{{- else if .Values.nameOverride }}
{{- $name = printf "%s-%s" .Release.Name .Values.nameOverride }}
{{- $source = "the release name with nameOverride" }}
{{- end }}
{{- /* Helm allows names that Kubernetes refuses for a Service, or for the revision label of a StatefulSet. */}}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,50}[a-z0-9])?$" $name) }}
{{- fail (printf "%s must begin with a letter, not end with a hyphen, and have at most 52 lower-case letters, digits and hyphens: %q" $source $name) }}
{{- end }}
{{- $name }}
{{- end }}

{{- define "synod.name" -}}{{ include "synod.fullname" . | quote }}{{- end }}

{{- /* Arguments for the flags that have a value. 0 is a value, and Helm reads the numbers of a file as floats. */ -}}
{{- define "synod.flags" -}}
{{- range $flag, $value := . }}
{{- if not (or (kindIs "invalid" $value) (eq (toString $value) "")) }}
- {{ printf "--%s=%s" $flag (ternary (toJson $value) (toString $value) (kindIs "float64" $value)) | quote }}
{{- end }}
{{- end }}
{{- end }}

{{- /*
A StatefulSet's selector cannot change, so the default stays `synod` under any alias. With fullnameOverride the alias counts,
or the Services of two clusters in one release would select each other's pods.
*/ -}}
{{- define "synod.selector" -}}
app.kubernetes.io/name: {{ .Values.nameOverride | default (ternary "synod" .Chart.Name (empty .Values.fullnameOverride)) | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "synod.podLabels" -}}
{{ include "synod.selector" . }}
{{- range $name, $value := mergeOverwrite (dict) (.Values.commonLabels | default dict) (.Values.podLabels | default dict) }}
{{ $name | quote }}: {{ $value | quote }}
{{- end }}
{{- end }}

{{- /* Not the members' labels, which the Services select. */ -}}
{{- define "synod.hookSelector" -}}
app.kubernetes.io/name: synod-scale
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "synod.labels" -}}
{{ include "synod.selector" . }}
{{- $labels := dict "app.kubernetes.io/version" .Chart.AppVersion "app.kubernetes.io/managed-by" .Release.Service }}
{{- $_ := set $labels "helm.sh/chart" (printf "synod-%s" .Chart.Version | replace "+" "_") }}
{{- range $name, $value := mergeOverwrite $labels (.Values.commonLabels | default dict) }}
{{ $name | quote }}: {{ $value | quote }}
{{- end }}
{{- end }}

{{- /* The address of a member, by the name of its pod. */ -}}
{{- define "synod.host" -}}
{{ .pod }}.{{ include "synod.fullname" .root }}-members.{{ .root.Release.Namespace }}.svc.{{ .root.Values.clusterDomain }}
{{- end }}

{{- define "synod.clientScheme" -}}{{ if .Values.tls.clientSecret }}https{{ else }}http{{ end }}{{- end }}
{{- define "synod.peerScheme" -}}{{ if include "synod.peerSecret" . }}https{{ else }}http{{ end }}{{- end }}

{{- define "synod.image" -}}{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}{{- end }}
{{- define "synod.token" -}}{{ .Release.Namespace }}-{{ include "synod.fullname" . }}{{- end }}

{{- /* Not empty if members join and leave by themselves. With `--reuse-values`, an older release has no such value. */ -}}
{{- define "synod.automatic" -}}
{{- if and (ne (toString .Values.autoReplace) "false") (has .Values.protocol (list "raft" "multipaxos" "primary-backup")) }}true{{ end }}
{{- end }}

{{- define "synod.initialCluster" -}}
{{- if gt (int .Values.replicas) 31 }}{{ fail "replicas: a cluster has at most 31 members" }}{{ end -}}
{{- $root := . -}}
{{- range $number := until (int .Values.replicas) -}}
{{- $pod := printf "%s-%d" (include "synod.fullname" $root) $number -}}
{{- if $number }},{{ end }}{{ $pod }}={{ include "synod.peerScheme" $root }}://{{ include "synod.host" (dict "pod" $pod "root" $root) }}:2380
{{- end -}}
{{- end }}
