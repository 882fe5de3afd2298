package fsm

// descriptorFixed is appended to an event's detail when the event gives a multisig wallet its descriptor. The wallet's first address is
// appended after this text.
const descriptorFixed = " descriptor=fixed address="

// AwaitsDescriptor reports whether the wallet is a multisig wallet whose rules do not yet have the descriptor, which lists all signers'
// keys. Until then, the wallet has no address.
func (w *Wallet) AwaitsDescriptor() bool { return w.Account.Multisig && w.Rules.Descriptor == "" }

// WhyIncomplete returns a message that tells the user how to complete a multisig wallet that has no descriptor yet.
func (w *Wallet) WhyIncomplete() string {
	return "wallet " + string(w.Key) + " has no addresses and signs nothing until its rules have the descriptor with all signers' keys: " +
		"print its own key with conclave wallet address --xpub, and add the descriptor with conclave wallet set-rules"
}

// hasExpectedAddress reports whether a new wallet has a valid first address. A multisig wallet that has no descriptor yet must instead have
// no address.
func (n *NewWallet) hasExpectedAddress() bool {
	if n.Account.Multisig && n.Rules.Descriptor == "" {
		return n.Account.Address == ""
	}
	return isAddress(n.Account.Address)
}

// checkDescriptor refuses to change a multisig wallet's descriptor once it is set. Other signers would give the wallet other addresses, and
// its funds would stay at addresses that it no longer recognises.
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

// applyDescriptor sets a multisig wallet's first address if this command gives the wallet its descriptor, and returns the text to append to
// the event's detail. The wallet then no longer counts as backed up. Earlier backups have its key, but without the descriptor the key can
// neither find nor spend the funds.
func (c SetWalletRules) applyDescriptor(x *execution, was, next *Wallet) (detail string) {
	if c.Rules.Descriptor == was.Rules.Descriptor {
		return ""
	}
	next.Account.Address, next.Completed, next.BackedUp = c.Address, x.index, false
	return descriptorFixed + c.Address
}

func (e Event) setsDescriptor() bool {
	return e.Action == ActionOf(SetWalletRules{}) && e.Fields().Has("descriptor")
}
