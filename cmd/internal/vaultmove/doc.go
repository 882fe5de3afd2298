// Package vaultmove copies the keys of a transit mount from Vault or OpenBao into the cluster, and ends their trial.
//
// Survey reads both sides and changes neither. It returns a Move, whose Report is what a dry run prints. Move.Run executes exactly that
// plan, and updates the report. AllowRotation ends the trial.
//
// The package keeps no state of its own. The cluster records a key's source, each version's proof and the end of the move, so a run can
// be killed at any point and repeated. DESIGN.md has the reasons.
package vaultmove
