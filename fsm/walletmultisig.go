package fsm

// descriptorFixed is appended to the detail of the event in which a wallet gets its descriptor. The wallet's first address follows it.
const descriptorFixed = " descriptor=fixed address="

// AwaitsDescriptor reports whether the wallet is a multisig signer that does not know the other signers yet. It then has no address.
func (w *Wallet) AwaitsDescriptor() bool { return w.Account.Multisig && w.Rules.Descriptor == "" }

// WhyIncomplete returns the advice for a wallet that AwaitsDescriptor.
func (w *Wallet) WhyIncomplete() string {
	return "wallet " + string(w.Key) + " has no addresses and signs nothing until its rules have the descriptor with all signers' keys: " +
		"print its own key with conclave wallet address --xpub, and add the descriptor with conclave wallet set-rules"
}

// hasExpectedAddress reports whether a new wallet has a valid first address, or has no address if it still awaits its descriptor.
func (n *NewWallet) hasExpectedAddress() bool {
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

// fixDescriptor completes a wallet whose rules have just got their descriptor, and returns the text for the event. The wallet
// no longer counts as backed up: earlier backups have its key, but the key alone can neither find nor spend its funds.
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
