# Number of operators. One is active, the others are on standby.
replicas: 2

image:
  repository: metastore-operator
  # If empty, the version of the chart.
  tag: ""
  # Digest such as sha256:…, which is used instead of the tag.
  digest: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# Image of the members of clusters that do not specify one; the tag is the version of the cluster. Running members get a changed
# image together with the next change of their pods.
memberImage: metastore

# Whether the operator manages clusters in all namespaces, which needs permissions in all of them. By default it manages the namespace
# of this release.
allNamespaces: false

# Namespaces that the operator manages instead of that of this release, with a Role in each. They must exist before the installation.
watchNamespaces: []

# Whether the operator is allowed to list and watch all Secrets, of which it then reads only the metadata. With it idle clusters cost
# no requests to the API server. Without it the operator asks for each Secret of a cluster every 30 seconds.
watchSecrets: false

# Whether the operator is allowed to read Nodes and PersistentVolumes, which needs a ClusterRole. With it the leader leaves a cordoned
# node, and a member whose local volume was on a deleted node is rebuilt. Without it the status names the command for that.
watchNodes: false

# Number of clusters that are reconciled concurrently, for each of the watchNamespaces.
concurrency: 8

# Log filter.
log: info

crds:
  # Whether this chart installs and upgrades the CRDs. They remain when the chart is uninstalled.
  create: true
  # Whether the ValidatingAdmissionPolicies that enforce `deletionProtection` are installed with the CRDs. They remain, too.
  deletionPolicies: true

monitoring:
  # Whether to create a PodMonitor for the operator, and alerts about it and all its clusters. Needs the Prometheus operator. The alerts
  # about the members of a cluster are enabled by its `spec.monitoring`.
  enabled: false
  # Labels of these objects, by which Prometheus selects them.
  labels: {}
  # URL of the page that explains the alerts, also those about members: a copy of docs/en/runbooks.md or docs/zh/runbooks.md that your
  # team can open. Each alert then links to its heading. If empty, alerts have no link.
  runbooks: ""

# Labels and annotations of the pods, also that of `helm test`.
podLabels: {}
podAnnotations: {}
# More environment variables of the operator, as in a container: `- { name: HTTPS_PROXY, value: "http://proxy.example:3128" }`.
extraEnv: []
serviceAccount:
  annotations: {}

resources:
  requests: { cpu: 20m, memory: 64Mi }
  limits: { memory: 256Mi }

nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""

# Names of the Deployment and all other objects: by default the name of the release, followed by that of the chart if the release's
# name does not contain it. `nameOverride` takes the place of the chart's name, `fullnameOverride` of the whole. After an upgrade that
# changes them, the new operator takes over about 30 seconds after the old one has exited.
nameOverride: ""
fullnameOverride: ""
