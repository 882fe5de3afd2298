name: pci-dss-4
title: PCI DSS v4.0.1
covers: >-
  Requirements 3.6, 3.7 and 12.3.3, and those of 7, 8 and 10 that are listed, as far as they concern this vault. All other requirements, and all other systems, are left out: the operating systems of the nodes too.
  Where the standard leaves a bound to the entity, the one in this profile is an example.
  Numbers and subjects were compared with public catalogs of v4.0, not with the Council's text of v4.0.1.
controls:
  - id: 3.6.1
    subject: Keys for stored account data are protected from disclosure and misuse
    checks:
      - {check: split-knowledge, with: {threshold: 2}}
      - {check: key-confined}
    unchecked: That each key which wraps data keys outside the cluster is as strong as they are, and is kept apart from them.
    outside: The written procedures, and that no more custodians and places exist than are needed.
  - id: 3.6.1.1
    subject: A service provider describes its cryptographic architecture
    checks:
      - {check: key-described}
    outside: The document itself, with protocols, devices and their places, and that test and production share no keys.
  - id: 3.6.1.2
    subject: Secret and private keys are stored only wrapped, in a secure device, or as shares
    checks:
      - {check: split-knowledge, with: {threshold: 2}}
      - {check: key-generated}
      - {check: key-confined}
    unchecked: The disks were not read. Conclave stores keys wrapped under the master key.
    outside: How programs keep the data keys that they are given.
  - id: 3.6.1.3
    subject: As few custodians as possible can reach key components in clear
    outside: Whether each custodian is needed, and who else can reach a share. The minutes of the ceremony name the custodians.
  - id: 3.6.1.4
    subject: Keys are kept in as few places as possible
    checks:
      - {check: key-generated}
      - {check: key-confined}
    outside: Whether each node and each copy of a backup is needed.
  - id: 3.7.1
    subject: Strong keys are generated
    checks:
      - {check: key-strength, with: {bits: 112}}
      - {check: key-approved}
      - {check: key-generated}
    unchecked: The quality of the HSMs' random generators.
    outside: The written policy and procedure.
  - id: 3.7.2
    subject: Keys are distributed securely
    checks:
      - {check: key-confined}
    outside: The written procedure, and how shares and data keys reach their holders.
  - id: 3.7.3
    subject: Keys are stored securely
    checks:
      - {check: split-knowledge, with: {threshold: 2}}
      - {check: node-hardware}
    outside: The written procedure, and where shares and PINs are kept. This profile asks for hardware; the standard also admits other ways.
  - id: 3.7.4
    subject: Keys are changed at the end of a defined cryptoperiod
    checks:
      - {check: key-period, with: {max: 2y}}
    outside: The written procedure, and which cryptoperiod the entity has defined for each kind of key, and why.
  - id: 3.7.5
    subject: Old, weakened and compromised keys are retired, replaced or destroyed
    checks:
      - {check: key-period, with: {max: 2y}}
      - {check: split-knowledge, with: {threshold: 2}}
    outside: The written procedure, that every suspicion was reported, and that keys were replaced when somebody left who knew a component.
  - id: 3.7.6
    subject: Manual work with keys in clear needs split knowledge and dual control
    checks:
      - {check: split-knowledge, with: {threshold: 2}}
      - {check: custodians-independent}
    outside: The written procedure, that the custodians' declarations are true, and that each keeps the share to himself. Keys that were in clear before an import.
  - id: 3.7.7
    subject: Nobody substitutes a key without authority
    checks:
      - {check: approval, with: {operation: rotate, quorum: 1}}
      - {check: log-agreed}
    outside: The written procedure, and that programs ask for the right key.
  - id: 3.7.8
    subject: Custodians formally accept their duties
    outside: The signed forms. A custodian's signature in a ceremony confirms a share, and no duties.
  - id: 3.7.9
    subject: A service provider tells customers how to handle keys that it shares with them
    outside: The guidance, and that customers got it.
  - id: 7.2.2
    subject: Users have the least privileges that their work needs
    checks:
      - {check: grants-narrow}
      - {check: administrators, with: {max: 5}}
    outside: Whether each right fits its holder's job.
  - id: 7.2.3
    subject: Privileges are approved by people with authority
    checks:
      - {check: approval, with: {operation: grant, quorum: 1}}
    unchecked: Rights that were given before the rule was made.
    outside: That the approvers have that authority.
  - id: 7.2.4
    subject: Accounts and their rights are reviewed every six months
    checks:
      - {check: grants-reviewed, with: {max: 184d}}
    unchecked: Roles in certificates and the members of groups, which no review in the cluster covers.
    outside: That management has acknowledged the result.
  - id: 8.2.1
    subject: Every user has an identity of his own
    outside: That each name belongs to one person. The cluster knows names and keys, not people.
  - id: 8.2.5
    subject: Those who leave lose their access at once
    checks:
      - {check: grants-current}
    outside: Who has left. Compare the list of staff with the certificates, the tokens and the providers' accounts.
  - id: 8.2.6
    subject: Accounts that were not used for 90 days are disabled
    unchecked: When each identity last called. The usage logs have uses of keys, and not every call.
  - id: 8.4.1
    subject: Administrative access that is not at the console needs several factors
    checks:
      - {check: second-factor}
    unchecked: Other administrative calls, for which a certificate is enough.
    outside: The factors that guard the way to the cluster, and the logins to its machines.
  - id: 8.6.3
    subject: Passwords of programs' accounts are changed from time to time, and are hard to guess
    checks:
      - {check: credential-life, with: {max: 1y}}
    unchecked: Credentials of foreign authorities and providers. The cluster has no passwords, so this profile takes its certificates and tokens for them.
    outside: The risk analysis that sets the period.
  - id: 10.2.1
    subject: This vault's audit logs are switched on and working
    checks:
      - {check: logs-working}
      - {check: log-agreed}
      - {check: use-recorded, with: {mode: durable}}
  - id: 10.3.2
    subject: Audit logs cannot be changed by individuals
    checks:
      - {check: log-agreed}
      - {check: logs-working}
    unchecked: The usage logs on the nodes' disks.
    outside: Who has access to the machines.
  - id: 10.3.3
    subject: Audit logs are promptly copied to a central place
    checks:
      - {check: use-recorded, with: {mode: forwarded}}
      - {check: logs-working}
    outside: The receiver and its protection. The cluster shows forwarding only where a class demands it, so look at the nodes' settings too.
  - id: 10.3.4
    subject: A change of an audit log raises an alert
    checks:
      - {check: log-agreed}
      - {check: logs-working}
    unchecked: The records on the disks and in the archive, which only a verification reads.
    outside: That the logs are verified regularly, and that the alerts reach somebody.
  - id: 10.4.1
    subject: Logs are reviewed every day
    outside: The reviews, and the tools that do them.
  - id: 10.5.1
    subject: Audit logs are kept for twelve months, and three are at hand
    unchecked: How far the logs on the nodes reach back.
    outside: The archive.
  - id: 10.6.1
    subject: Clocks are synchronised
    outside: The time service of the nodes' machines.
  - id: 10.7.2
    subject: Failures of critical security controls are noticed, reported and handled
    checks:
      - {check: logs-working}
    outside: That monitoring raises an alarm, and that somebody acts on it.
  - id: 12.3.3
    subject: The cryptography in use is listed and reviewed every year
    checks:
      - {check: key-described}
      - {check: key-approved}
    outside: The yearly review, the cipher suites and protocols of all systems, and the plan for algorithms that grow weak.
