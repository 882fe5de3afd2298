package kmip_test

import (
	"fmt"
	"testing"

	"github.com/conclave-vault/conclave/interop/rig"
)

// TestMovingFromPyKMIP: PyKMIP's server writes a database, and its client then gets the same answers from a cluster.
func TestMovingFromPyKMIP(t *testing.T) {
	t.Parallel()
	c := rig.Start(t, "--nodes", "1", "--hsm", "softhsm")
	c.Run(t, python+fmt.Sprint("pykmip_move.py fill ", rig.Port(t), " all"))
	c.Run(t, "conclave kmip client nas --out nas --for pykmip -o json | jq -r .settings >pykmip.conf; cp pykmip.db before.db")
	const command = "conclave kmip import pykmip.db --folder kmip/nas "
	says(t, c.Refuses(t, command+"2>&1"), `"nas" "other"`)
	says(t, c.Refuses(t, command+"--owner nas 2>&1"), "not supported")
	says(t, c.Run(t, command+"--owner nas --skip-unsupported 2>&1"), "key.exception")
	c.Run(t, "conclave kmip import pykmip.db --folder kmip/other --owner other; cmp pykmip.db before.db")
	c.Run(t, "conclave grant nas key.exception kmip/nas")
	says(t, c.Run(t, python+"pykmip_move.py compare"), "6 objects are the same")
	says(t, c.Run(t, command+"--owner nas --skip-unsupported"), "unchanged")

	c.Run(t, "sqlite3 before.db 'DROP TABLE object_groups; DROP TABLE object_group_map'") // as an older PyKMIP has it
	says(t, c.Run(t, "conclave kmip import before.db --folder kmip/older --owner other"), "imported")
}
