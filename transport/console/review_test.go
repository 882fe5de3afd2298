package console_test

import (
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestAReviewShowsAndSignsEachRequestInTurn(t *testing.T) {
	c := transporttest.Start(t, "n1")
	admin := c.Client(nil)
	olga := c.Issue(fsm.RoleUser, "olga", time.Hour, 0)
	must(admin.ChangeGroup(t.Context(), &vaultpb.ChangeGroupRequest{Name: "officers", Add: []string{"olga"}}))
	rule := &vaultpb.Approval{Operation: "destroy", Quorum: 1, Groups: []string{"officers"}}
	must(admin.RequireApproval(t.Context(), &vaultpb.RequireApprovalRequest{Rule: rule}))
	ids := map[string]string{}
	for _, name := range []string{"k1", "k2", "k3", "k4", "k5"} {
		create(t, admin, name, "ed25519")
		c.Propose(fsm.ChangeKey{Name: fsm.KeyName(name), Action: fsm.ActionDeactivate, Reason: "old"})
		_, err := admin.ChangeKey(t.Context(), &vaultpb.ChangeKeyRequest{Name: name, Action: vaultpb.KeyAction_KEY_ACTION_DESTROY})
		ids[name] = kind.Metadata(err)[kind.MetaRequest]
	}
	v, _, _ := locally(t, c, olga)
	v.get("requests").follow("Review 5 requests in turn").says("Name k1", "4 more requests")
	v.submit("do", "approve").says("Say that you have read it", "Name k1")
	firstHash := v.form().Get("hash")
	v.submit("do", "approve", "read", "on").says("You approved: Destroy all versions of key k1", "Name k2", "3 more requests")
	page := v.last.Request.URL.String()
	v.submit("do", "approve", "read", "on", "hash", firstHash).says("Nothing was signed")
	v.get(page).follow("Skip this request").says("Name k3")
	must(admin.DecideRequest(t.Context(), &vaultpb.DecideRequestRequest{Id: ids["k4"]}))
	v.submit("do", "reject", "reason", "needed").says("You rejected", "Name k5", "the last request")
	v.submit("do", "approve", "read", "on").says("You approved", "Waiting for you", "key k2")
	for name, want := range map[string]string{"k1": "approved", "k2": "waiting", "k3": "rejected", "k4": "withdrawn", "k5": "approved"} {
		if got := must(admin.GetRequest(t.Context(), &vaultpb.GetRequestRequest{Id: ids[name]})).GetRequest().GetState(); got != want {
			t.Errorf("the request for %s is %s, want %s", name, got, want)
		}
	}
	v.get("request?id=" + ids["k1"]).follow("Review 1 other request").says("Name k2")
}
