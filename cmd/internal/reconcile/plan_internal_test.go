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
			to := strings.NewReplacer(c.edit...).Replace(c.from)
			if err := startCluster(t).checkPair(c.from, to, false, leaver{}); (err != nil) != c.refused {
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
		text = fmt.Appendf(text, "- {actions: [%s], %s}\n", actions, where(i))
	}
	return string(text)
}

func ownPath(i int) string { return fmt.Sprintf("who: ada, path: a/k%04d", i) }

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

func TestManyRemovalsTakeFewCommands(t *testing.T) {
	c := startCluster(t)
	all := c.parse(manyGrants(100, "encrypt", ownPath))
	c.force(all)
	var commands atomic.Int32
	c.Server(c.Nodes()[0].ID).Intercept(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		if _, is := req.(*vaultpb.ChangeGrantsRequest); is {
			commands.Add(1)
		}
		return handle(ctx, req)
	})
	c.must(c.plan("grants: []").Apply(t.Context()))
	if left := len(c.state().Access().Grants()); commands.Load() != 1 || left != 0 {
		t.Errorf("%d commands, %d grants", commands.Load(), left)
	}
	if testing.Short() {
		return
	}

	c.force(all)
	p := c.plan("grants: []")
	c.Propose(fsm.ChangeGrants{Remove: []fsm.Rule{ruleOf(all.grants[0])}})
	if err := p.Apply(t.Context()); kind.Of(err) != kind.NotFound || len(c.state().Access().Grants()) != 0 {
		t.Errorf("one removal has held up the others: %v", err)
	}
}

func TestThePlanSaysWhoKeepsWhat(t *testing.T) {
	const team = "groups: [{name: red, members: [ada, bob]}]\ndenies: [{who: '@red', actions: [export], path: '*'}]\n" +
		"grants: [{who: '@red', actions: [sign, decrypt], path: a}]"
	c, edited := startCluster(t), strings.NewReplacer(", bob", "", ", decrypt", "").Replace(team)
	c.force(c.parse(team))
	c.Server(c.Nodes()[0].ID).Intercept(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		if _, isWrite := req.(interface{ GetRequestId() string }); isWrite {
			return nil, kind.New(kind.NeedsApproval, "a planted fault", nil)
		}
		return handle(ctx, req)
	})
	var said string
	p := c.plan(edited)
	p.Say = func(format string, args ...any) { said += fmt.Sprintf(format+"\n", args...) }
	if err := p.Apply(t.Context()); kind.Of(err) != kind.NeedsApproval {
		t.Fatal(err)
	}
	options := testOptions()
	options.Prune = false
	p, err := New(t.Context(), c.client, c.parse(edited), options)
	c.must(err)
	diff, _, _ := p.Describe()
	for _, want := range []string{
		"over the file: @red key.decrypt on a, members such as bob key.sign on a\n",
		"still granted: bob key.decrypt, key.sign on a\n",
		"lacks bob; kept without --prune",
	} {
		if !strings.Contains(said+diff, want) {
			t.Errorf("no %q in:\n%s", want, said+diff)
		}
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
		"a failed call":    {nil, true},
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
				return nil, kind.New(kind.Denied, "refused", nil)
			}
			return &vaultpb.ListDependantsReply{Items: []*vaultpb.VersionDependants{tc.answer}}, nil
		})
		p, err := New(t.Context(), c.client, c.parse("grants: []"), options)
		if c.must(err); (p.InUse() != nil) != tc.stops {
			t.Errorf("%s: %v", name, p.InUse())
		}
	}
}

func TestADenyShowsThatARemovalIsMeant(t *testing.T) {
	c, options := startCluster(t), testOptions()
	options.IdleFor = time.Hour
	c.force(c.parse("groups: [{name: red, members: [ada, bob]}]\ngrants: [{who: '@red', actions: [user, rotate], path: a}]"))
	recent := &vaultpb.VersionCaller{Principal: string(fsm.Who("bob").Actor(c.ID)), Action: string(fsm.OpEncrypt), Last: timestamppb.Now()}
	key := &vaultpb.VersionDependants{Key: "a/x", HeldBy: "object-clients", Callers: []*vaultpb.VersionCaller{recent}}
	c.Server(c.Nodes()[0].ID).Intercept(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		if _, is := req.(*vaultpb.ListDependantsRequest); is {
			return &vaultpb.ListDependantsReply{Items: []*vaultpb.VersionDependants{key}}, nil
		}
		return handle(ctx, req)
	})
	for deny, stops := range map[string]bool{
		"who: bob, actions: [user, rotate], path: '*'":                   false,
		"who: bob, actions: [user, rotate], path: a":                     false,
		"who: bob, actions: [user], path: a":                             true,
		"who: bob, actions: [user, rotate], path: a/y":                   true,
		"who: bob, actions: [user, rotate], path: a, from: [10.0.0.0/8]": true,
		"who: eve, actions: [user, rotate], path: a":                     true,
	} {
		p, err := New(t.Context(), c.client, c.parse("groups: [{name: red, members: [ada]}]\ndenies: [{"+deny+"}]"), options)
		c.must(err)
		if diff, _, _ := p.Describe(); (p.InUse() != nil) != stops || !strings.Contains(diff, "cuts off bob") {
			t.Errorf("%s: %v\n%s", deny, p.InUse(), diff)
		}
	}
}

