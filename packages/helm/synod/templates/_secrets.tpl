{{- /*
Decides which Secrets the chart generates: `password` for the user root, and `peers` for TLS between members.
A new release gets both. An existing release keeps what it has: a password would lock its clients out, and its members have stored their peer URLs.

Renders nothing, and keeps the result in .Values.decided, because each lookup is a request:
  password, peers  the name of the Secret to mount, or empty
  generated        the kinds of Secret that the chart renders; passwordData and peersData are their entries, if they exist
  undecided        the Secrets that would need a lookup, which `helm template` does not have
*/ -}}
{{- define "synod.decide" -}}
{{- if not .Values.decided }}
  {{- $auth := .Values.auth | default dict }}
  {{- $decided := dict "generated" list "undecided" list }}
  {{- $state := dict "root" . "decided" $decided "hasCluster" (not (empty (lookup "apps/v1" "StatefulSet" .Release.Namespace ""))) }}
  {{- $_ := set $state "set" (lookup "apps/v1" "StatefulSet" .Release.Namespace (include "synod.fullname" .)) }}

  {{- $wantsPassword := toString $auth.enabled }}
  {{- $flags := join " " .Values.extraFlags }}
  {{- $hasOwnLogin := or .Values.tls.clientSecret (contains "-root-password" $flags) (contains "\"ETCD_ROOT_PASSWORD" (toJson .Values.extraEnv)) }}
  {{- $password := dict "kind" "password" "own" $auth.rootPasswordSecret "ownValue" "auth.rootPasswordSecret" "switch" $wantsPassword "switchValue" "auth.enabled" }}
  {{- include "synod.decideSecret" (dict "state" $state "secret" $password "isNeeded" (not $hasOwnLogin)) }}
  {{- $peers := dict "kind" "peers" "own" .Values.tls.peerSecret "ownValue" "tls.peerSecret" "switch" (toString .Values.tls.peerEnabled) "switchValue" "tls.peerEnabled" }}
  {{- include "synod.decideSecret" (dict "state" $state "secret" $peers "isNeeded" true) }}

  {{- if and $decided.password (or (has .Values.protocol (list "causal" "pow")) (regexMatch "-replication[= ]async" $flags)) }}
    {{- fail "causal, pow and --replication=async have no authentication. Set tls.clientSecret, or auth.enabled=false, and no auth.rootPasswordSecret" }}
  {{- end }}
  {{- $_ := set .Values "decided" $decided }}
{{- end }}
{{- end }}

{{- /* Decides on one Secret. `isNeeded` is false if other values already protect the port. */ -}}
{{- define "synod.decideSecret" -}}
{{- $root := .state.root }}
{{- $decided := .state.decided }}
{{- $secret := .secret }}
{{- $name := printf "%s-generated-%s" (include "synod.fullname" $root) $secret.kind }}
{{- $_ := set $decided $secret.kind $secret.own }}
{{- if $secret.own }}
  {{- if eq $secret.switch "false" }}{{ fail (printf "%s=false contradicts %s: remove one" $secret.switchValue $secret.ownValue) }}{{ end }}
{{- else if eq $secret.switch "false" }}
{{- else if not .state.hasCluster }}
  {{- if or .isNeeded (eq $secret.switch "true") }}{{ $_ := set $decided "undecided" (append $decided.undecided $secret) }}{{ end }}
{{- else }}
  {{- $existing := lookup "v1" "Secret" $root.Release.Namespace $name }}
  {{- $isMounted := contains (quote $name) (toJson (dig "spec" "template" "spec" "volumes" list .state.set)) }}
  {{- $generates := or $isMounted (eq $secret.switch "true") }}
  {{- if and $isMounted (not $existing) }}
    {{- fail (printf "the Secret %s was deleted, and a new one would not fit the running members. Restore it, or name another in %s" $name $secret.ownValue) }}
  {{- end }}
  {{- if and (not $generates) (not .state.set) .isNeeded }}
    {{- if and (not $existing) (include "synod.hasVolume" (dict "namespace" $root.Release.Namespace "name" (include "synod.fullname" $root))) }}
      {{- fail (printf "volumes of this release exist, but not its Secret %s. Name the Secret that their members had in %s, or set %s=false if they had none. For empty volumes, set %s=true" $name $secret.ownValue $secret.switchValue $secret.switchValue) }}
    {{- end }}
    {{- $generates = true }}
  {{- end }}
  {{- if $generates }}
    {{- $_ := set $decided $secret.kind $name }}
    {{- $_ := set $decided (print $secret.kind "Data") $existing.data }}
    {{- $_ := set $decided "generated" (append $decided.generated $secret.kind) }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "synod.passwordSecret" -}}{{ include "synod.decide" . }}{{ .Values.decided.password | default "" }}{{- end }}
{{- define "synod.peerSecret" -}}{{ include "synod.decide" . }}{{ .Values.decided.peers | default "" }}{{- end }}

{{- /* The message for a tool that renders the chart without a cluster; empty if the values leave nothing to generate. */ -}}
{{- define "synod.missingSecrets" -}}
{{- include "synod.decide" . }}
{{- with .Values.decided.undecided -}}
This chart was rendered without access to the cluster, so it cannot keep a generated Secret from one sync to the next.
{{- range . }} Name a Secret in {{ .ownValue }}, or set {{ .switchValue }}=false.{{ end }} A release that runs without one needs false.
{{- end }}
{{- end }}
