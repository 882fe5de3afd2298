name: ccss
title: CryptoCurrency Security Standard (CCSS) v9.0
covers: >-
  All ten aspects, for the keys in this vault. Aspects are not broken down into their single requirements, so the report says nothing about Level I, II or III.
  Bounds are this profile's choice.
  Numbers and subjects were compared with public copies of the table of v9.0. There is a v9.1, which was not compared.
controls:
  - id: "1.01"
    subject: Keys are generated in secret and cannot be guessed
    checks:
      - {check: key-generated}
      - {check: key-strength, with: {bits: 128}}
    unchecked: The HSMs' random generators and their entropy.
    outside: The validation of the method and of the software before it is run.
  - id: "1.02"
    subject: Wallets are set up with fitting signers, spare keys and places
    outside: How wallets are built from keys. The custodians' shares of the master key are no multi-signature wallet.
  - id: "1.03"
    subject: Keys are stored encrypted, and have backups
    checks:
      - {check: split-knowledge, with: {threshold: 2}}
      - {check: backup, with: {max: 7d}}
      - {check: spare-custodian}
    unchecked: The disks were not read. Conclave stores keys wrapped under the master key.
    outside: Where backups and shares lie, who can reach them, their seals, and their protection from fire and water.
  - id: "1.04"
    subject: Access to keys is granted and revoked in order, with a trail
    checks:
      - {check: approval, with: {operation: grant, quorum: 1}}
      - {check: grants-current}
      - {check: grants-narrow}
      - {check: log-agreed}
    outside: The checklists for people who come and go, and the channels by which requests are made.
  - id: "1.05"
    subject: Keys are used only in a trusted place, by checked people
    checks:
      - {check: key-confined}
      - {check: node-hardware}
    unchecked: The factors that each use of a key needs, and the nonces of signatures.
    outside: The checks of operators, and of amounts and destinations before something is signed.
  - id: "1.06"
    subject: Keys are removed from media for good
    checks:
      - {check: key-erased, with: {within: 1d}}
    outside: The policy, and the records of wiped and destroyed media.
  - id: "2.01"
    subject: Security is tested and audited by others
    outside: Penetration tests, audits, and reviews of smart contracts.
  - id: "2.02"
    subject: Actions are logged, and the logs are copied and watched
    checks:
      - {check: logs-working}
      - {check: log-agreed}
      - {check: use-recorded, with: {mode: durable}}
    unchecked: How far the logs reach back, and their copies on another server.
    outside: The watching of logs and of the chain, and who acts on an alarm.
  - id: "2.03"
    subject: Management answers for security, risks and suppliers
    outside: The named executive, the threat model, and the reviews of suppliers.
  - id: "2.04"
    subject: There is an inventory of keys, and a plan for their compromise
    checks:
      - {check: key-described}
    outside: The plan, its rehearsals, and the yearly review of the inventory.
