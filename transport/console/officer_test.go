package console_test

import (
	"fmt"
	"html"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const keyRow, eventRow = `<th scope="row"><a [^>]*>([^<]*)`, `data-field="leaf">(\d+)`

var nextPage = regexp.MustCompile(`href="([^"]*)">(?:Next page|Look further|Earlier events|Earlier records)<`)

// collect follows a list to its last page, and returns what the pattern's group matches.
func (v *visitor) collect(path, pattern string) (all []string) {
	for {
		for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(v.get(path).says("!does not verify").body, -1) {
			all = append(all, html.UnescapeString(m[1]))
		}
		next := nextPage.FindStringSubmatch(v.body)
		if next == nil {
			return all
		}
		path = html.UnescapeString(next[1])
	}
}

// filled is the name of a key that fill makes.
func filled(i int) fsm.KeyName { return fsm.KeyName(fmt.Sprintf("team-%d/customer-%07d", i, i)) }

func allow(t *testing.T, c *transporttest.Cluster, grants ...*vaultpb.Grant) {
	must(c.Client(nil).ChangeGrants(t.Context(), &vaultpb.ChangeGrantsRequest{Add: grants}))
}

func TestSortingCoversAllPages(t *testing.T) {
	c := transporttest.Start(t, "n1")
	fill(c, 230)
	c.Propose(fsm.UpdateKey{Name: filled(99), Owner: new(fsm.ActorOf(c.ID, fsm.RoleUser, "aaron"))})
	c.Propose(fsm.UpdateKey{Name: filled(98), RotateEvery: new(48 * time.Hour)})
	c.Propose(fsm.ChangeKey{Name: filled(150), Action: fsm.ActionSuspend, Reason: "odd"})
	v, _, _ := locally(t, c, c.AdminCertificate)
	byName := v.collect("keys", keyRow)
	for order, first := range map[string]int{"name": 0, "-name": 99, "owner": 99, "due": 98, "-state": 150, "last-used": 0} {
		got := v.collect("keys?sort="+order, keyRow)
		if diff := cmp.Diff(byName, slices.Sorted(slices.Values(got))); diff != "" || got[0] != string(filled(first)) {
			t.Errorf("by %s, %s is the first: %s", order, got[0], diff)
		}
		reversed := v.collect("keys?sort="+strings.TrimPrefix("-"+order, "--"), keyRow)
		if slices.Reverse(reversed); !slices.Equal(got, reversed) {
			t.Errorf("the reverse of %s is another order", order)
		}
	}
	v.get("keys?sort=owner").says("230 keys, 50 on this page", "standard aaron none known")
	v.get("keys?sort=owner&q=000011").says("11 keys.")
	v.get("keys?sort=size").says("cannot be sorted by").get("keys?sort=due&after=owner:0:a:b").says("is not of this order")

	kim := c.Issue(fsm.RoleUser, "kim", time.Hour, 0)
	allow(t, c, &vaultpb.Grant{Who: "kim", Actions: []string{"encrypt"}, Path: "team-7"})
	loggedIn(t, c, kim).get("keys?sort=owner").says("1 key.", "!aaron")
}

func TestTheFirstPageCountsWhatItDoesNotName(t *testing.T) {
	c := transporttest.Start(t, "n1")
	fill(c, 120)
	v := loggedIn(t, c, c.AdminCertificate).says("!customer-")
	for i := 90; i < 97; i++ { // the last name is destroyed first
		c.Propose(fsm.ChangeKey{Name: filled(i), Action: fsm.ActionDeactivate, Reason: "old"})
		c.Propose(fsm.ChangeKey{Name: filled(i), Action: fsm.ActionDestroy, After: time.Duration(130-i) * 24 * time.Hour})
	}
	c.Propose(fsm.ChangeKey{Name: filled(98), Action: fsm.ActionSuspend, Reason: "<odd>"})
	c.Propose(fsm.ChangeKey{Name: filled(99), Action: fsm.ActionCompromise, Reason: "leaked"})
	must(c.Client(nil).StartLockdown(t.Context(), &vaultpb.LockdownRequest{Label: "users=shop", Reason: "intrusion"}))
	v.get("").says("compromised team-99/", "leaked", "suspended team-98/", "<odd>", "intrusion", "!team-90/",
		"destruction team-96/customer-0000096 version 1 will be destroyed in 34 days", "Show all 7 keys with a coming destruction")
	if strings.Index(v.body, "leaked") < strings.Index(v.body, "nodes use keys") {
		t.Error("the page does not lead with the health of the nodes")
	}
	kim := c.Issue(fsm.RoleUser, "kim", time.Hour, 0)
	allow(t, c, &vaultpb.Grant{Who: "kim", Actions: []string{"encrypt"}, Path: "team-90"})
	loggedIn(t, c, kim).says("team-90/", "!team-96/", "!leaked", "!Show all", "!intrusion", "!not known")
}

func TestAKeysPageHasItsPublicKeyAndUpdates(t *testing.T) {
	c := transporttest.Start(t, "n1")
	admin := c.Client(nil)
	create(t, admin, "k", "ed25519", &vaultpb.Label{Name: "team", Value: "web"}, &vaultpb.Label{Name: "env", Value: "test"})
	c.Propose(fsm.UpdateKey{Name: "k", Purpose: new("receipts")}) // as an earlier release wrote it
	must(admin.UpdateKey(t.Context(), &vaultpb.UpdateKeyRequest{
		Name: "k", SetLabels: []*vaultpb.Label{{Name: "team", Value: `<b>"pay"`}}, RemoveLabels: []string{"env"}, Description: new("Signs"),
		Owner: new("bob"), RotateEvery: durationpb.New(72 * time.Hour), AddLinks: []*vaultpb.Link{{Kind: "replaces", Target: "old"}},
	}))
	must(admin.RotateKey(t.Context(), &vaultpb.RotateKeyRequest{Name: "k"}))
	public := func(version uint32) string {
		return strings.Split(must(admin.GetPublicKey(t.Context(), &vaultpb.GetPublicKeyRequest{Name: "k", Version: version})).GetPem(), "\n")[1]
	}
	v := loggedIn(t, c, c.AdminCertificate).get("key?name=k").says(public(2), "The purpose changed", `Label team: web → <b>"pay"`,
		"Label env removed: test", "Description added: Signs", "→ bob", "Link replaces added: old", "every 3 days", "!The labels changed")
	v.get("key?name=k&version=1").says(public(1)).get("key?name=k&version=3").says("has no version 3")

	must(admin.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{
		Name: "tang/db", Algorithm: "ecdh-p256", TangNetworks: []string{"127.0.0.0/8"},
	}))
	v.get("key?name=tang/db").says("anyone in 127.0.0.0/8", "no longer unlock", "!Derive")
}

