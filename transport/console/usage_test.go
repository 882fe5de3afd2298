package console_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestTheUsageLogIsListedAndCharted(t *testing.T) {
	c := transporttest.Start(t, "n1")
	admin, kim := c.Client(nil), c.Issue(fsm.RoleUser, "kim", time.Hour, 0)
	create(t, admin, "k", "hmac-sha256")
	for range 60 {
		must(admin.Mac(t.Context(), &vaultpb.MacRequest{Name: "k", Data: []byte("m")}))
	}
	if _, err := as(c, kim).Mac(t.Context(), &vaultpb.MacRequest{Name: "k", Data: []byte("m")}); err == nil {
		t.Fatal("kim may use the key")
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for poll := time.Tick(20 * time.Millisecond); len(must(admin.ListUses(ctx, &vaultpb.ListUsesRequest{Key: "k"})).GetItems()) < 61; {
		<-poll // records are listed once they are on the disk
	}
	v := loggedIn(t, c, c.AdminCertificate).get("key?name=k").says("Uses and refusals", "60 uses", "1 refusal ", "!At least")
	got := v.collect("usage?key=k", `<span class="badge \w+">(\w+)`)
	if len(got) != 61 || got[0] != "refused" || slices.Contains(got[1:], "refused") {
		t.Errorf("%d records: %v", len(got), got)
	}
	v.get("usage?who=kim&period=1h").says("0 uses", "1 refusal ", "Compute a MAC").get("usage?outcome=withheld").says("No record matches")
	v.get("usage?key=none").says("There is no key").get("usage?period=9y").says("no such period").get("usage?after=x").says("page token")
	loggedIn(t, c, kim).get("usage").says("This page is for", "!60 uses")
}

func TestAChartSaysWhatItHasNotCounted(t *testing.T) {
	c := transporttest.Start(t, "n1")
	create(t, c.Client(nil), "k", "hmac-sha256")
	v, node, _ := locally(t, c, c.AdminCertificate)
	at, pages := time.Now().Add(-50*time.Hour).Truncate(6*time.Hour), 0
	node.lie = func(reply any) {
		if r, is := reply.(*vaultpb.ListUsesReply); is {
			if pages++; pages == 1 {
				r.Items = []*vaultpb.Use{
					{Key: "k", Outcome: "done", Count: 1000}, {Key: "k", Outcome: "done"}, {Key: "k", Outcome: "withheld", Withholds: 1},
					{Key: "k", Outcome: "refused", Missing: 4}, {Outcome: "done", Count: 77}, {Outcome: "not-recorded", Node: "n1"},
				}
			}
			for _, u := range r.GetItems() {
				u.Time = timestamppb.New(at)
			}
			r.NextPageToken = "n1:0" // the log never ends
		}
	}
	v.get("/console/usage?key=k&period=7d").says("At least 1,000 uses", "At least 6 refusals", "was not counted", "not the newest records",
		"summarised uses without their keys", "has not recorded some uses")
	if want := fmt.Sprintf("<title>1,000 uses from %s</title>", at.UTC().Format("2006-01-02 15:04 UTC")); !strings.Contains(v.body, want) {
		t.Errorf("no bar %s", want)
	}
}
