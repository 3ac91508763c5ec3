apiVersion: v2
name: klamm-crds
description: Klamm's CRDs, with their admission policies and roles.
type: application
version: 0.5.0-dev
appVersion: "0.5.0-dev"
kubeVersion: ">=1.33.0-0"
keywords: [kafka, streaming, crd]
annotations:
  artifacthub.io/license: Apache-2.0
  artifacthub.io/operator: "true"
  artifacthub.io/category: streaming-messaging
