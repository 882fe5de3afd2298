package reconcile

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestCommonEditsNeitherInterruptNorWiden(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	const (
		team = "groups: [{name: red, members: [ada, bob]}]\ndenies: [{who: '@red', actions: [export], path: '*'}]\n" +
			"grants: [{who: '@red', actions: [encrypt, decrypt], path: a}]\n"
		twoTeams = "groups: [{name: red, members: [ada]}, {name: blue, members: [bob]}]\n" +
			"grants: [{who: '@red', actions: [encrypt], path: a}, {who: '@blue', actions: [encrypt], path: b}]\n"
		label = "grants: []\nkeys: [{name: a/x, algorithm: aes-256-gcm, class: standard, users: [ada]}]"
	)
	exporter := strings.Replace(team, "grants: [", "grants: [{who: bob, actions: [export], path: b}, ", 1)
	for name, c := range map[string]struct {
		from    string
		edit    []string
		refused bool
	}{
		"a member leaves":                    {from: team, edit: []string{", bob]", "]"}},
		"a member would escape a deny":       {from: exporter, edit: []string{", bob]", "]"}, refused: true},
		"a group is renamed":                 {from: exporter, edit: []string{"red", "blue"}},
		"a member joins and a grant narrows": {from: team, edit: []string{"bob]", "eve]", "encrypt, ", ""}},
		"a deny is tightened":                {from: exporter, edit: []string{"[export], path: '*'", "[export, decrypt], path: '*'"}},
		"groups exchange their names":        {from: twoTeams, edit: []string{"red", "blue", "blue", "red"}},
		"a label becomes a grant":            {from: label, edit: []string{"[]", "[{who: ada, actions: [decrypt], path: a}]", "[ada]", "[]"}},
	} {
		t.Run(name, func(t *testing.T) {
			if err := startCluster(t).checkPair(c.from, strings.NewReplacer(c.edit...).Replace(c.from), false); (err != nil) != c.refused {
				t.Errorf("got %v", err)
			}
		})
	}
}

func TestOnlyAGrantWithAReplacementWaits(t *testing.T) {
	for _, c := range []struct {
		old, fresh fsm.Rule
		waits      bool
	}{
		{fsm.Rule{Hours: "08:00-18:00"}, fsm.Rule{Hours: "mon 17:00-20:00"}, true},
		{fsm.Rule{Hours: "08:00-18:00"}, fsm.Rule{Hours: "18:00-08:00"}, false},
		{fsm.Rule{Hours: "08:00-18:00"}, fsm.Rule{Hours: "18:00-20:00 Asia/Tokyo"}, true},
		{fsm.Rule{}, fsm.Rule{Factor: true}, true},
		{fsm.Rule{From: []string{"10.1.0.0/16"}}, fsm.Rule{From: []string{"10.2.0.0/16", "::/0"}}, false},
		{fsm.Rule{Who: "sso/kim"}, fsm.Rule{Who: "@sso/dev"}, true},
		{fsm.Rule{Who: "@sso/dev"}, fsm.Rule{Who: "@sso/developers"}, true},
		{fsm.Rule{Who: "@sso/dev"}, fsm.Rule{Who: "@corp/dev"}, false},
		{fsm.Rule{Who: "sso/kim"}, fsm.Rule{Who: "sso/lee"}, false},
	} {
		a, removal := newAccess(), &edit{removes: true}
		for e, r := range map[*edit]fsm.Rule{removal: c.old, {}: c.fresh} {
			r.Who, r.Actions, r.Scope = cmp.Or(r.Who, "ada"), []string{string(fsm.OpSign)}, "a"
			a.addRule(&fsm.Grant{Rule: r}, e)
		}
		if a.chooseSamples(); a.safe(removal) == c.waits {
			t.Errorf("%s, replaced by %s: want waits = %t", c.old, c.fresh, c.waits)
		}
	}
}

func manyGrants(n int, actions string, where func(i int) string) string {
	text := []byte("grants:\n")
	for i := range n {
		text = fmt.Appendf(text, "- {who: ada, actions: [%s], %s}\n", actions, where(i))
	}
	return string(text)
}

func ownPath(i int) string { return fmt.Sprintf("path: a/k%04d", i) }

