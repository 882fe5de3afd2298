package cli

import (
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// WarnOfDuplicateName warns if a key is a KMIP object that shares its name with another one in its folder.
func (e *Env) WarnOfDuplicateName(k *vaultpb.Key) {
	if k.GetObject().GetDuplicateName() {
		e.Say("warning: %s has the same name as another object, and a database that looks for the name may use neither; "+
			"rename or hide one of them: %s", k.GetName(),
			suggest.Command("conclave kmip list %s --duplicates", fsm.KeyName(k.GetName()).Folder()))
	}
}
