apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "klamm.name" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "klamm.labels" . | nindent 4 }}
  {{- with .Values.serviceAccount.annotations }}
  annotations: {{- include "klamm.strings" (list .) | nindent 4 }}
  {{- end }}
---
# Leader election.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "klamm.name" . }}-lease
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "klamm.labels" . | nindent 4 }}
rules: {{- include "klamm.leaseRules" . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "klamm.name" . }}-lease
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "klamm.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ include "klamm.name" . }}-lease}
subjects:
  - {kind: ServiceAccount, name: {{ include "klamm.name" . | quote }}, namespace: {{ .Release.Namespace | quote }}}
{{- if .Values.watchNamespaces }}
{{- range .Values.watchNamespaces }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "klamm.name" $ | quote }}
  namespace: {{ . | quote }}
  labels: {{- include "klamm.labels" $ | nindent 4 }}
    klamm.io/removes-finalizers: "true"
rules: {{- include "klamm.rules" $ | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "klamm.name" $ | quote }}
  namespace: {{ . | quote }}
  labels: {{- include "klamm.labels" $ | nindent 4 }}
    klamm.io/removes-finalizers: "true"
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ include "klamm.name" $ | quote }}}
subjects:
  - {kind: ServiceAccount, name: {{ include "klamm.name" $ | quote }}, namespace: {{ $.Release.Namespace | quote }}}
{{- end }}
{{- end }}
{{- if or .Values.nodeAccess .Values.protectVolumes (not .Values.watchNamespaces) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "klamm.name" . | quote }}
  labels: {{- include "klamm.labels" . | nindent 4 }}
rules:
  {{- if not .Values.watchNamespaces }}
  {{- include "klamm.rules" . | nindent 2 }}
  {{- end }}
  {{- if or .Values.nodeAccess (not .Values.watchNamespaces) }}
  # To detect a lost node and the volumes on it, and to look up node addresses.
  - apiGroups: [""]
    resources: [nodes]
    verbs: [list]
  - apiGroups: [""]
    resources: [persistentvolumes]
    verbs: [get]
  # To check that a StorageClass exists before a volume is replaced with one of it.
  - apiGroups: [storage.k8s.io]
    resources: [storageclasses]
    verbs: [get]
  {{- end }}
  {{- if or .Values.protectVolumes (not .Values.watchNamespaces) }}
  # To give the volumes of a protected Cluster the reclaim policy Retain.
  - apiGroups: [""]
    resources: [persistentvolumes]
    verbs: [get, patch]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ include "klamm.name" . | quote }}
  labels: {{- include "klamm.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ include "klamm.name" . | quote }}}
subjects:
  - {kind: ServiceAccount, name: {{ include "klamm.name" . | quote }}, namespace: {{ .Release.Namespace | quote }}}
{{- end }}
