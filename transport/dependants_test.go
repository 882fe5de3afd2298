package transport_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/advice/approval"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

type dependantsQuery = vaultpb.ListDependantsRequest

// withDependants has the keys a and b, with two versions each. kim has signed with version 1 of both.
func withDependants(t *testing.T) (c *transporttest.Cluster, admin, kim *client.Client) {
	c = transporttest.Start(t, "n1")
	admin, kim = c.Client(nil), clientAs(c, fsm.RoleUser, "kim")
	for _, name := range []string{"a", "b"} {
		_, err := admin.CreateKey(t.Context(),
			&vaultpb.CreateKeyRequest{Name: name, Algorithm: "ed25519", Labels: usersAre("kim"), Exportable: true})
		must(t, err)
		_, err = kim.Sign(t.Context(), &vaultpb.SignRequest{Name: name, Data: []byte("m")})
		must(t, err)
		_, err = admin.RotateKey(t.Context(), &vaultpb.RotateKeyRequest{Name: name})
		must(t, err)
	}
	return c, admin, kim
}

func TestDependantsAreListedWithTheCallersRights(t *testing.T) {
	c, admin, kim := withDependants(t)
	eve := clientAs(c, fsm.RoleUser, "eve")
	b, err := admin.GetKey(t.Context(), &vaultpb.GetKeyRequest{Name: "b"})
	must(t, err)
	c.Propose(fsm.ExportKey{
		Name: "b", ID: fsm.KeyID(b.GetKey().GetId()), Version: 1, Form: "f", Recipient: [32]byte{1}, Cloud: fsm.CloudAWS, Destination: "id",
	})
	const a1, a2, b1, b2 = "a 1 [kim] [used]", "a 2 [] [current]", "b 1 [kim] [used cloud-copy]", "b 2 [] [current]"
	for _, tc := range []struct {
		who   *client.Client
		ask   *dependantsQuery
		want  []string
		fails kind.Kind
	}{
		{who: admin, ask: &dependantsQuery{PageSize: 1}, want: []string{a1, a2, b1, b2}},
		{who: admin, ask: &dependantsQuery{PageToken: "from:2:a"}, want: []string{a2, b1, b2}},
		{who: admin, ask: &dependantsQuery{Old: true, Prefix: "a"}, want: []string{a1}},
		{who: kim, ask: &dependantsQuery{Name: "a", Version: 1}, want: []string{"a 1 [] [used]"}},
		{who: eve, ask: &dependantsQuery{}},
		{who: eve, ask: &dependantsQuery{Name: "a"}, fails: kind.Denied},
		{who: eve, ask: &dependantsQuery{Name: "none"}, fails: kind.Denied},
		{who: eve, ask: &dependantsQuery{PageToken: "from:1:a"}, fails: kind.Denied},
		{who: admin, ask: &dependantsQuery{Name: "a", Version: 3}, fails: kind.NotFound},
		{who: admin, ask: &dependantsQuery{Version: 1}, fails: kind.InvalidArgument},
		{who: admin, ask: &dependantsQuery{Name: "a", Prefix: "a"}, fails: kind.InvalidArgument},
		{who: admin, ask: &dependantsQuery{Name: "a", PageToken: "from:1:b"}, fails: kind.InvalidArgument},
		{who: admin, ask: &dependantsQuery{PageToken: "from:x:a"}, fails: kind.InvalidArgument},
		{who: admin, ask: &dependantsQuery{IdleFor: durationpb.New(-time.Hour)}, fails: kind.InvalidArgument},
	} {
		answer := advice.ListDependants(t.Context(), tc.who, tc.ask)
		var got []string
		for _, v := range answer.Items {
			var names []string
			for _, caller := range v.GetCallers() {
				names = append(names, advice.CallerName(caller))
			}
			got = append(got, fmt.Sprintf("%s %d %v %v", v.GetKey(), v.GetVersion(), names, v.GetObstacles()))
		}
		if !slices.Equal(got, tc.want) || kind.Of(answer.Err) != tc.fails {
			t.Errorf("%v: %q, %v; want %q, %q", tc.ask, got, answer.Err, tc.want, tc.fails)
		}
	}
	answer := restOf(t, c, c.AdminCertificate).ok(http.MethodGet, "/api/v1/keys:dependants?name=a&version=1", "")
	if !strings.Contains(fmt.Sprint(answer), "user/kim") {
		t.Errorf("REST answers %v", answer)
	}
}

func TestAnApproverSeesTheDependantsOfTheRequestsKeyOnly(t *testing.T) {
	c, admin, _ := withDependants(t)
	pat := clientAs(c, fsm.RoleUser, "pat")
	_, err := admin.ChangeGroup(t.Context(), &vaultpb.ChangeGroupRequest{Name: "board", Add: []string{"pat"}})
	must(t, err)
	rule := &vaultpb.Approval{Operation: "destroy", Quorum: 1, Groups: []string{"board"}}
	_, err = admin.RequireApproval(t.Context(), &vaultpb.RequireApprovalRequest{Rule: rule})
	must(t, err)
	for _, action := range []vaultpb.KeyAction{vaultpb.KeyAction_KEY_ACTION_DEACTIVATE, vaultpb.KeyAction_KEY_ACTION_DESTROY} {
		_, err = admin.ChangeKey(t.Context(), &vaultpb.ChangeKeyRequest{Name: "a", Version: 1, Action: action, Reason: "old"})
	}
	id := kind.Metadata(err)[kind.MetaRequest]
	for who, want := range map[*client.Client]string{admin: "kim: sign", pat: "names with: conclave key dependants a --version 1"} {
		reply, err := who.GetRequest(t.Context(), &vaultpb.GetRequestRequest{Id: id})
		must(t, err)
		brief, err := approval.Read(reply.GetRequest(), time.Now())
		must(t, err)
		brief.ReportDependants(t.Context(), who, id)
		if got := fmt.Sprint(brief.Reported); !strings.Contains(got, want) || strings.Contains(got, "version 2") {
			t.Errorf("the report is %s, want %q", got, want)
		}
	}
	if _, err := pat.ListDependants(t.Context(), &dependantsQuery{Name: "b", ApprovalRequest: id}); kind.Of(err) != kind.InvalidArgument {
		t.Errorf("another key: %v", err)
	}
	_, err = clientAs(c, fsm.RoleUser, "eve").ListDependants(t.Context(), &dependantsQuery{Name: "a", ApprovalRequest: id})
	if kind.Of(err) != kind.NotFound {
		t.Errorf("someone who is no approver: %v", err)
	}
}
