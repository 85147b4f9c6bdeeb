{{- /* The permissions of `kubectl sealane`: docs/kubectl.md describes the users', and operator/README.md the operator's. */}}
{{- define "sealane.kubectlPlugin" -}}
{{- /* A release with named namespaces and without aggregation has no cluster-scoped objects, and its user may be unable to create any. */ -}}
{{- $default := or .Values.rbac.aggregate (not .Values.operator.namespaces) -}}
{{- if and (gt (int .Values.operator.replicas) 0) (dig "kubectlPlugin" $default .Values.rbac) -}}yes{{- end -}}
{{- end -}}
{{- if include "sealane.kubectlPlugin" . }}
{{- $prefix := printf "%s-%s" .Release.Namespace (include "sealane.name" .) }}
{{- range $role := list "admin" "viewer" "helpdesk" }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $prefix }}-{{ $role }}
  labels:
    {{- include "sealane.chartLabels" $ | nindent 4 }}
    sealane.io/role: {{ $role }}
    {{- /* Whoever has admin or edit can read the CA's Secret anyway. view may neither forward ports nor see who sends mail to whom. */}}
    {{- if and $.Values.rbac.aggregate (eq $role "admin") }}
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    {{- end }}
rules:
  - apiGroups: [sealane.io]
    resources: [relayclusters/{{ $role }}{{ if eq $role "admin" }}, relayclusters/viewer, relayclusters/helpdesk{{ end }}]
    verbs: [use]
  - apiGroups: [sealane.io]
    resources: [relayclusters]
    verbs: [get, list]
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list]
  - apiGroups: [""]
    resources: [pods/portforward]
    verbs: [get, create]
---
{{- end }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $prefix }}-requester
  labels:
    {{- include "sealane.chartLabels" . | nindent 4 }}
    sealane.io/role: requester
rules:
  - apiGroups: [certificates.k8s.io]
    resources: [certificatesigningrequests]
    verbs: [get, create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "sealane.global" . }}-signer
  labels: {{- include "sealane.operatorLabels" . | nindent 4 }}
rules:
  - apiGroups: [certificates.k8s.io]
    resources: [certificatesigningrequests]
    verbs: [get, list, watch]
  - apiGroups: [certificates.k8s.io]
    resources: [certificatesigningrequests/approval, certificatesigningrequests/status]
    verbs: [update]
  - apiGroups: [certificates.k8s.io]
    resources: [signers]
    resourceNames:
      {{- range .Values.operator.namespaces | default (list "*") }}
      - sealane.io/{{ . }}
      {{- end }}
    verbs: [approve, sign]
  - apiGroups: [authorization.k8s.io]
    resources: [subjectaccessreviews]
    verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ include "sealane.global" . }}-signer
  labels: {{- include "sealane.operatorLabels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ include "sealane.global" . }}-signer
subjects:
  - kind: ServiceAccount
    name: {{ include "sealane.operator" . }}
    namespace: {{ .Release.Namespace | quote }}
{{- end }}
