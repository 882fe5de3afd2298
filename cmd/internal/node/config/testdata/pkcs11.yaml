# A node whose keys live on a PKCS#11 token. Everything else is as in node.yaml.
node: n1
data_dir: data
api:
  bind: 127.0.0.1:7443
cluster:
  bind: 127.0.0.1:7444

# A node with a device must name its seal mode. With peers, an attacker who controls the node can copy every key.
seal: ceremony

# The HSM that keeps the node's keys. If it does not open the node does not start: nothing falls back to the embedded token.
hsm:
  type: pkcs11
  # The most key versions that stay unwrapped in the device. 0 or absent: 10000.
  cache_keys: 1000
  # Raise it to try a PIN once more that the device has refused.
  pin_retry: 0
  # The token, made with "conclave hsm init" or with the vendor's tool. "conclave init" (or joining) puts the node's keys on it.
  pkcs11:
    # The vendor's PKCS#11 module, as an absolute path.
    module: /usr/lib/softhsm/libsofthsm2.so
    # The token's label. With serial, both must match.
    token: conclave-n1
    # The token's serial number: needed where two tokens have the same label.
    serial: 0a1b2c3d4e5f6071
    # How many operations the device does at a time. 0 or absent: twice the number of processors.
    sessions: 8
    # Variables that the module reads, set before it is loaded. Never a PIN.
    environment:
      # Where SoftHSM finds its configuration.
      SOFTHSM2_CONF: /etc/conclave/softhsm2.conf
  # The user PIN of the token.
  pin:
    file: token.pin

# Backups may go to a program, which gets each file on its standard input.
backup:
  every: 24h
  # {name} stands for the file's name. The program must end with 0 only when it has all of it.
  command: [restic, backup, --stdin, --stdin-filename, "{name}"]

# An archive that programs keep.
archive:
  # Gets each file on its standard input. {name} is the file's path in the archive.
  write: [rclone, rcat, "store:conclave/{name}"]
  # Prints a file. Only what was read back counts as archived.
  read: [rclone, cat, "store:conclave/{name}"]
