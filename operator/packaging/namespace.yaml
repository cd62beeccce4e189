# zab-operator @VERSION@ with its CRDs.
#   Install or upgrade:  kubectl apply --server-side --filename install.yaml
#   Uninstall:           kubectl delete --filename install.yaml --selector app.kubernetes.io/name=zab-operator
# Uninstalling keeps all ensembles. Without the selector it keeps them too, and reports an error for each CRD.
apiVersion: v1
kind: Namespace
metadata:
  name: zab-system
---
# Deleting the namespace would delete the volumes of the ensembles in it.
# The finalizers keep this policy in effect after `kubectl delete`, so the command is safe to repeat.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: keep-namespace.zab.dev
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
  finalizers: [zab.dev/keep-ensembles]
spec:
  failurePolicy: Fail
  paramKind: { apiVersion: v1, kind: PersistentVolumeClaim }
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [namespaces]
        resourceNames: [zab-system]
        operations: [DELETE]
  validations:
    - expression: has(params.metadata.deletionTimestamp)
      reason: Forbidden
      messageExpression: >-
        'the namespace is kept, because it has the PVC ' + string(params.metadata.name) + ' of an ensemble. If you are
        uninstalling the operator, this is expected. To delete the namespace, first delete its ensembles and their PVCs'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: keep-namespace.zab.dev
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
  finalizers: [zab.dev/keep-ensembles]
spec:
  policyName: keep-namespace.zab.dev
  validationActions: [Deny]
  paramRef:
    namespace: zab-system
    selector:
      matchExpressions: [{ key: zab.dev/ensemble, operator: Exists }]
    parameterNotFoundAction: Allow
