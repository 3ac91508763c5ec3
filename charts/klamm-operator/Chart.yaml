apiVersion: v2
name: klamm-operator
description: Kubernetes operator for Klamm, a Kafka-compatible event streaming platform. Set crds.enabled=true, or install klamm-crds first.
type: application
version: 0.5.0-dev
appVersion: "0.5.0-dev"
kubeVersion: ">=1.33.0-0"
keywords: [kafka, streaming, operator]
annotations:
  artifacthub.io/license: Apache-2.0
  artifacthub.io/operator: "true"
  artifacthub.io/operatorCapabilities: Basic Install
  artifacthub.io/category: streaming-messaging