// An approver's older program could not read a command with LogValues.
func TestAnApprovedUpdateIsSignedAsGivenAndLogsItsValues(t *testing.T) {
	c := transporttest.Start(t, "n1")
	admin, olga := c.Client(nil), as(c, c.Issue(fsm.RoleUser, "olga", time.Hour, 0))
	create(t, admin, "k", "ed25519")
	must(admin.ChangeGroup(t.Context(), &vaultpb.ChangeGroupRequest{Name: "officers", Add: []string{"olga"}}))
	rule := &vaultpb.Approval{Operation: "update", Quorum: 1, Groups: []string{"officers"}}
	must(admin.RequireApproval(t.Context(), &vaultpb.RequireApprovalRequest{Rule: rule}))
	_, err := admin.UpdateKey(t.Context(), &vaultpb.UpdateKeyRequest{Name: "k", Purpose: new("receipts")})
	id := kind.Metadata(err)[kind.MetaRequest]
	must(olga.Decide(t.Context(), must(olga.GetRequest(t.Context(), &vaultpb.GetRequestRequest{Id: id})).GetRequest(), true, ""))
	v := loggedIn(t, c, c.AdminCertificate).get("request?id="+id).says("Purpose none → receipts", "!log_values", "!Log values")
	v.post("request", "id", id, "do", "execute").get("key?name=k").says("Purpose added: receipts")
}

