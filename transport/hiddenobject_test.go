package transport_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestAHiddenObjectIsNotBlamedOnAClient(t *testing.T) {
	w := newWatched(t)
	reply, err := w.admin.CreateObject(t.Context(), &vaultpb.CreateObjectRequest{
		Folder:  "kmip/ceph",
		Content: &vaultpb.ObjectContent{Type: 2, Format: 1, Algorithm: 3, Bits: 256, UsageMask: 12}, // AES, in KMIP's numbers
	})
	must(t, err)
	key := reply.GetKey()
	w.c.Propose(fsm.DestroyObject{Name: fsm.KeyName(key.GetName()), Hide: true, Reason: "a stray"})
	w.c.ScheduleDestruction(fsm.KeyName(key.GetName()), 0)
	_, err = w.admin.FetchObject(t.Context(), &vaultpb.ObjectRequest{Key: key.GetName()})
	for _, want := range []string{"an officer has hidden", "key cancel-destroy", "kmip restore"} {
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%v does not say %q", err, want)
		}
	}
}
