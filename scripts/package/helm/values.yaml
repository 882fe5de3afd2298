# The steps from here to a cluster that serves: conclave help helm

# Nodes. A node that is added must join and be admitted, and one that goes must be removed first.
replicas: 3

# No image is published. Build one with scripts/image.sh, and push it to your registry.
image:
  repository: conclave
  tag: dev # as scripts/image.sh tags it by default; empty: the chart's appVersion
  digest: "" # sha256:…; it wins over the tag
  pullPolicy: IfNotPresent
  pullSecrets: [] # names

# Secrets that you make; each has a key for each pod, with the pod's name. The chart never sees their content.
pinSecret: "" # empty: NAME-pins
joinSecret: "" # empty: NAME-join. It is needed only while a node joins

# Settings of every node: conclave help settings. The chart itself sets node, data_dir, join, hsm.pin, api.bind and cluster.bind.
config: {}
  # seal: ceremony # the default is peers, but a pod with a PKCS #11 device must name its mode: conclave help device-boundary
  # hsm: {pin_retry: 1} # raise it to try a PIN once more that a PKCS #11 device has refused: conclave help pins

# Settings of single pods, which override config. Example: {conclave-0: {prefer_leader: true}}
nodeConfig: {}

# The datacenter of each pod, in order; nodes with the same word are lost together. This only tells Conclave: it does not place pods.
datacenters: []

storage:
  size: 20Gi # the usage log alone may take 8 GiB
  className: "" # empty: the default class

# A second claim for each pod, with daily backups and an archive of the logs. Tune them with config.backup and config.archive.
# You must set enabled. Choose it when you install, because an upgrade cannot change a StatefulSet's claims.
# With false, conclave init needs another config.backup, or config.backup: none, which accepts that the keys are lost with the
# volumes or with the Secret of the PINs.
backups:
  # enabled: true
  size: 50Gi # nothing is ever removed from the archive
  className: "" # empty: the default class. Prefer storage that does not fail together with the data volumes

user:
  id: 65532 # the pods' user, group and fsGroup. Do not change it once the volumes hold data
  fromPlatform: false # true: set none of them, because the platform assigns them, as OpenShift does

# A deleted pod keeps serving for this long, while services stop sending it requests. It needs Kubernetes 1.30.
stopDelaySeconds: 5

# Never two nodes on one machine. Give topology.kubernetes.io/zone for: never in one zone.
antiAffinity:
  required: true # false: only where possible; for trying it out
  topologyKey: kubernetes.io/hostname

# One address for the nodes that serve now.
service:
  type: ClusterIP
  annotations: {}

# An address for each node, sealed or not: for custodians and KMS plugins outside of Kubernetes.
nodeServices:
  enabled: false
  type: LoadBalancer
  annotations: {}

# The setting api.names: the nodes' certificates get the DNS names of the services above, and those in extra.
apiNames:
  enabled: true
  extra: [] # DNS names and IP addresses, such as those of a cloud load balancer

# KMIP at port 5696 of every node and of the services: conclave help kmip
kmip:
  enabled: false

# A node whose consensus does not answer for this long is restarted; 0: never. If it strikes all nodes at once, custodians must unseal.
restartAfterSeconds: 300

# No limit of memory: it would end all nodes at the same moment, since they hold the same state.
resources:
  requests: {cpu: 500m, memory: 512Mi}

clusterDomain: cluster.local
priorityClassName: ""
nodeSelector: {}
tolerations: []
podAnnotations: {}

# For certificates of syslog receivers and the like.
extraVolumes: []
extraVolumeMounts: []

# The env and envFrom of the node's container, and further containers of its pod, as Kubernetes defines them.
extraEnv: []
extraEnvFrom: []
extraContainers: []
extraInitContainers: []
