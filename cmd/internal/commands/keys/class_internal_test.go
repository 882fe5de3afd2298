package keys

import (
	"cmp"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Class files, policy files and warnings find a control's flag and its field by the control's name.
func TestEveryControlHasAFlagAndAFieldOfItsName(t *testing.T) {
	renamed := map[string]string{"algorithms": "algorithm", "approvals": "approval", "budget": "limit-period"}
	command := &cobra.Command{}
	new(controlFlags).add(command)
	fields := new(vaultpb.Class).ProtoReflect().Descriptor().Fields()
	for c := range fsm.Controls() {
		flag := cmp.Or(renamed[c.Name], strings.ReplaceAll(c.Name, "_", "-"))
		if command.Flags().Lookup(flag) == nil {
			t.Errorf("the control %s needs the flag --%s", c.Name, flag)
		}
		if fields.ByTextName(c.Name) == nil {
			t.Errorf("the control %s needs a field of that name in the message Class", c.Name)
		}
	}
}
