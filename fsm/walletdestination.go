package fsm

import "slices"

const (
	// minDestination is the smallest length of a recipient's address. It is the length of the shortest address in BIP-350, whose witness
	// program has two bytes.
	minDestination = 14
)

// isDestination reports whether s could be the address of a recipient. The minimum length ensures that an address cannot be mistaken for
// the name of a group of destinations, such as ToAny.
func isDestination(s string) bool { return len(s) >= minDestination && isWord(s, maxDestination) }

// destinationValidator returns the function that validates a destination at the cluster's feature level.
func (s *State) destinationValidator() func(string) bool {
	if s.FeatureLevel() < shortDestinationLevel {
		return isAddress
	}
	return isDestination
}

func isShortDestination(s string) bool { return !isAddress(s) && isDestination(s) }

// levelForDestinations returns the feature level that a command needs if it contains a very short destination address. Replicas at level 2
// would refuse such an address as malformed. With this result, a node can decline to propose the command, and tell the caller why.
func levelForDestinations(c Command) need {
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
		return levelForDestinations(c.Key)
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
