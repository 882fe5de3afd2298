package transport_test

import (
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestALocateThatMissesAScheduledObjectRaisesTheAlert(t *testing.T) {
	w := newWatched(t)
	named := func(name string) []*vaultpb.ObjectAttribute {
		return []*vaultpb.ObjectAttribute{{Name: fsm.AttributeName, Type: 7, Value: []byte(name)}}
	}
	create := func(name string) string {
		reply, err := w.admin.CreateObject(t.Context(), &vaultpb.CreateObjectRequest{
			Folder: "kmip/ceph", Attributes: named(name),
			Content: &vaultpb.ObjectContent{Type: 2, Format: 1, Algorithm: 3, Bits: 256, UsageMask: 12}, // AES, in KMIP's numbers
		})
		must(t, err)
		return reply.GetKey().GetName()
	}
	photos := create("photos")
	for _, key := range []string{photos, create("replaced")} {
		w.c.ScheduleDestruction(fsm.KeyName(key), 0)
	}
	create("replaced")
	for _, call := range []struct {
		who, folder string
		query       *vaultpb.LocateObjectsRequest
		finds       int
	}{
		{"neighbour", "kmip/cep", &vaultpb.LocateObjectsRequest{Attributes: named("photos")}, 0},
		{"mistyping", "kmip/ceph", &vaultpb.LocateObjectsRequest{Attributes: named("fotos")}, 0},
		{"listing", "kmip/ceph", &vaultpb.LocateObjectsRequest{State: "deactivated"}, 0},
		{"served", "kmip/ceph", &vaultpb.LocateObjectsRequest{Attributes: named("replaced")}, 1},
		{"ceph", "kmip/ceph", &vaultpb.LocateObjectsRequest{Attributes: named("photos"), State: "active"}, 0},
	} {
		as := clientAs(w.c, fsm.RoleUser, call.who)
		rule := fsm.Rule{Who: fsm.Who(call.who), Actions: []string{string(fsm.OpFetch)}, Scope: fsm.Scope(call.folder)}
		w.c.Propose(fsm.ChangeGrants{Add: []fsm.Grant{{Rule: rule}}})
		reply, err := as.LocateObjects(t.Context(), call.query)
		if err != nil || len(reply.GetIds()) != call.finds {
			t.Errorf("%s finds %v: %v", call.who, reply, err)
		}
	}
	event := w.raises("scheduled-key-used ceph " + photos)[0].GetEvent()
	if !strings.Contains(event.GetAction(), "Locate") {
		t.Errorf("the action is %q", event.GetAction())
	}
	if detail := event.GetCause(); !strings.Contains(detail, `"photos"`) || strings.Contains(detail, "another key") {
		t.Errorf("the detail is %q", detail)
	}
}
