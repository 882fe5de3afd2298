package kubernetes

import (
	"bytes"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
	"github.com/conclave-vault/conclave/interop/rig"
)

func TestRetiringTheVersionOfOldSecrets(t *testing.T) {
	c := rig.StartWithClock(t)
	m := newMachine(t, c, "")
	for _, command := range [][]string{
		manualtest.Says(t, "secrets.md#kubernetes", "class create"),
		manualtest.Says(t, "secrets.md#kubernetes", "key create"),
		manualtest.Says(t, "secrets.md#kubernetes", "grant"),
	} {
		c.Run(t, "conclave "+strings.Join(command, " "))
	}
	// boot runs a new plugin and a new API server until use returns.
	boot := func(use func(*apiServer)) {
		plugin := m.start(t)
		defer plugin.Stop()
		server := startAPIServer(t, m.file)
		defer server.stop()
		rig.Eventually(t, "the API server", server.healthy)
		use(server)
	}
	read := func(stored []byte) (err error) {
		boot(func(server *apiServer) {
			var got []byte
			got, _, err = server.secrets().TransformFromStorage(server.ctx, stored, place)
			if err == nil && !bytes.Equal(got, secret) {
				t.Fatalf("the API server reads %q", got)
			}
		})
		return err
	}

	var etcd []byte
	boot(func(server *apiServer) { etcd = server.write(t) })
	backup := etcd
	c.Run(t, "conclave key rotate kubernetes/prod")
	c.Retire(t, c.Page(t, "storage.md"), rig.OldData{
		Kind: rig.OrdinaryKey, Key: "kubernetes/prod", Version: 1, Dependant: "apiserver",
		Read:       func() error { return read(etcd) },
		ReadBackup: func() error { return read(backup) },
		Reencrypt: func() {
			boot(func(server *apiServer) {
				must(t, server.reads(etcd, true)) // kubectl replace writes an unchanged secret only if it is stale
				etcd = server.write(t)
			})
		},
	})
}