func TestManyEditsTakeFewCalls(t *testing.T) {
	c := startCluster(t)
	c.force(c.parse(manyGrants(50, "encrypt", ownPath)))
	var questions, commands atomic.Int32
	c.Server(c.Nodes()[0].ID).Intercept(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		switch req.(type) {
		case *vaultpb.ListDependantsRequest:
			questions.Add(1)
		case *vaultpb.ChangeGrantsRequest:
			commands.Add(1)
		}
		return handle(ctx, req)
	})
	p, err := New(t.Context(), c.client, c.parse(manyGrants(50, "encrypt, decrypt", ownPath)), testOptions())
	c.must(err)
	c.must(p.Apply(t.Context()))
	if left := len(c.state().Access().Grants()); questions.Load() != 1 || commands.Load() != 1 || left != 50 {
		t.Errorf("%d questions about callers, %d commands, %d grants", questions.Load(), commands.Load(), left)
	}
}

func TestAnIncompleteRecordStopsARemoval(t *testing.T) {
	c, options := startCluster(t), testOptions()
	options.IdleFor = time.Hour
	c.force(c.parse("grants: [{who: ada, actions: [user], path: a}]"))
	used, lastYear := []string{"used"}, timestamppb.New(time.Now().AddDate(-1, 0, 0))
	former := &vaultpb.VersionCaller{Principal: string(fsm.Who("ada").Actor(c.ID)), Action: string(fsm.OpEncrypt), Last: lastYear}
	for name, tc := range map[string]struct {
		answer *vaultpb.VersionDependants
		stops  bool
	}{
		"an older node":    {nil, true},
		"a gap":            {&vaultpb.VersionDependants{Key: "a/x", Obstacles: []string{"gap"}}, true},
		"a gap elsewhere":  {&vaultpb.VersionDependants{Key: "ab", Obstacles: []string{"gap"}}, false},
		"hidden callers":   {&vaultpb.VersionDependants{Key: "a/x", Obstacles: used, CallersHidden: true}, true},
		"further callers":  {&vaultpb.VersionDependants{Key: "a/x", Obstacles: used, OtherUses: 1}, true},
		"a handed-out key": {&vaultpb.VersionDependants{Key: "a/x", HeldBy: "object-clients"}, true},
		"a use long ago":   {&vaultpb.VersionDependants{Key: "a/x", Callers: []*vaultpb.VersionCaller{former}}, false},
	} {
		c.Server(c.Nodes()[0].ID).Intercept(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
			if _, is := req.(*vaultpb.ListDependantsRequest); !is {
				return handle(ctx, req)
			} else if tc.answer == nil {
				return nil, kind.New(kind.Unsupported, "unknown method", nil)
			}
			return &vaultpb.ListDependantsReply{Items: []*vaultpb.VersionDependants{tc.answer}}, nil
		})
		p, err := New(t.Context(), c.client, c.parse("grants: []"), options)
		if c.must(err); (p.InUse() != nil) != tc.stops {
			t.Errorf("%s: %v", name, p.InUse())
		}
	}
}

// BenchmarkPlan adds an action to every grant. The time for each grant must not grow with their number.
func BenchmarkPlan(b *testing.B) {
	for _, shape := range []struct {
		name  string
		where func(int) string
	}{
		{"paths", ownPath},
		{"tenants", func(i int) string { return fmt.Sprintf("path: a, context: {app: shop, tenant: t%d}", i) }},
		{"networks", func(i int) string { return fmt.Sprintf("path: a, from: [10.%d.%d.0/24]", i/256, i%256) }},
	} {
		for _, n := range []int{500, 5000} {
			b.Run(fmt.Sprint(shape.name, "/", n), func(b *testing.B) {
				c := startCluster(b)
				c.force(c.parse(manyGrants(n, "encrypt", shape.where)))
				edited := c.parse(manyGrants(n, "encrypt, decrypt", shape.where))
				for b.Loop() {
					c.must(errOf(New(b.Context(), c.client, edited, testOptions())))
				}
				b.ReportMetric(float64(b.Elapsed().Microseconds())/float64(b.N*n), "µs/grant")
			})
		}
	}
}
