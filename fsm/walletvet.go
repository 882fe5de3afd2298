package fsm

// AssessBeforeProposal evaluates a transaction, as Assess does, on a node that is about to propose it for the identity by. It allows the
// same transactions as Apply, but if several refusals apply, it prefers a permanent refusal. It limits c's expiration to a time that the
// state can store. Apply can still decide differently, because other entries may be committed before the command.
func (ws Wallets) AssessBeforeProposal(c *SignTransfer, op Action, by Actor) Assessment {
	c.Validity.Expiration = min(c.Validity.Expiration, lastInstant)
	a := ws.Assess(c, op, by)
	if a.Result.Code != CodeOK {
		a.classify()
	}
	return a
}
