# The classes and grants that TestADecade adds to the packaged policy. The test appends most of the keys.
folders: {exclude: [payments]} # the packaged policy has its grant
classes:
  - name: rewrapped
    lease: leased
    usage_log: durable
    rotate_every: 90d
    originator_period: 1y
    auto_destroy: 90d
    protect_in_use: 90d
    min_destroy_wait: 30d
  - name: tokens
    lease: leased
    usage_log: durable
    rotate_every: 90d
    publish_before: 2d
    originator_period: 1y
    certificate_life: 90d
    data_lifetime: 90d
    auto_destroy: 90d
    protect_in_use: 30d
    min_destroy_wait: 30d
  # A convergent key is never rotated on a schedule, so an originator period would stop it.
  - name: searchable
    lease: leased
    usage_log: durable
    auto_destroy: 90d
    protect_in_use: 90d
    min_destroy_wait: 30d

grants:
  - {who: archiver, actions: [encrypt, mac, encapsulate], path: archive, review_after: 1y}
  - {who: yearly, actions: [decrypt, verify-mac, decapsulate, derive], path: archive, review_after: 1y}
  - {who: yearly, actions: [decrypt], path: ledger, review_after: 1y}
  - {who: ledger, actions: [encrypt, decrypt, rewrap], path: ledger, review_after: 1y}
  - {who: shop, actions: [user], path: shop, review_after: 1y}
  - {who: web, actions: [issue], path: pki, review_after: 1y}
  - {who: payouts, actions: [sign], path: treasury, review_after: 1y}

keys:
  - {name: ledger/invoices, algorithm: aes-256-gcm, class: rewrapped}
  - {name: ledger/contracts, algorithm: aes-256-gcm, class: rewrapped}
  - {name: shop/releases, algorithm: ecdsa-secp256k1, class: pinned}
  - {name: shop/address, algorithm: ecdsa-secp256k1, class: signing} # a mistake, of which an alert must warn in time
