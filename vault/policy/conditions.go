package policy

import "github.com/conclave-vault/conclave/fsm"

// UnmetCondition describes the first of a rule's conditions that the call does not meet. It is empty if the call meets them all.
func (q Question) UnmetCondition(r fsm.Rule) string { return q.misses(&fsm.Grant{Rule: r}) }
