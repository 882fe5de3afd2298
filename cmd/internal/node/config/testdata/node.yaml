# A node of a Conclave cluster. Only node, data_dir, api.bind, cluster.bind and hsm.pin are needed; every other field shows its
# default or an example. An unknown field is an error. Relative paths are relative to the folder of this file.

# The node's name in the cluster, for ever: a DNS label (a-z, 0-9, '-').
node: n1
# A tag that tells where the node stands. Default: dc1.
datacenter: fra1
# true: this node leads whenever it can, or another one with the same setting. Set it on the nodes of the datacenter from which most changes come:
# each change asks the leader first. Default: false.
prefer_leader: true
# true: this node is the cluster's witness. It votes, so that two datacenters survive the loss of one, and keeps the log; it never holds a share, uses no key and
# serves no client. It cannot be changed once the node has joined. Default: false.
witness: false
# Everything the node keeps: token, log, snapshots. Made (mode 0700) by "conclave init" or by joining.
data_dir: data

# Where clients call. bind is what the node listens on; advertise is what others are told, and defaults to bind.
api:
  bind: 0.0.0.0:7443
  advertise: n1.vault.example:7443
  # Further names for the certificate, such as those of a load balancer.
  names: [vault.example, 192.0.2.10]
# true: clients may also use TLS 1.2, with ECDHE and AEAD cipher suites only. Default: false.
allow_tls12: false
# Where KMIP clients call. Without it the node does not serve KMIP.
kmip:
  bind: 0.0.0.0:5696 # host and port to listen on
# Certificates from a public CA, which the API port shows to HTTPS clients that ask for these names. Optional.
host_certificates:
  - host: xks.vault.example
    cert: xks.crt
    key: xks.key
# Where the node serves Tang over plain HTTP. Optional.
tang:
  bind: 0.0.0.0:7500
  advertise: n1.vault.example:7500
# Where the other nodes call (consensus and forwarding). Its address must be reachable from every node.
cluster:
  bind: 0.0.0.0:7444
  advertise: n1.vault.example:7444
# Where nodes exchange hints about each other, over TCP and UDP. Optional: without it there are no hints, and nothing else changes.
gossip:
  bind: 0.0.0.0:7445
  advertise: 192.0.2.11:7445

# The HSM that keeps the node's keys.
hsm:
  # soft: the embedded token, in a file sealed under the PIN. It needs nothing installed and is no hardware boundary.
  # pkcs11: a device behind a PKCS#11 module; see pkcs11.yaml beside this file. Default: soft.
  type: soft
  # true: this node uses FIPS-approved algorithms only, which keeps the whole cluster from making keys of others (secp256k1, X25519). It
  # speaks of algorithms: whether the module that computes them is validated is another question. Default: false.
  fips: false
  # Settings of the embedded token. sealed.yaml beside this file has those of a sealed keystore.
  soft:
    # How much work it is to try one PIN (argon2id, RFC 9106). Absent: the values shown.
    argon2:
      # Passes over the memory.
      passes: 3
      # KiB, at least 8 for each thread.
      memory_kib: 65536
      # Threads that work at the same time.
      threads: 2
  # Where the PIN comes from, exactly one of: file (mode 0600 or 0400), fd (an inherited file descriptor), prompt (true: ask on the
  # terminal). The PIN itself never stands in this file. A file that is not there when the token is made gets a random PIN. Keep it on
  # another disk than data_dir.
  pin:
    file: token.pin

# ceremony: custodians unseal the node after every start. persistent: the token keeps the master, and a restart needs only the PIN.
# Default: ceremony.
seal: ceremony

# Cluster addresses of nodes that moved while the whole cluster was down. Normally empty: the cluster itself knows its nodes.
peers:
  n2: n2.vault.example:7444
  n3: n3.vault.example:7444

# Read once, by a node that belongs to no cluster yet: the file with its one-time token (mode 0600), made by
# "conclave node token NAME". Leave it out on the node that founds the cluster.
join:
  token_file: join.token

# Overrides the timers of the consensus: lan or wan. By default they follow the measured round trips.
network: lan

# How many cores' worth of work all clients together get. Default (0): three quarters of the machine's.
capacity: 0

# The memory for clients' large requests, unread replies and streams, in MiB. Default (0): 256.
client_memory_mib: 0

# OpenTelemetry traces. Default: none.
traces:
  # The whole URL at which a collector takes OTLP over HTTP.
  endpoint: https://otel.example:4318/v1/traces
  # The authorities of an https endpoint. Default: the system's.
  ca_file: /etc/conclave/otel-ca.crt
  # The share of calls without a traceparent that are traced. Default: 0.
  sample: 0.01

# The program's own log, on stderr.
log:
  # debug, info, warn or error. Default: info.
  level: info
  # json or text. Default: json.
  format: json

# Compaction of the replicated log. 0 or absent: the defaults, 8192, 10240, 2m and 10m.
snapshot:
  # Entries since the last snapshot that make a new one.
  threshold: 8192
  # Entries kept behind a snapshot for nodes that are a little behind.
  trailing_logs: 10240
  # How often it is looked whether a snapshot is due; at least 1s.
  interval: 2m
  # The least time between two erasures of destroyed keys from this disk; 1s to 24h.
  erase_every: 10m

# The log of single uses of keys, on this node's own disk: DATA_DIR/usage.
usage_log:
  # The size of all its files together, in MiB; at least 64. An archive keeps it from being reached. After that
  # keys with a durable usage log are refused here, and uses of other keys are counted but not recorded. Absent: 8192.
  max_mib: 8192

# Has this node copy both logs elsewhere, and remove old files of its usage log; see: conclave help archive. Absent: it does neither.
archive:
  # Where they go: a folder on another disk or machine. Instead of it "write" and "read" name programs: see pkcs11.yaml.
  directory: /mnt/archive/conclave
  # How often what is new is copied. Full files go at once. Absent: 1h.
  every: 1h
  # How long the usage log stays on the node while there is room. Absent: 720h.
  keep: 720h
  # How long events of the lifecycle log stay on the node. They leave when enough nodes have them in archives. Absent: for ever.
  keep_events: 2160h

# Has this node save backups of the whole cluster by itself; only custodians can open them. Absent: it does not. One or two nodes that do it are enough.
# "conclave init" needs this section, or "backup: none".
backup:
  # The time between two backups. What takes a right away in between is beside the last one within a minute.
  every: 24h
  # Where they go: another disk, or a folder of another machine. Each is verified there. Instead of it "command" gives them to a program: see pkcs11.yaml.
  directory: /var/backups/conclave
  # How many stay there. Absent: 7.
  keep: 7

# Who is sent this node's events, uses and refusals; see: conclave help syslog. Absent: nobody.
syslog:
  - {name: siem, address: "siem.example:6514", ca: siem-ca.crt}
# The same as OCSF over HTTPS, or alerts for a chat; see: conclave help siem.
webhooks:
  - {name: hook, url: "https://siem.example/events", token_file: siem.token}
# The same in files that are rotated.
files:
  - {name: shipper, directory: shipped}
