package datadir_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/soft"
	"github.com/conclave-vault/conclave/vault/identity/members"
)

func TestAReusedTokenKeepsTheKeyOfItsEarlierLogs(t *testing.T) {
	for name, sameDir := range map[string]bool{"in the same directory": true, "in another directory": false} {
		t.Run(name, func(t *testing.T) {
			old := t.TempDir()
			cheap := soft.Options{Argon2: soft.Argon2{Time: 1, MemoryKiB: 64, Threads: 1}}
			token, err := soft.Create(filepath.Join(old, datadir.TokenFile), []byte("123456"), cheap)
			must(t, err)
			defer func() { must(t, token.Close()) }()
			first := func(seed members.Seed) []byte {
				secret, err := datadir.LogSecret(token, seed)
				must(t, err)
				return secret.Bytes[:]
			}
			none, err := datadir.NewSeed(old, token, fsm.SeedLevel-1)
			must(t, err)
			if _, err := token.SeedIsOriginal(); !errors.Is(err, hsm.ErrNoSeed) {
				t.Fatalf("the token has a seed too early: %v", err)
			}
			before := first(none)
			must(t, datadir.SaveMembership(old, members.Membership{
				ClusterID: "c", Node: "n1", GossipKey: []byte{1}, Members: []members.Introduction{{ID: "n1", Key: []byte{1}}},
			}))
			key, err := datadir.LogKey(token, none)
			must(t, err)
			log, err := datadir.OpenLog(old, key)
			must(t, err)
			must(t, errors.Join(log.Append(0, []byte("event")), log.Close()))

			dir := old
			if !sameDir {
				dir = t.TempDir()
			}
			seed, err := datadir.NewSeed(dir, token, fsm.SeedLevel)
			must(t, err)
			if kept := bytes.Equal(first(seed), before); kept != sameDir {
				t.Errorf("the new membership has the earlier key: %v", kept)
			}
			recorded, err := datadir.RecordedSeed(old, token)
			must(t, err)
			if !bytes.Equal(first(recorded), before) {
				t.Error("the earlier directory has lost its key")
			}
			must(t, errors.Join(os.RemoveAll(filepath.Join(dir, datadir.NotesDir)), os.RemoveAll(filepath.Join(dir, datadir.MembershipFile))))
			recorded, err = datadir.RecordedSeed(dir, token)
			must(t, err)
			if !bytes.Equal(first(recorded), first(seed)) {
				t.Error("the key was lost with the membership")
			}
		})
	}
}
