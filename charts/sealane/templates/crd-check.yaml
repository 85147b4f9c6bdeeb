{{- /*
Renders nothing, but fails if the installed CRDs differ from those in crds/. Helm never upgrades CRDs, and outdated ones would
silently drop fields. The check is skipped when there is no cluster to query, as with helm template.
*/}}
{{- if .Values.crds.check }}
{{- range $path, $_ := .Files.Glob "crds/*.yaml" }}
{{- $ours := $.Files.Get $path | fromYaml }}
{{- $there := lookup "apiextensions.k8s.io/v1" "CustomResourceDefinition" "" $ours.metadata.name }}
{{- if $there }}
{{- $wanted := dict }}
{{- range $ours.spec.versions }}{{- $_ := set $wanted .name .schema }}{{- end }}
{{- $found := dict }}
{{- range $there.spec.versions }}{{- $_ := set $found .name .schema }}{{- end }}
{{- if ne (toJson $wanted) (toJson $found) }}
{{- fail (printf "the CustomResourceDefinition %s in the cluster is not that of this chart, and Helm does not change it. First run: helm show crds CHART | kubectl apply --server-side --force-conflicts -f -   (CHART: what you install; docs/kubernetes.md, Upgrade). To go on without: --set crds.check=false" $ours.metadata.name) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
