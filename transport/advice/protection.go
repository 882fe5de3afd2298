package advice

import (
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// CheckProtection notices a node of release 0.4 or earlier, which stores a class without the setting that it does not know.
func CheckProtection(asked, stored *vaultpb.Class) error {
	if asked.GetProtectInUse().AsDuration() == 0 || stored.GetProtectInUse().AsDuration() != 0 {
		return nil
	}
	return kind.New(kind.Unsupported, "class "+asked.GetName()+" was stored without protect_in_use, "+
		"which needs release 0.5 on every node, and feature level 4", map[string]string{kind.MetaTry: "conclave level show"})
}
