package fsm

import "slices"

const (
	// minDestination is the length of the shortest address of BIP-350, which has a witness program of two bytes.
	minDestination = 14
)

// isDestination reports whether s could be the address of a recipient, and cannot be mistaken for a group such as ToAny.
func isDestination(s string) bool { return len(s) >= minDestination && isWord(s, maxDestination) }

// destinationValidator returns the function that validates a destination at the cluster's feature level.
func (s *State) destinationValidator() func(string) bool {
	if s.FeatureLevel() < shortDestinationLevel {
		return isAddress
	}
	return isDestination
}

func isShortDestination(s string) bool { return !isAddress(s) && isDestination(s) }

// needOfDestinations returns the feature level that a command needs if it has a short destination, so that a node
// can say why it does not propose the command. Replicas at level 2 refuse a short destination as malformed.
func needOfDestinations(c Command) need {
	var short bool
	switch c := c.(type) {
	case SignTransfer:
		short = c.Transfer.paysShortDestination()
	case SignRescue:
		short = c.Transfer.paysShortDestination()
	case SetWalletRules:
		short = c.Rules.hasShortDestination()
	case CreateKey:
		short = c.Wallet != nil && c.Wallet.Rules.hasShortDestination()
	case ImportKey:
		return needOfDestinations(c.Key)
	}
	if !short {
		return need{}
	}
	return need{shortDestinationLevel, "an address of 16 characters or fewer"}
}

func (t *Transfer) paysShortDestination() bool {
	short := func(p Payment) bool { return isShortDestination(p.To) }
	return slices.ContainsFunc(t.Payments, short) || slices.ContainsFunc(t.Inner, short)
}

func (r *WalletRules) hasShortDestination() bool {
	return isShortDestination(r.Rescue) || slices.ContainsFunc(r.Chains, func(c ChainRules) bool {
		return slices.ContainsFunc(c.Limits, func(l Limit) bool { return slices.ContainsFunc(l.To, isShortDestination) })
	})
}