// The log is longer than a window of the node's backward search, and so is the history of one key.
func TestTheLogIsFilteredOnAllPages(t *testing.T) {
	c := transporttest.Start(t, "n1")
	admin := c.Client(nil)
	create(t, admin, "k", "ed25519")
	must(admin.ChangeKey(t.Context(), &vaultpb.ChangeKeyRequest{Name: "k", Action: vaultpb.KeyAction_KEY_ACTION_SUSPEND, Reason: "odd"}))
	v := loggedIn(t, c, c.AdminCertificate).get("log").says("key.suspend", "!barrier.done")
	v.get("log?all=on").says("barrier.done").get("log?action=barrier.").says("barrier.done")
	for i := range 520 {
		c.Propose(fsm.UpdateKey{Name: "k", Purpose: new(fmt.Sprint(i))})
	}
	fill(c, 260)
	events := must(admin.ListEvents(t.Context(), &vaultpb.ListEventsRequest{Actions: []string{"key.update"}, PageSize: 1000})).GetItems()
	var want []string
	for _, e := range slices.Backward(events) {
		want = append(want, fmt.Sprint(e.GetLeaf()))
	}
	day := func(event, offset int) string {
		return events[event].GetTime().AsTime().AddDate(0, 0, offset).Format(time.DateOnly)
	}
	for _, query := range []string{"subject=k", "since=" + day(0, 0) + "&until=" + day(519, 0)} {
		if diff := cmp.Diff(want, v.collect("log?action=key.update&"+query, eventRow)); diff != "" {
			t.Errorf("%s: %s", query, diff)
		}
	}
	v.get("log?action=key.update&until=" + day(0, -1)).says("No event").get("log?action=key.update&since=" + day(519, 1)).says("No event")
	v.get("log?since=2026-02-30").says("is not a date").get("log?since=2026-03-02&until=2026-03-01").says("before the first day")
}

func TestPeopleAndGrants(t *testing.T) {
	c := transporttest.Start(t, "n1")
	var names []string
	var grants []*vaultpb.Grant
	for i := range 60 {
		name := fmt.Sprintf("app-%02d", i)
		c.Issue(fsm.RoleUser, name, time.Hour, 0)
		names, grants = append(names, name), append(grants, &vaultpb.Grant{Who: name, Actions: []string{"sign"}, Path: "of/" + name})
	}
	app := c.Issue(fsm.RoleUser, "app-59", time.Hour, 0)
	must(c.Client(nil).ChangeGroup(t.Context(), &vaultpb.ChangeGroupRequest{Name: "web", Add: []string{"app-58"}}))
	allow(t, c, grants...)
	v := loggedIn(t, c, c.AdminCertificate)
	for _, path := range []string{"people?q=APP", "grants?path=of"} {
		if diff := cmp.Diff(names, slices.Sorted(slices.Values(v.collect(path, `<strong><bdi>([^<]*)`)))); diff != "" {
			t.Errorf("%s: %s", path, diff)
		}
	}
	v.get("people?q=59").says("app-59 2 certificates").get("people?q=@web").says("1 name.", "app-58")
	allow(t, c, &vaultpb.Grant{Who: "@web", Deny: true, Factor: true, Actions: []string{"sign"}, Path: "*"})
	v.get("grants?who=app-58").says("2 grants", "deny sign", "without a second factor", "!You see your own")

	own := loggedIn(t, c, app).get("grants").says("1 grant ", "of/app-59", "You see your own")
	own.get("grants?who=app-58").says("No grant").get("people").says("This page is for", "!app-58")
	allow(t, c, &vaultpb.Grant{Who: "app-59", Actions: []string{string(fsm.ReadGroups)}, Path: "*"})
	own.get("people").says("app-58", "may not see: certificates, tokens", "!app-00", "!1 certificate")
}
