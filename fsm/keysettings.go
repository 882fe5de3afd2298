package fsm

import (
	"cmp"
	"strings"
)

// ValidKeySettings runs those checks of a new key's settings that need no state, so that a client can refuse them
// before it writes anything.
func ValidKeySettings(c CreateKey) error {
	return cmp.Or(ValidKeyName(string(c.Name)), validLabels(c.Labels), validMetadata(c.Metadata),
		validRotation(c.RotateEvery), c.Issues.check(c, origin{}, oldestLevel), c.checkDerivationMode(), c.checkNoRotation(origin{}))
}

// ValidKeyInClass runs the checks that a class makes of a key's algorithm and of its own usage limit, for the same purpose.
func ValidKeyInClass(c Class, algorithm string, own UseLimit) error {
	switch {
	case !c.allows(algorithm):
		return c.errAlgorithm(algorithm)
	case !own.within(c.Budget):
		return c.errBudget(own)
	case c.DecryptWithoutQuorum != 0 && !own.None():
		return c.errWithoutQuorum()
	}
	return nil
}

func (c Class) errAlgorithm(algorithm string) error {
	return invalid("class %s does not allow %s; it allows %s", c.Name, clip(algorithm), strings.Join(c.Algorithms, ", "))
}

func (c Class) errBudget(own UseLimit) error {
	return refuse(CodeConflict, "a usage limit of %s is more than class %s allows (%s): "+
		"move the key to another class (conclave key set-class)", own, c.Name, c.Budget)
}

func (c Class) errWithoutQuorum() error {
	return refuse(CodeConflict, "class %s lets nodes decrypt without a quorum, and a usage limit needs a quorum: "+
		"move the key to another class first (conclave key set-class)", c.Name)
}
