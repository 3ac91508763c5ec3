# Denies deleting a resource that has deletionProtection, and deleting the Klamm CRDs. Deleting a CRD deletes all its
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
      - apiGroups: [klamm.io]
        apiVersions: ["*"]
        resources: [clusters, topics, consumergroups, users, schemas] # generated: kinds with deletionProtection
        operations: [DELETE]
  variables:
    - name: isProtected
      expression: has(oldObject.spec.deletionProtection) && oldObject.spec.deletionProtection == true
    - name: isNamespaceGoing
      expression: namespaceObject != null && has(namespaceObject.metadata.deletionTimestamp)
  validations:
    - expression: "!variables.isProtected || variables.isNamespaceGoing"
      messageExpression: >-
        request.kind.kind + ' ' + oldObject.metadata.name + ' is protected from deletion; hint: if you mean to delete it, set spec.deletionProtection to false first'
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
        'deleting ' + oldObject.metadata.name + ' would delete all its resources and, depending on their deletion policies, their data; hint: uninstalling the operator does not need this. To give up the data, annotate the CRD with klamm.io/deletion=allowed'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: klamm-kinds
  annotations: {helm.sh/resource-policy: keep}
spec:
  policyName: klamm-kinds
  validationActions: [Deny]
---
# An operator with watchNamespaces removes its finalizers through a Role in each namespace. When the namespace is deleted,
# this keeps the Role and its binding until the namespace controller reports that none of those finalizers is left. The
# controller's first attempt is always refused, because it has reported nothing yet. Other users are not affected.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: klamm-operator-access
  annotations: {helm.sh/resource-policy: keep}
spec:
  failurePolicy: Ignore
  matchConstraints:
    objectSelector:
      matchLabels: {klamm.io/removes-finalizers: "true"}
    resourceRules:
      - {apiGroups: [rbac.authorization.k8s.io], apiVersions: ["*"], resources: [roles, rolebindings], operations: [DELETE]}
  matchConditions:
    - name: is-namespace-controller
      expression: >-
        request.userInfo.username in ['system:serviceaccount:kube-system:namespace-controller', 'system:kube-controller-manager']
  variables:
    - name: reported
      expression: >-
        has(namespaceObject.status.conditions) ? namespaceObject.status.conditions.filter(it, it.status == 'True') : []
  validations:
    - expression: >-
        !has(namespaceObject.metadata.deletionTimestamp)
        || (variables.reported.exists(it, it.type == 'NamespaceDeletionContentFailure')
        && !variables.reported.exists(it, it.type == 'NamespaceFinalizersRemaining' && it.message.contains('klamm.io/policy')))
      message: the Klamm operator needs this until it has removed its finalizers from the namespace's resources
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: klamm-operator-access
  annotations: {helm.sh/resource-policy: keep}
spec:
  policyName: klamm-operator-access
  validationActions: [Deny]
