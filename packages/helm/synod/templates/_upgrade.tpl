{{- /*
Refuses an upgrade that changes what the members have stored: the protocol, the peer URLs, or the name from which those follow.
It compares with the existing StatefulSet. A rollback, and a tool that only renders the chart, have the hook's checks alone.
*/ -}}
{{- define "synod.checkUpgrade" -}}
{{- $name := include "synod.fullname" . }}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- if not $set }}
  {{- include "synod.checkName" . }}
{{- else if include "synod.hasData" $set }}
  {{- $old := dict }}
  {{- range (first $set.spec.template.spec.containers).args }}
    {{- $flag := splitn "=" 2 . }}
    {{- /* The first one is the chart's own. A later one comes from extraFlags. */}}
    {{- if not (hasKey $old $flag._0) }}{{ $_ := set $old $flag._0 $flag._1 }}{{ end }}
  {{- end }}

  {{- $protocol := get $old "--protocol" }}
  {{- if and $protocol (ne $protocol .Values.protocol) }}
    {{- fail (printf "protocol: the members have stored %s, which cannot be changed. Install another release, and copy the keys with `synod make-mirror`. %s" $protocol (include "synod.discardHint" $name)) }}
  {{- end }}

  {{- $oldUrl := get $old "--initial-advertise-peer-urls" }}
  {{- $newUrl := printf "%s://%s:2380" (include "synod.peerScheme" .) (include "synod.host" (dict "pod" "$(POD)" "root" .)) }}
  {{- $staysAlone := and (eq (int $set.spec.replicas) 1) (eq (int .Values.replicas) 1) }}
  {{- if and $oldUrl (ne $oldUrl $newUrl) (not $staysAlone) }}
    {{- fail (printf "tls.peerSecret, tls.peerEnabled or clusterDomain would change the peer URLs from %s to %s, but the members have stored them. See \"Turning on TLS between members\" in docs/helm.md. %s" $oldUrl $newUrl (include "synod.discardHint" $name)) }}
  {{- end }}
{{- end }}
{{- end }}

{{- /* Not empty if the StatefulSet may have data. A cluster without a quorum has no ready pod, but still has its volumes. */ -}}
{{- define "synod.hasData" -}}
{{- if or (.status | default dict).readyReplicas (include "synod.hasVolume" .metadata) }}true{{ end }}
{{- end }}

{{- /* Not empty if a pod of the StatefulSet with this `namespace` and `name` has a bound volume. */ -}}
{{- define "synod.hasVolume" -}}
{{- range (lookup "v1" "PersistentVolumeClaim" .namespace "").items }}
  {{- $isBound := eq (dig "status" "phase" "" .) "Bound" }}
  {{- if and $isBound (not .metadata.deletionTimestamp) (regexMatch (printf "^data-%s-[0-9]+$" $.name) .metadata.name) }}true{{ end }}
{{- end }}
{{- end }}

{{- define "synod.discardHint" -}}
If the installation has failed and has no data, delete the StatefulSet {{ . }} and its volume claims first
{{- end }}

{{- /* Refuses a new name for this chart's StatefulSet. Up to 0.5 it had no annotation, so only a release without a parent chart is recognized. */ -}}
{{- define "synod.checkName" -}}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
  {{- $annotations := .metadata.annotations | default dict }}
  {{- $isOfRelease := eq (get $annotations "meta.helm.sh/release-name") $.Release.Name }}
  {{- $path := get $annotations "synod/chart-path" | default "synod/templates" }}
  {{- if and $isOfRelease (eq $path $.Template.BasePath) (include "synod.hasData" .) }}
    {{- fail (printf "nameOverride or fullnameOverride would replace the cluster %s with an empty one, named %s. Keep the former value. %s" .metadata.name (include "synod.fullname" $) (include "synod.discardHint" .metadata.name)) }}
  {{- end }}
{{- end }}
{{- end }}
