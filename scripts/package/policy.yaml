# A first policy for a production cluster. Put in your own names, keep the
# file in Git, and apply it as described in: conclave help production
# For all fields, see: conclave help policy

# Add the ID from "conclave status", so that no other cluster accepts the file.
# cluster: ID

# The first three classes rotate their keys without a person.
classes:
  # For data that you keep. A version encrypts for at most a year, and
  # decrypts until you destroy it. It is not for a blind index, whose old
  # versions must go on computing MACs.
  - name: stored
    lease: leased
    usage_log: durable
    rotate_every: 90d
    originator_period: 1y
    min_destroy_wait: 30d

  # Only for data that expires on your own servers: OLD VERSIONS ARE DESTROYED.
  # data_lifetime must cover the data, cached data keys and your backups of it.
  # Not for cookies or links: one that comes back late keeps its version. Then
  # lengthen data_lifetime, or erase on a fixed date with key destroy
  # --override-in-use.
  # Once the rule for destroy is in force, creating such a class needs approval.
  - name: expiring
    lease: leased
    usage_log: durable
    rotate_every: 30d
    originator_period: 1y
    data_lifetime: 90d
    auto_destroy: 90d
    protect_in_use: 30d
    min_destroy_wait: 30d

  # For signatures whose verifiers fetch the whole key set at least daily.
  # A verifier that pins one public key would fail at the first rotation.
  - name: signing
    lease: leased
    usage_log: durable
    rotate_every: 90d
    publish_before: 2d
    originator_period: 1y
    # A version that has signed this recently cannot be destroyed.
    protect_in_use: 30d
    min_destroy_wait: 30d

  # For signing keys whose verifiers know one public key, such as AWS clients
  # or a blockchain address. No date replaces or ends a key in this class.
  # Keep funds in a wallet instead: conclave help wallets
  - name: pinned
    lease: leased
    usage_log: durable
    protect_in_use: 30d
    min_destroy_wait: 30d

# Each member needs a credential before you apply the file.
groups:
  - {name: payments, members: [app]}
  - {name: officers, members: [alice, bob, carol]}

grants:
  - who: "@payments"
    actions: [sign, verify, encrypt, decrypt, rewrap]
    path: payments

# An administrator can use every key alone, without a grant or an approval.
# To keep an administrator's own credential from using keys, remove the "# "
# from the lines below, and have one entry for each administrator.
# For what that costs, see: conclave help production
#
# denies:
#   - who: administrator/admin
#     actions: [decrypt, datakey, sign, mac, derive, decapsulate, kmip-get,
#       kmip-decrypt, issue, set-networks, encrypt, rewrap, verify-mac,
#       kmip-encrypt]
#     path: "*"
#   - who: administrator/ben
#     actions: [decrypt, datakey, sign, mac, derive, decapsulate, kmip-get,
#       kmip-decrypt, issue, set-networks, encrypt, rewrap, verify-mac,
#       kmip-encrypt]
#     path: "*"

keys:
  - {name: payments/eu, algorithm: ecdsa-p256, class: signing}
  - {name: payments/cards, algorithm: aes-256-gcm, class: stored}

# Keep this section last, and leave it out of the first run: its rules also
# apply to the rest of the file.
#
# A rule without groups is for the custodians, who approve with the files that
# hold their shares. Keep more approvers than the quorum.
# See: conclave help approvals
approvals:
  - {operation: destroy, quorum: 2}
  - {operation: export, quorum: 2}
  # This covers grants, group members, and new credentials for others.
  # Officers approve with their certificates, and can lower this rule. Whatever
  # gives the right sign-off also needs the approvals to destroy.
  - {operation: grant, quorum: 2, groups: [officers]}
