package members_test

import (
	"bytes"
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/hsm/soft"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/identity/members"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

type copyingDevice struct{}

func (copyingDevice) Seal(secret []byte) ([]byte, string, error) {
	return bytes.Clone(secret), "a test", nil
}
func (copyingDevice) Unseal(blob []byte) ([]byte, error) { return bytes.Clone(blob), nil }

func TestASealedKeystoreJoinsFromLevel2(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c := vaulttest.StartAtLevel(t, 1)
	keeper := c.Node("n1").Members
	sealed, err := soft.Create(filepath.Join(t.TempDir(), "token"), []byte("123456"),
		soft.Options{Argon2: soft.Argon2{Time: 1, MemoryKiB: 64, Threads: 1}, Device: copyingDevice{}})
	check(err)
	defer func() { check(sealed.Close()) }()
	token, _, _, err := keeper.CreateJoinToken(t.Context(), c.Admin, vaulttest.Request(), members.Invitation{Node: "n2"})
	check(err)
	n2 := members.Description{ID: "n2", Datacenter: "dc1", ClusterAddr: "127.0.0.1:2", APIAddr: "127.0.0.1:3"}
	request, err := members.JoinRequest(token, n2, sealed)
	check(err)
	join := func() error {
		answer, err := keeper.HandleJoin(t.Context(), request)
		check(err)
		_, err = members.JoinReply(answer)
		return err
	}
	if err := join(); !errors.Is(err, control.ErrInvalid) || !strings.Contains(err.Error(), "needs feature level 2") {
		t.Fatalf("at level 1: %v", err)
	}
	_, _, err = keeper.RaiseFeatureLevel(t.Context(), c.Admin, vaulttest.Request(), 2)
	check(err)
	check(join())
}
