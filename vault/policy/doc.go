// Package policy answers one question from the replicated state alone: may this principal do this? It is consulted by the node
// that was called, by the leader again, and by the guard before and after every use of a key.
//
// First the credential must be one that the state knows and has not revoked (policy.go). Then three things can allow an action: the role in a certificate of an
// administrator or an auditor, the label users of the key, and a grant. A deny wins over all three (grants.go). What cannot be granted (ceremonies, certificates, what
// everybody may) goes by the table of actions alone.
//
// It is not the place of approvals and of the second factor that a class demands: every replica checks those, in fsm.
//
// It reads no clock: the time of a call is a part of the principal. It reads no file but those of time zones, once each.
package policy
