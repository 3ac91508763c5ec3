# `helm test`: checks that the CRDs are installed, the operator has its permissions, and a leader is elected.
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "klamm.name" . }}-test
  namespace: {{ .Release.Namespace }}
  labels:
    app.kubernetes.io/name: klamm
    app.kubernetes.io/instance: {{ .Release.Name }}
    app.kubernetes.io/component: test
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  restartPolicy: Never
  serviceAccountName: {{ include "klamm.name" . }}
  {{- include "klamm.once" (dict "root" . "name" "check" "args" (list "operator" "--check")) | nindent 2 }}
