// Package fsm is Conclave's state machine: the key catalog, the nodes, custodians and ceremonies, the certificates and the
// lifecycle log, as one deterministic function of the log of a Raft group.
//
// It is pure: no clock, no random, no I/O, no goroutine, no log line inside Apply. Whoever proposes decides (time, ids, key
// bytes, nonces) and the entry carries the decision; every replica then computes the same state, the same events and the
// same results, refusals included.
//
// It is not raft: vault/replica adapts a Machine to raft.FSM and writes the events to the journal. It is not authorisation
// either: vault decides who may propose. What must hold whoever proposes is enforced here: the state tables of NIST SP 800-57,
// names that are never reused, signatures of custodians, of approvers and of whoever issues a certificate, one-time tokens, request ids.
//
// The package is not split, because only Apply may change the state and a split would export the mutators. Readers use the
// methods of State and its views (State.Classes, State.Access, State.Issuers and others). The files, by domain:
//
//	the machine            machine, execution, rehearse, entry, result, errors, requests, actions, rights, limits
//	feature levels         level, levelgate, levellist, levelneeds
//	time, ids and text     clock, time, uuid, unicode
//	the state              state, entities, table, sorted, keyindex, counts, codec, canonical, digest, snapshot, restoration, delta,
//	                       keytable, storedkey, shortlist, requesttable, usetable, damage, readback
//	the lifecycle log      event, tree, floor, anchor
//	keys                   keys, keysettings, keystate, status, transitions, change, rotate, metadata, edits, import, export, copies,
//	                       revocation, move
//	kinds of key           keykind, keykindrefusals
//	Vault's API            derivation, mount, childtoken
//	KMIP                   object, objectcommands, objectnames, objectimport, objectclients
//	AWS's APIs and Tang    awscredential, tang, tangnetworks
//	dates and destruction  schedule, duecommand, ending, erasure, inuse, tombstone, finished, signoff, signoffgrant, reopen, steps,
//	                       rollover, autodestroy, renewal, renewaldates, renewalorder, versionlimit, stablemac
//	a version's fate       fate, fatecauses, fatereports, faterestore, fatelevels, fatedates, signoffrange, personalorder
//	a folder's retirement  retirement, retirementchoice, retirementsteps
//	classes                classes, classcommands, classcontrols, classorder, classvalid, admission, skipped
//	the use of keys        permit, distrust, lockdown, stolen, barriers, grace, gracewatch
//	use budgets            budget, budgetview, reserve, uses, useaccount, usecommands
//	issuers                issuer, issued, issuerssh, issuerstop, issuerswitch
//	wallets                wallet, walletfamilies, walletcommands, walletrules, walletorder, walletdecision, walletsign, transfer,
//	                       spends, walletwayout, walletvet, walletrescue, walletlimits, walletwithdrawals, wallethistory, walletstop,
//	                       allowances, amount, addresslists, addresslistcommands, walletagain, walletdestination, walletdifference,
//	                       walletmultisig, walletwarnings, walletrefusal, walletvalidity
//	misuse                 misuse, misuselimits, decoy
//	identities             identity, names, foreignname, normalise, certificates, bind, token, foreign, session, factor, securitykey,
//	                       bindbyname, credentialuse
//	grants and approvals   grants, grantchange, groups, hours, review, approvals, changerequest, basis, terms, walletterms, requestnotes,
//	                       requestreason, quorumend
//	passkeys               passkey, passkeyapproval
//	nodes                  nodes, capability, serving, authority, restart, view, leaselength
//	custodians             custody, custodians, independence, roster, ceremony, genesis, unseal, appointment, master, postquantum,
//	                       reappointment
//	restore and migration  epoch, held, again, taint, migration, addedaccess, eventdetail, replay, unaccounted, urgency
//
// Where a change goes
//
//	a command          a struct with its apply in the file of what it is about, and a row in actions.go: see Command. One about a key has key(), by which
//	                   vault/policy knows whose it is, and opens a barrier (Key.openBarrier). Tests say what else it lacks
//	a restriction      a command with the trait Restricts, and a replay method that says what a restore does with it: see again.go
//	a key operation    a constant and a row in actions.go; vault/keyinfo/keyops lists the keys that support it
//	a field            a line in the struct, with the next free number: log, snapshot and digest follow. Older releases refuse it, so it
//	                   declares a level that is not released, as a new row of actions.go does: see levelneeds.go
//	a class control    a field of Class, and a row in classcontrols.go. Tests ask for its API field, converters and flag
//	a kind of object   a field of State and a row of kinds, both in state.go
//	a version's fate   a transition in fate.go, which begins with the diagram of the rule
//	a rule for use     a row of stops in permit.go; if it looks at more than the key and its class, also what
//	                   vault/guard compares before it remembers an answer (decisions.go)
//	an approval        its operation in the action's row, and x.demand or x.need before the command changes anything (approvals.go). The request follows by itself
//	a limit            a constant beside the command that enforces it; limits.go has the general ones
//
// What may not be touched, because it is stored or signed: numbers of fields, of commands, of kinds and of codes, once they were given; the form of an Event
// (event.go), of which the lifecycle log has the hashes; and every message under a domain (canonical.go).
//
// Locks: one goroutine applies; readers take State, an immutable snapshot published once a batch, and never block an apply.
package fsm
