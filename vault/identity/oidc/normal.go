package oidc

import (
	"cmp"

	"github.com/conclave-vault/conclave/fsm"
)

// Complete gives a provider the defaults with which Trust would store it, and checks its settings without calling it.
func Complete(a *fsm.ForeignAuthority) error {
	a.MaxLife = cmp.Or(a.MaxLife, DefaultLife)
	return complete(a.Provider)
}
