# Installs the CRDs and the operator without Helm: kubectl apply --server-side -k manifests
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - crds/clusters.yaml
  - crds/connectors.yaml
  - crds/connects.yaml
  - crds/consumergroups.yaml
  - crds/deletion-protection.yaml
  - crds/mirrors.yaml
  - crds/roles.yaml
  - crds/topics.yaml
  - crds/users.yaml
  - crds/schemas.yaml
  - crds/validation.yaml
  - operator/namespace.yaml
  - operator/operator.yaml
