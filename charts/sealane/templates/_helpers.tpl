{{/* Name of this release's objects. */}}
{{- define "sealane.name" -}}
{{- if contains "sealane" .Release.Name -}}
{{- .Release.Name | trunc 40 | trimSuffix "-" -}}
{{- else -}}
{{- printf "%s-sealane" (.Release.Name | trunc 32 | trimSuffix "-") -}}
{{- end -}}
{{- end -}}

{{- define "sealane.operator" -}}
{{ include "sealane.name" . }}-operator
{{- end -}}

{{/* Name of cluster-scoped objects. It includes the namespace, because two releases may have the same name. */}}
{{- define "sealane.global" -}}
{{ .Release.Namespace }}-{{ include "sealane.operator" . }}
{{- end -}}

{{- define "sealane.image" -}}
{{- if .Values.image.digest -}}
{{ .Values.image.repository }}@{{ .Values.image.digest }}
{{- else -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end -}}
{{- end -}}

{{/* The value commonLabels, without the labels that the chart and the operator set and select by. */}}
{{- define "sealane.commonLabels" -}}
{{ toYaml (omit (.Values.commonLabels | default dict) "helm.sh/chart" "app.kubernetes.io/managed-by" "app.kubernetes.io/part-of" "app.kubernetes.io/version" "app.kubernetes.io/name" "app.kubernetes.io/instance") }}
{{- end -}}

{{- define "sealane.chartLabels" -}}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
app.kubernetes.io/part-of: sealane
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
{{- with include "sealane.commonLabels" . | fromYaml }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{/* Selector labels of the operator's pods. Do not change the name: the NetworkPolicies of RelayClusters admit pods by it. */}}
{{- define "sealane.operatorSelector" -}}
app.kubernetes.io/name: sealane-operator
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "sealane.operatorLabels" -}}
{{ include "sealane.operatorSelector" . }}
{{ include "sealane.chartLabels" . }}
{{- end -}}

{{- define "sealane.podSecurity" -}}
runAsNonRoot: true
{{- if ne (.Values.runAs | default "Fixed") "Platform" }}
runAsUser: 65532
runAsGroup: 65532
fsGroup: 65532
{{- end }}
seccompProfile: { type: RuntimeDefault }
{{- end -}}

{{- define "sealane.containerSecurity" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
runAsNonRoot: true
capabilities: { drop: [ALL] }
seccompProfile: { type: RuntimeDefault }
{{- end -}}

{{- define "sealane.policyDigest" -}}
{{ list .Values.cluster.name .Values.policies | toJson | sha256sum | trunc 16 }}
{{- end -}}

{{/* The listener that `helm test` uses. It needs a RelayCluster and RelayPolicies of this release. */}}
{{- define "sealane.testListener" -}}
{{- if and .Values.test.enabled .Values.cluster.enabled .Values.policies -}}
{{- $listeners := .Values.cluster.spec.relay.listeners | default dict -}}
{{- $on := list -}}
{{- range list "mx" "submission" "submissions" -}}
{{- if ne (toString (get $listeners .)) "false" }}{{ $on = append $on . }}{{ end -}}
{{- end -}}
{{- first $on | default "" -}}
{{- end -}}
{{- end -}}

{{/* The documents that trust clients by an address which is lost, as in operator/plan/src/lost_addresses.rs. */}}
{{- define "sealane.trustedByLostAddress" -}}
{{- $keys := list -}}
{{- if and .Values.cluster.enabled (eq (.Values.cluster.spec.relay.expose | default dict).clientAddress "Lost") -}}
{{- range .Values.policies -}}
{{- range .documents -}}
{{- $trusts := and (eq .kind "Submitter") .networks -}}
{{- range eq .kind "Access" | ternary .rules list -}}
{{- $admits := regexMatch "^(accept|slow)" (toString .then) -}}
{{- if and $admits (or .client .clientName) (contains "submission" (toString .listener)) }}{{ $trusts = true }}{{ end -}}
{{- end -}}
{{- if $trusts }}{{ $keys = append $keys (printf "%s/%s" .kind .name) }}{{ end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- join ", " $keys -}}
{{- end -}}

{{- define "sealane.test" -}}
{{ include "sealane.name" . }}-test
{{- end -}}

{{- define "sealane.testSelector" -}}
app.kubernetes.io/name: sealane-test
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}
