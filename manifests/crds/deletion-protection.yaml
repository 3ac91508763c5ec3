# Denies deleting a Cluster that has deletionProtection, and deleting the Klamm CRDs. Deleting a CRD deletes all its
# resources and, depending on their deletion policies, their data. Namespace deletion is not blocked.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: klamm-deletion-protection
  annotations: {helm.sh/resource-policy: keep}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - {apiGroups: [klamm.io], apiVersions: ["*"], resources: [clusters], operations: [DELETE]}
  variables:
    - name: isProtected
      expression: has(oldObject.spec.deletionProtection) && oldObject.spec.deletionProtection
    - name: isNamespaceGoing
      expression: namespaceObject != null && has(namespaceObject.metadata.deletionTimestamp)
  validations:
    - expression: "!variables.isProtected || variables.isNamespaceGoing"
      messageExpression: >-
        'Cluster ' + oldObject.metadata.name + ' is protected from deletion; hint: set spec.deletionProtection to false first'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: klamm-deletion-protection
  annotations: {helm.sh/resource-policy: keep}
spec:
  policyName: klamm-deletion-protection
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: klamm-kinds
  annotations: {helm.sh/resource-policy: keep}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [apiextensions.k8s.io]
        apiVersions: ["*"]
        resources: [customresourcedefinitions]
        operations: [DELETE]
  matchConditions:
    - name: is-klamms
      expression: oldObject.spec.group == 'klamm.io'
  validations:
    - expression: >-
        has(oldObject.metadata.annotations) && 'klamm.io/deletion' in oldObject.metadata.annotations
        && oldObject.metadata.annotations['klamm.io/deletion'] == 'allowed'
      messageExpression: >-
        'deleting ' + oldObject.metadata.name + ' would delete all its resources and, depending on their deletion policies, their data; hint: kubectl annotate crd ' + oldObject.metadata.name + ' klamm.io/deletion=allowed'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: klamm-kinds
  annotations: {helm.sh/resource-policy: keep}
spec:
  policyName: klamm-kinds
  validationActions: [Deny]
