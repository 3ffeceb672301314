# One process stands in for all kubelets, which would send their requests in parallel.
apiVersion: config.kwok.x-k8s.io/v1alpha1
kind: KwokConfiguration
options:
  manageAllNodes: true
  nodeLeaseDurationSeconds: 40
  nodeLeaseParallelism: 100
  nodePlayStageParallelism: 100
  podPlayStageParallelism: 100
