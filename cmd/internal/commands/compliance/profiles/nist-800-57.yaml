name: nist-800-57
title: NIST SP 800-57 Part 1 Rev. 5
covers: >-
  The listed sections, for the keys in this vault. The publication is guidance and has no numbered controls, so the numbers are those of its sections.
  Bounds that it does not set are this profile's choice.
  Sections 5.5, 8.2.3, 8.3.5 and 9.1 to 9.5 were not seen in Rev. 5 itself: their numbers follow from the draft of Rev. 6, whose chapters are one lower. Compare them before you cite them.
controls:
  - id: "5.2"
    subject: A key serves one purpose
    checks:
      - {check: key-described}
    outside: That programs use each key for its stated purpose only.
  - id: "5.3"
    subject: Keys have limited cryptoperiods
    checks:
      - {check: key-period, with: {max: 2y}}
    unchecked: The periods for processing what was protected. Section 5.3.6 suggests a period for each type of key, up to three years for signing; this profile takes two for all.
    outside: The weighing of risks that sets each period.
  - id: "5.5"
    subject: A compromise is made unlikely, and its harm is limited
    checks:
      - {check: split-knowledge, with: {threshold: 2}}
      - {check: key-confined}
      - {check: grants-narrow}
    outside: That people notice and report a compromise.
  - id: "5.6"
    subject: Algorithms and key sizes are strong enough
    checks:
      - {check: key-approved}
      - {check: key-strength, with: {bits: 112}}
    outside: Whether the strength lasts for as long as the data need protection.
  - id: 5.6.3
    subject: The keys that make new protection have a strength and an algorithm that are acceptable today
    checks:
      - {check: key-acceptable}
      - {check: key-strength, with: {bits: 112}}
  - id: 6.2.2
    subject: Stored keys stay available, whole and secret
    checks:
      - {check: node-hardware}
      - {check: split-knowledge, with: {threshold: 2}}
      - {check: backup, with: {max: 7d}}
    outside: The modules' FIPS 140 certificates, and the rooms that they stand in.
  - id: "7"
    subject: Keys pass through defined states, and each transition is recorded
    checks:
      - {check: log-agreed}
    unchecked: The transitions were not replayed from the log. Every node enforces them when they happen.
  - id: 8.1.5
    subject: Keys are generated and distributed securely
    checks:
      - {check: key-hardware}
      - {check: key-confined}
    outside: That the devices and their random generators are validated.
  - id: 8.2.2
    subject: Operations go on when keys are lost
    checks:
      - {check: backup, with: {max: 7d}}
      - {check: spare-custodian}
      - {check: custodians-drilled}
    outside: Where backups are kept, and that a restore was rehearsed.
  - id: 8.2.3
    subject: Keys are replaced in time
    checks:
      - {check: key-period, with: {max: 2y}}
    unchecked: The age of the master key.
  - id: 8.3.4
    subject: Keys that are no longer needed are destroyed with all copies
    checks:
      - {check: key-erased, with: {within: 1d}}
    outside: Which keys are no longer needed, and their copies in older backups and exports.
  - id: 8.3.5
    subject: Keys are revoked, and those who rely on them are told
    outside: The notices to those who hold a public key. The cluster only stops its own use.
  - id: "9.1"
    subject: Access to keys is controlled, and callers are authenticated
    checks:
      - {check: grants-narrow}
      - {check: grants-current}
      - {check: administrators, with: {max: 5}}
    outside: How people are identified before they get a credential.
  - id: "9.2"
    subject: Keys and certificates are kept in an inventory
    checks:
      - {check: key-described}
    unchecked: Certificates, and whether each owner is still there.
    outside: The policy for the inventory, and that owners are told of an end or a compromise.
  - id: "9.3"
    subject: People answer for their duties, and what is done with a key can be traced
    checks:
      - {check: use-recorded, with: {mode: durable}}
      - {check: logs-working}
      - {check: log-agreed}
    outside: That people know their duties, and that nobody shares a credential.
  - id: "9.4"
    subject: Key management is audited
    outside: The audits of plans, mechanisms and people's actions.
  - id: "9.5"
    subject: Key management survives a disaster or a compromise
    checks:
      - {check: datacenters}
      - {check: backup, with: {max: 7d}}
      - {check: spare-custodian}
    outside: The plans for recovery.
