package upgrade_test

import (
	"strings"

	"github.com/conclave-vault/conclave/transport/kind"
)

// orderAtLevel6 has the release order the destruction of a key that was just used, which level 6 accepts.
func (u *upgrade) orderAtLevel6() {
	u.t.Helper()
	u.old.ok(`
		key create pending --algorithm aes-256-gcm
		encrypt pending --in message --out pending.enc
		key deactivate pending --reason test --yes
		key destroy pending`)
}

// level7Holds checks that the pending destruction has kept its terms, and that it gets those of level 7 when it is ordered again.
// It also checks that HMAC keys no longer rotate, and that the raise names those that have.
func (u *upgrade) level7Holds() {
	if key := u.new.ok("key show kept/hmac-sha256 -o json"); !strings.Contains(key, `"next_rotation_at":null`) {
		u.t.Errorf("an HMAC key of the class standard still rotates: %s", key)
	}
	if named := u.new.ok("level raise --field rotated_mac_keys"); !strings.Contains(named, "kept/hmac-sha256") {
		u.t.Errorf("the raise names these rotated HMAC keys: %s", named)
	}
	u.t.Helper()
	const keep = "key sign-off pending --version 1 --withdraw --reason test"
	u.new.exits(kind.ExitKeyState, "conclave key cancel-destroy pending", keep)
	u.new.ok("key cancel-destroy pending")
	u.new.exits(kind.ExitKeyState, "--unneeded", "key destroy pending")
	u.new.ok("key destroy pending --unneeded\n" + keep)
	if held := u.new.ok("key show pending --field versions.0.destruction_held_for"); held == "" {
		u.t.Error("after the raise, a keep does not hold the destruction")
	}
}
