name: iso-27001
title: ISO/IEC 27001:2022, Annex A
covers: >-
  The listed controls of the 93 in Annex A, as far as they concern this vault. The management system of clauses 4 to 10 is left out.
  The standard sets no bounds: those in this profile are examples, to be replaced by the organisation's own.
  Numbers and subjects were compared with public lists of Annex A, not with the standard's text.
controls:
  - id: A.5.3
    subject: Duties that conflict are kept apart
    checks:
      - {check: split-knowledge, with: {threshold: 2}}
      - {check: approval, with: {operation: destroy, quorum: 1}}
      - {check: approval, with: {operation: grant, quorum: 1}}
    outside: Which duties conflict, and that different names are different people.
  - id: A.5.9
    subject: Assets are listed with their owners
    checks:
      - {check: key-described}
    outside: All assets but the keys in this vault.
  - id: A.5.15
    subject: Access follows rules
    checks:
      - {check: grants-narrow}
    outside: The policy, and that the grants follow it.
  - id: A.5.16
    subject: Identities are managed from beginning to end
    checks:
      - {check: grants-current}
    outside: How people are identified, and how the cluster's administrators hear that somebody has left.
  - id: A.5.17
    subject: Secrets for authentication are handed out and kept with care
    checks:
      - {check: credential-life, with: {max: 1y}}
    outside: How people get and keep their keys, tokens and passphrases.
  - id: A.5.18
    subject: Rights are given, reviewed and taken away
    checks:
      - {check: approval, with: {operation: grant, quorum: 1}}
      - {check: grants-reviewed, with: {max: 1y}}
      - {check: grants-current}
    unchecked: Roles in certificates and the members of groups, which no review in the cluster covers.
  - id: A.5.24
    subject: The handling of incidents is planned
    outside: The plan, its roles and its rehearsals.
  - id: A.5.30
    subject: Systems are ready for a disruption
    checks:
      - {check: spare-custodian}
      - {check: custodians-drilled}
    outside: The aims of recovery, and the tests of the plan.
  - id: A.5.33
    subject: Records are protected from loss and falsification
    checks:
      - {check: log-agreed}
      - {check: logs-working}
    unchecked: The usage logs on the nodes' disks.
    outside: The archive, and how long records are kept.
  - id: A.6.1
    subject: People are screened
    outside: The checks of custodians and administrators.
  - id: A.7.1
    subject: Premises have secure boundaries
    outside: The rooms of nodes, HSMs, shares and backups.
  - id: A.8.2
    subject: Privileged rights are few and managed
    checks:
      - {check: administrators, with: {max: 5}}
      - {check: grants-narrow}
    outside: Whether each administrator needs the role, and who is root on the machines.
  - id: A.8.5
    subject: Authentication is as strong as the access demands
    checks:
      - {check: second-factor}
    outside: Which access demands which strength, and the settings of providers.
  - id: A.8.6
    subject: Capacity is watched
    checks:
      - {check: logs-working}
    unchecked: Processors, memory and the HSMs' load.
    outside: The planning.
  - id: A.8.10
    subject: What is no longer needed is deleted
    checks:
      - {check: key-erased, with: {within: 1d}}
    outside: Which keys are no longer needed, and their copies in older backups and exports.
  - id: A.8.13
    subject: Backups are made and tested
    checks:
      - {check: backup, with: {max: 7d}}
    outside: Where they are kept, and that a restore was rehearsed.
  - id: A.8.14
    subject: Systems are redundant
    checks:
      - {check: datacenters}
    outside: That the datacenters really are apart, with their power and networks.
  - id: A.8.15
    subject: Logs are written, protected and analysed
    checks:
      - {check: logs-working}
      - {check: log-agreed}
      - {check: use-recorded, with: {mode: durable}}
    outside: The analysis.
  - id: A.8.16
    subject: Systems are monitored for unusual behaviour
    outside: The monitoring, and who acts on it.
  - id: A.8.17
    subject: Clocks are synchronised
    outside: The time service of the nodes' machines.
  - id: A.8.24
    subject: Cryptography and its keys follow rules
    checks:
      - {check: key-strength, with: {bits: 112}}
      - {check: key-period, with: {max: 2y}}
      - {check: key-confined}
      - {check: split-knowledge, with: {threshold: 2}}
    outside: The organisation's rules, and the laws that apply.