func TestADenyDoesNotMakeAMissingRecordComplete(t *testing.T) {
	c := startCluster(t)
	c.force(c.parse("grants: [{who: bob, actions: [rotate], path: a}]"))
	diff, _, _ := c.plan("grants: []\ndenies: [{who: bob, actions: [rotate], path: a}]").Describe()
	if !strings.Contains(diff, "last use: none found that a deny") {
		t.Error(diff)
	}
}

const testProvider = `providers: [{name: sso, issuer: 'https://127.0.0.1:1', audience: staff,
  jwks: '{"keys":[{"kty":"OKP","crv":"Ed25519","kid":"a","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}'}]
`

func (c testCluster) plan(text string) *Plan {
	c.t.Helper()
	p, err := New(c.t.Context(), c.client, c.parse(text), testOptions())
	c.must(err)
	return p
}

func TestAKeptGrantGainsNothingFromOtherSections(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	const from = testProvider + `keys: [{name: a/ca, algorithm: ecdsa-p256, issues: x509}]
templates: [{ca: a/ca, name: web, names: ['dns:a.example.com', 'dns:b.example.com'], usages: [server]}]
grants: [{who: '@sso/dev', actions: [issue, sign], path: a}]`
	for name, tc := range map[string]struct {
		old, fresh, actions string
		waits               bool
	}{
		"a wider template":    {"[server]", "[server, client]", "[sign]", true},
		"a changed template":  {"b.example", "c.example", "[sign, verify]", true},
		"a new template":      {"[server]}", "[server]}, {ca: a/ca, name: c, names: ['dns:c.example.com'], usages: [server]}", "[sign]", true},
		"a narrower template": {", 'dns:b.example.com'", "", "[sign]", false},
		"an unrelated excess": {"[server]", "[server, client]", "[issue]", false},
		"a changed provider":  {"staff", "everyone", "[sign]", true},
	} {
		t.Run(name, func(t *testing.T) {
			c, to := startCluster(t), strings.NewReplacer(tc.old, tc.fresh, "[issue, sign]", tc.actions).Replace(from)
			c.must(c.plan(from).Apply(t.Context()))
			var written atomic.Bool
			server := c.Server(c.Nodes()[0].ID)
			server.Intercept(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
				switch req.(type) {
				case *vaultpb.ChangeGrantsRequest:
					return nil, kind.New(kind.NeedsApproval, "a planted fault", nil)
				case *vaultpb.SetTemplateRequest, *vaultpb.TrustAuthorityRequest:
					written.Store(true)
				}
				return handle(ctx, req)
			})
			if err := c.plan(to).Apply(t.Context()); kind.Of(err) != kind.NeedsApproval || written.Load() == tc.waits {
				t.Errorf("written: %t; %v", written.Load(), err)
			}
			server.Intercept(nil)
			if c.must(c.plan(to).Apply(t.Context())); c.plan(to).Writes() {
				t.Error("the second run has left changes")
			}
		})
	}
}

func TestARenamedGroupNeedsNoTemporaryGrant(t *testing.T) {
	const team = "groups: [{name: red, members: [ada]}]\ngrants: [{who: '@red', actions: [encrypt], path: a}]"
	c := startCluster(t)
	c.force(c.parse(team))
	if diff, _, _ := c.plan(strings.ReplaceAll(team, "red", "blue")).Describe(); strings.Contains(diff, "temporary") {
		t.Error(diff)
	}
}

// BenchmarkPlan adds an action to every grant. The time for each grant must not grow with their number.
func BenchmarkPlan(b *testing.B) {
	for _, shape := range []struct {
		name  string
		where func(int) string
	}{
		{"paths", ownPath},
		{"tenants", func(i int) string { return fmt.Sprintf("who: ada, path: a, context: {app: shop, tenant: t%d}", i) }},
		{"networks", func(i int) string { return fmt.Sprintf("who: ada, path: a, from: [10.%d.%d.0/24]", i/256, i%256) }},
		{"two networks", func(i int) string {
			return fmt.Sprintf("who: ada, path: a, from: [10.%d.%d.0/24, 'fd00:%x::/64']", i/256, i%256, i+1)
		}},
		{"provider groups", func(i int) string { return fmt.Sprintf("who: '@sso/g%d', path: a", i) }},
	} {
		for _, n := range []int{500, 5000} {
			b.Run(fmt.Sprint(shape.name, "/", n), func(b *testing.B) {
				c := startCluster(b)
				c.must(c.plan(testProvider).Apply(b.Context()))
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
