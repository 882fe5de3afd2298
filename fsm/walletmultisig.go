package fsm

// descriptorFixed follows the change in the event of the rules that give a wallet its descriptor. The first address follows.
const descriptorFixed = " descriptor=fixed address="

// AwaitsDescriptor reports whether the wallet is one signer of several that does not know the others yet. It then has no address.
func (w *Wallet) AwaitsDescriptor() bool { return w.Account.Multisig && w.Rules.Descriptor == "" }

// WhyIncomplete says what to do while AwaitsDescriptor.
func (w *Wallet) WhyIncomplete() string {
	return "wallet " + string(w.Key) + " has no addresses and signs nothing until its rules have the descriptor with all signers' keys: " +
		"print its own key with conclave wallet address --xpub, and add the descriptor with conclave wallet set-rules"
}

// addressed reports whether a new wallet has a first address exactly if it can have one.
func (n *NewWallet) addressed() bool {
	if n.Account.Multisig && n.Rules.Descriptor == "" {
		return n.Account.Address == ""
	}
	return isAddress(n.Account.Address)
}

// checkDescriptor refuses to change a wallet's signers, because its funds would stay at addresses that it no longer recognises.
func (c SetWalletRules) checkDescriptor(was *Wallet) error {
	switch {
	case was.Rules.Descriptor != "" && c.Rules.Descriptor != was.Rules.Descriptor:
		return refuse(CodeConflict, "the descriptor of wallet %s is fixed: keep it in the rules as conclave wallet rules prints it; "+
			"for other signers, create another wallet and move the funds", c.Name)
	case c.Rules.Descriptor != "" && !isAddress(c.Address):
		return invalid("the descriptor's first address is malformed")
	}
	return nil
}

// fixDescriptor completes a wallet whose rules have just got their descriptor, and returns what the event says of that. Earlier backups
// have its key, but the key alone can neither find nor spend its funds.
func (c SetWalletRules) fixDescriptor(x *execution, was, next *Wallet) (detail string) {
	if c.Rules.Descriptor == was.Rules.Descriptor {
		return ""
	}
	next.Account.Address, next.Completed, next.BackedUp = c.Address, x.index, false
	return descriptorFixed + c.Address
}

func (e Event) fixesDescriptor() bool {
	return e.Action == ActionOf(SetWalletRules{}) && e.Fields().Has("descriptor")
}
