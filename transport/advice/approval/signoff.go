package approval

import (
	"slices"

	"github.com/conclave-vault/conclave/fsm"
)

// signOffMeaning explains a command that signs off, or that lets someone or a class decide on destructions.
// It needs only the signed bytes.
func signOffMeaning(command fsm.Command) []Fact {
	switch c := command.(type) {
	case fsm.CreateClass:
		if c.Class.AutoDestroy != 0 {
			return []Fact{warning("means", "the class destroys the finished versions of all its future keys without asking you again, "+
				"also if applications know its name from an earlier class")}
		}
	case fsm.SignOff:
		if c.Version != 0 {
			return []Fact{warning("means", "the requester overrules any evidence that this version is needed, and speaks for every "+
				"caller, store and backup; data that still needs it is lost when it is destroyed")}
		}
		return []Fact{warning("means", "the requester speaks for every caller, store and backup; "+
			"data that still needs these versions is lost when they are destroyed")}
	case fsm.ChangeGrants:
		if slices.ContainsFunc(c.Add, func(g fsm.Grant) bool { return !g.Deny && g.Names(fsm.ActionSignOff.Deed()) }) {
			return []Fact{warning("means", "a holder of sign-off can declare old versions finished without asking you again, "+
				"with any credential that they already have, and also for future keys in the grant's scope; "+
				"officers rely on that when they destroy versions")}
		}
	}
	return nil
}
