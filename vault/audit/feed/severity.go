package feed

import "slices"

// Severities are those of alerts, in ascending order.
var Severities = []string{"notice", "warning", "critical"}

// mutes reports whether the record is an alert below the receiver's least severity. The record that clears an alert has
// the same severity as the one that raised it, so a receiver gets both or neither. An unknown severity is always sent.
func (c Config) mutes(r *Record) bool {
	if r.Type != Alert {
		return false
	}
	rank := slices.Index(Severities, r.Severity)
	return rank >= 0 && rank < slices.Index(Severities, c.MinSeverity)
}
