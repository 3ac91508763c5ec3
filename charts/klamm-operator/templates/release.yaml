{{- if .Values.releaseOnUninstall }}
{{- $hook := dict "helm.sh/hook" "post-delete" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
# On uninstall, removes the finalizers from Topics and ConsumerGroups. Otherwise they and their namespaces could not be
# deleted. Brokers keep running.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "klamm.name" . }}-release
  namespace: {{ .Release.Namespace }}
  labels: {{- include "klamm.labels" . | nindent 4 }}
  annotations: {{- toYaml $hook | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "klamm.name" . }}-release-lease
  namespace: {{ .Release.Namespace }}
  labels: {{- include "klamm.labels" . | nindent 4 }}
  annotations: {{- toYaml $hook | nindent 4 }}
rules: {{- include "klamm.leaseRules" . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "klamm.name" . }}-release-lease
  namespace: {{ .Release.Namespace }}
  labels: {{- include "klamm.labels" . | nindent 4 }}
  annotations: {{- toYaml $hook | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ include "klamm.name" . }}-release-lease}
subjects:
  - {kind: ServiceAccount, name: {{ include "klamm.name" . }}-release, namespace: {{ .Release.Namespace }}}
{{- range (.Values.watchNamespaces | default (list "")) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ if . }}Role{{ else }}ClusterRole{{ end }}
metadata:
  name: {{ include "klamm.name" $ }}-release
  {{- with . }}
  namespace: {{ . }}
  {{- end }}
  labels: {{- include "klamm.labels" $ | nindent 4 }}
  annotations: {{- toYaml $hook | nindent 4 }}
rules:
  - apiGroups: [klamm.io]
    resources: [clusters, topics, consumergroups, users, schemas]
    verbs: [get, list, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ if . }}RoleBinding{{ else }}ClusterRoleBinding{{ end }}
metadata:
  name: {{ include "klamm.name" $ }}-release
  {{- with . }}
  namespace: {{ . }}
  {{- end }}
  labels: {{- include "klamm.labels" $ | nindent 4 }}
  annotations: {{- toYaml $hook | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: {{ if . }}Role{{ else }}ClusterRole{{ end }}, name: {{ include "klamm.name" $ }}-release}
subjects:
  - {kind: ServiceAccount, name: {{ include "klamm.name" $ }}-release, namespace: {{ $.Release.Namespace }}}
{{- end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "klamm.name" . }}-release
  namespace: {{ .Release.Namespace }}
  labels: {{- include "klamm.labels" . | nindent 4 }}
  annotations: {{- toYaml (merge (dict "helm.sh/hook-weight" "1") $hook) | nindent 4 }}
spec:
  backoffLimit: 3
  template:
    metadata:
      labels:
        app.kubernetes.io/name: klamm
        app.kubernetes.io/instance: {{ .Release.Name }}
        app.kubernetes.io/component: release
    spec:
      restartPolicy: Never
      serviceAccountName: {{ include "klamm.name" . }}-release
      {{- include "klamm.once" (dict "root" . "name" "release" "args" (list "operator" "--release")) | nindent 6 }}
{{- end }}
