package transport_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/testing/protocmp"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

type calendarQuery = vaultpb.ListCalendarRequest

// endSoon gives keys the same date, in ten days.
func (w watched) endSoon(names ...string) {
	w.Helper()
	at := timestamppb.New(time.Now().Add(240 * time.Hour).Truncate(time.Second))
	for _, name := range names {
		w.ok(w.admin.UpdateKey(w.Context(), &vaultpb.UpdateKeyRequest{Name: name, DeactivateAt: at}))
	}
}

func (w watched) calendar(as *client.Client, q *calendarQuery) *vaultpb.ListCalendarReply {
	w.Helper()
	reply, err := as.ListCalendar(w.Context(), q)
	must(w, err)
	return reply
}

func TestTheCalendarsPagesHaveEachEntryOnce(t *testing.T) {
	w := newWatched(t)
	w.c.Certified()
	names := strings.Fields("a b c d e f g h i j k l")
	for _, name := range names {
		w.key(name, "ed25519", "kim")
	}
	w.endSoon(names...)
	whole := w.calendar(w.auditor, &calendarQuery{PageSize: 10_000}).GetItems()
	byDate := func(a, b *vaultpb.CalendarEntry) int { return a.GetEndsAt().AsTime().Compare(b.GetEndsAt().AsTime()) }
	if len(whole) <= len(names) || !slices.IsSortedFunc(whole, byDate) {
		t.Fatalf("the whole calendar is %v", whole)
	}
	for _, size := range []int{1, 2, 5, len(whole)} {
		q := &calendarQuery{PageSize: int32(size)}
		for want := range slices.Chunk(whole, size) {
			page := w.calendar(w.auditor, q)
			if diff := cmp.Diff(want, page.GetItems(), protocmp.Transform(),
				protocmp.IgnoreFields(whole[0], "last_used_at", "addresses", "alert", "severity")); diff != "" {
				t.Fatalf("pages of %d: %s", size, diff)
			}
			q.PageToken = page.GetNextPageToken()
		}
		if q.GetPageToken() != "" {
			t.Errorf("the last page of %d has a token", size)
		}
	}
	for _, q := range []*calendarQuery{
		{PageSize: -1}, {PageSize: 10_001}, {PageToken: "?"}, {Alert: "none"},
		{Within: durationpb.New(-time.Hour)}, {Within: durationpb.New(fsm.MaxPeriod + time.Hour)},
	} {
		if _, err := w.auditor.ListCalendar(t.Context(), q); kind.Of(err) != kind.InvalidArgument {
			t.Errorf("%v: %v", q, err)
		}
	}
	answer := restOf(t, w.c, w.c.AdminCertificate).ok(http.MethodGet, "/api/v1/calendar?within=86400s", "")
	if text := fmt.Sprint(answer); !strings.Contains(text, "audra") {
		t.Errorf("REST answers %s", text)
	}
}

func TestTheCalendarIsListedWithTheCallersRights(t *testing.T) {
	w := newWatched(t)
	kim := clientAs(w.c, fsm.RoleUser, "kim")
	olga := clientAs(w.c, fsm.RoleUser, "olga")
	w.c.Issue(fsm.RoleUser, "bob", time.Hour, 0)
	w.key("pay/a", "ed25519", "kim")
	w.key("pay/b", "ed25519", "bob")
	w.key("shop/c", "ed25519", "bob")
	w.endSoon("pay/a", "pay/b", "shop/c")
	w.ok(w.admin.ChangeGrants(t.Context(), &vaultpb.ChangeGrantsRequest{Add: []*vaultpb.Grant{
		{Who: "olga", Actions: []string{"security-officer"}, Path: "pay"},
		{Who: "bob", Actions: []string{"sign"}, Path: "shop"},
	}}))
	w.c.Certified()
	q := &calendarQuery{Within: durationpb.New(fsm.MaxPeriod)}
	for who, want := range map[*client.Client]string{
		kim:  "kim, pay/a",
		olga: "olga, olga on pay, pay/a, pay/b",
		w.auditor: "ada, alice, audra, bob, bob on shop, carol, cluster CA, kim, last administrator, olga, olga on pay, " +
			"pay/a, pay/b, shop/c",
	} {
		page := w.calendar(who, q)
		var names []string
		for _, e := range page.GetItems() {
			names = append(names, e.GetName())
		}
		slices.Sort(names)
		if got := strings.Join(slices.Compact(names), ", "); got != want || page.GetPartial() != (who != w.auditor) {
			t.Errorf("got %s (partial: %t), want %s", got, page.GetPartial(), want)
		}
	}
}

func TestTheCalendarShowsADecoyLikeAnotherKey(t *testing.T) {
	w := newWatched(t)
	for _, name := range []string{"bait", "real"} {
		w.key(name, "aes-256-gcm", "kim,last")
	}
	w.endSoon("bait", "real")
	w.ok(w.admin.UpdateKey(t.Context(), &vaultpb.UpdateKeyRequest{Name: "bait", Decoy: new(true)}))
	for _, who := range []*client.Client{clientAs(w.c, fsm.RoleUser, "kim"), w.auditor, w.admin} {
		byKey := map[string]string{}
		for _, e := range w.calendar(who, &calendarQuery{}).GetItems() {
			byKey[e.GetKey()] += strings.ReplaceAll(e.String(), "bait", "real")
		}
		if byKey["bait"] == "" || byKey["bait"] != byKey["real"] {
			t.Errorf("the decoy has %s, and the other key %s", byKey["bait"], byKey["real"])
		}
	}
	// An event of the listings would be reported before this one.
	w.ok(clientAs(w.c, fsm.RoleUser, "last").Encrypt(t.Context(), encrypting("bait", "m")))
	w.raises("decoy-touched last bait")
}
