# Written by kleeblatt init --containers. Apply it with: kubectl apply -k .
#
# The names of the ConfigMap and the Secret get a hash of their content, so applying a change replaces the pods.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [deployment.yaml]
configMapGenerator:
  - name: kleeblatt
    files: [node.yaml=kleeblatt.yaml]
secretGenerator:
  - name: kleeblatt
    envs: [.env]
