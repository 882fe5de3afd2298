# Values that take every branch which the defaults do not.
replicas: 5
image: {repository: registry.example/conclave, digest: "sha256:0000000000000000000000000000000000000000000000000000000000000000", pullSecrets: [registry]}
pinSecret: pins
joinSecret: tokens
config:
  seal: ceremony
  network: wan
  allow_tls12: true
  client_memory_mib: 512
  api: {names: [keys.example.com]}
  hsm: {fips: true}
  usage_log: {max_mib: 2000000}
  backup: {every: 24h, directory: /backup}
datacenters: [a, a, b, b, c]
storage: {size: 1Ti, className: fast}
antiAffinity: {required: false}
service: {type: LoadBalancer, annotations: {example.com/internal: "true"}}
nodeServices: {enabled: true}
restartAfterSeconds: 0
priorityClassName: vault
nodeSelector: {pool: vault}
tolerations: [{key: vault, operator: Exists}]
podAnnotations: {example.com/team: security}
extraVolumes: [{name: backup, persistentVolumeClaim: {claimName: backup}}]
extraVolumeMounts: [{name: backup, mountPath: /backup}]
kmip: {enabled: true}
apiNames: {extra: [vault.example.com, 192.0.2.10, "2001:db8::1"]}
backups: {enabled: true, size: 1Ti, className: remote}
user: {fromPlatform: true}
stopDelaySeconds: 0
extraEnv: [{name: GOMAXPROCS, value: "2"}]
extraEnvFrom: [{secretRef: {name: proxy}}]
extraContainers: [{name: upload, image: registry.example/upload, volumeMounts: [{name: backups, mountPath: /backups}]}]
extraInitContainers: [{name: proxy, image: registry.example/proxy, restartPolicy: Always}]
