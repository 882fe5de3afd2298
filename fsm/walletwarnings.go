package fsm

import (
	"slices"
	"strings"
)

const (
	// These bound what a request keeps beside its command.
	maxWarnings, maxWarningBytes = 8, 512
)

// Warn attaches warnings to a transaction that may open a request, as far as they fit. A warning must never get a transaction refused,
// so it attaches none at a feature level whose requests cannot keep them.
func (ws Wallets) Warn(c *SignTransfer, warnings []string) {
	if ws.state.FeatureLevel() >= warningsLevel {
		c.Warnings = boundedWarnings(warnings)
	}
}

// warningsOf returns what the request that a command opens keeps for its approvers.
func warningsOf(c Command) []string {
	switch c := c.(type) {
	case SignTransfer:
		return boundedWarnings(c.Warnings)
	case SignRescue:
		return boundedWarnings(c.Warnings)
	}
	return nil
}

func boundedWarnings(all []string) []string {
	if len(all) == 0 {
		return nil
	}
	all = slices.Clone(all[:min(len(all), maxWarnings)])
	for i, w := range all {
		all[i] = strings.ToValidUTF8(w[:min(len(w), maxWarningBytes)], "")
	}
	return all
}
