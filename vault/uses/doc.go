// Package uses reports who has used a key, and which uses may have gone unrecorded. People rely on its answers before they destroy a
// version or remove a grant. The dangerous mistake is therefore to report "unused" for a period that has no complete records.
//
// It neither records uses nor enforces a protection. vault/guard writes each use to its node's log (vault/audit/usage),
// and fsm decides whether a version may be destroyed. This package never calls the HSM to use a vault key.
// Evidence.Log hands the same log to the request pipeline, which also writes to it.
//
// # Sources
//
//   - A node's usage log has single uses. It is not replicated, and its old files may have been archived.
//   - A node's summary counts the uses of each version by caller. It outlives archived files, and is handed over when the
//     node is removed.
//   - The ledger in fsm has each version's last use, without names. It is replicated, so it outlives a lost node.
//
// # Questions
//
// evidence.go has the constructors and what they need. Read the rest in this order:
//
//	Evidence.Callers    who has used each version: callers.go, formersummaries.go
//	Dependants.List     what speaks against retiring a version: dependantslist.go, dependants.go, versiongaps.go,
//	                    earliercallers.go, remainder.go
//	Dependants.SignOff  states that old versions are not needed, and names the other callers: signoff.go
//	Dependants.Retire   does so for a folder, and reports what goes: retirement.go, retirementreport.go
//	Evidence.List       single uses, merged from all logs: uses.go, usetotals.go
//	Evidence.Preview    which grants were used, and which past uses a change would have refused: preview*.go
//
// # Invariants
//
//   - Missing evidence is part of the answer, as a UseGap or an Unanswered. Its causes include an unreachable or removed
//     node, a full or truncated log, a crash and a restore.
//   - A gap is an obstacle to retiring a version, with three exceptions: a crash caused it, it ended before the period
//     in which the version must be idle, or it has ended and the ledger shows that the version was idle (mayHideUses).
//   - A use is counted once, although several nodes hold copies of a former node's summary. Another node's copy counts
//     only if that node is in the roster.
//   - Each question but Callers authorises its caller. A grant on a path shows only that path's records (usesreader.go),
//     and CanSeeCallers decides who learns the names of a version's callers.
//   - Stored ciphertexts and offline verifiers leave no record, so no answer proves that a version is not needed.
//
// # Goroutines
//
// Evidence.Run owns two. One commits the signed head of each usage log to the lifecycle log, which reveals a later
// truncation (anchors.go). The other copies the summaries of former nodes (handover.go).
//
// vault/DESIGN.md and vault/audit/usage/DESIGN.md give the reasons for this design.
package uses
