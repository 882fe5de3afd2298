# A node of Conclave. What each line means, and all others: conclave help settings
# conclave init and conclave join write /etc/conclave/node.yaml: see conclave help first-cluster
# This example is for writing that file yourself, for example with configuration management.
node: n1
data_dir: /var/lib/conclave/data
api:     {bind: 10.0.0.1:7443}       # clients call here
cluster: {bind: 10.0.0.1:7444}       # the other nodes call here
hsm:
  pin: {file: /etc/conclave/pin}     # is made at the first start; see: conclave help pins
# Mount another disk at /var/backups/conclave, and create its subdirectory archive; see: conclave help backup
backup:  {every: 24h, directory: /var/backups/conclave}
archive: {every: 10m, directory: /var/backups/conclave/archive}
# join: {token_file: /etc/conclave/join.token}   # on every node but the first
