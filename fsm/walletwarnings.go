package fsm

import (
	"slices"
	"strings"
)

const (
	// These constants limit the number and the length of the warnings that a request for approval stores with its command.
	maxWarnings, maxWarningBytes = 8, 512
)

// Warn attaches warnings to a transaction, so that approvers see them if the transaction needs approval. A warning must never get a
// transaction refused. Warn therefore truncates the warnings to the size limits.
func (c *SignTransfer) Warn(warnings []string) { c.Warnings = boundedWarnings(warnings) }

// warningsOf returns the warnings to store in the request for approval of a command. Only commands that sign for a wallet have warnings.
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
