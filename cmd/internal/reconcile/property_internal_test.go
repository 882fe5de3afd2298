package reconcile

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/seed"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/policy"
)

// sample is a small policy file.
type sample struct {
	Groups []sampleGroup `json:"groups"`
	Grants []sampleRule  `json:"grants"`
	Denies []sampleRule  `json:"denies"`
	Keys   []sampleKey   `json:"keys"`
}

type sampleGroup struct {
	Name    string   `json:"name"`
	Members []string `json:"members"`
}

type sampleRule struct {
	Who     string   `json:"who"`
	Actions []string `json:"actions"`
	Path    string   `json:"path"`
	From    []string `json:"from,omitempty"`
	Context []string `json:"context,omitempty"`
}

type sampleKey struct {
	Name      string   `json:"name"`
	Algorithm string   `json:"algorithm"`
	Class     string   `json:"class"`
	Users     []string `json:"users"`
}

var sampleKeys = []string{"a/x", "a/y", "b/x"}

// vary returns a policy that has about half of its parts in common with another.
func vary(r *rand.Rand, old sample) (s sample) {
	pick := func(options ...string) string { return options[r.IntN(len(options))] }
	words := func(options ...string) []string { return strings.Fields(pick(options...)) }
	subjects := slices.Clone(testUsers)
	for i, name := range []string{"red", pick("blue", "blue", "green")} {
		g := sampleGroup{name, words("ada", "bob", "eve", "ada bob", "bob eve", "ada bob eve")}
		if old.Groups != nil && r.IntN(2) == 0 {
			g.Members = old.Groups[i].Members
		}
		s.Groups, subjects = append(s.Groups, g), append(subjects, "@"+name, "@"+name)
	}
	rules := func(had []sampleRule, n int) []sampleRule {
		all, seen := []sampleRule{}, names{}
		for i := range n {
			rule := sampleRule{
				Who: pick(subjects...), Actions: words("encrypt", "decrypt", "decrypt encrypt", "export", "user"),
				Path: pick("*", "a", "a", "a/x", "b", "class:gold"), From: words("", "", "", "10.0.0.0/8", "10.1.0.0/16"),
			}
			if i < len(had) {
				variants := []sampleRule{had[i], had[i], had[i], had[i], had[i]}
				variants[1].Who, variants[2].Actions, variants[3].Path, variants[4].From = rule.Who, rule.Actions, rule.Path, rule.From
				if rule = variants[r.IntN(len(variants))]; !slices.Contains(subjects, rule.Who) {
					rule.Who = "@" + s.Groups[1].Name
				}
			}
			if rule.Context = nil; strings.HasSuffix(rule.Actions[0], "crypt") {
				rule.Context = words("", "", "", "", "tenant=1")
			}
			if seen.add(fmt.Sprint(rule)) == nil {
				all = append(all, rule)
			}
		}
		return all
	}
	s.Grants, s.Denies = rules(old.Grants, 2+r.IntN(3)), rules(old.Denies, r.IntN(3))
	for i, name := range sampleKeys {
		k := sampleKey{name, "aes-256-gcm", pick("standard", "gold"), words("", "", "ada", "bob eve")}
		if old.Keys != nil && r.IntN(2) == 0 {
			k = old.Keys[i]
		}
		s.Keys = append(s.Keys, k)
	}
	return s
}

// testCluster has the users and keys of the samples.
type testCluster struct {
	*transporttest.Cluster
	t      testing.TB
	client *client.Client
}

func startCluster(t testing.TB) testCluster {
	t.Helper()
	served := transporttest.Start(t)
	c := testCluster{served, t, served.Client(nil)}
	for _, name := range testUsers {
		c.Issue(fsm.RoleUser, name, time.Hour, 0)
	}
	standard, err := c.client.GetClass(t.Context(), &vaultpb.GetClassRequest{Name: fsm.ClassStandard})
	c.must(err)
	standard.Class.Name, standard.Class.BuiltIn = "gold", false
	c.must(errOf(c.client.CreateClass(t.Context(), &vaultpb.CreateClassRequest{Class: standard.GetClass()})))
	for _, name := range sampleKeys {
		c.must(errOf(c.client.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: name, Algorithm: "aes-256-gcm"})))
	}
	return c
}

func (c testCluster) must(err error) {
	if c.t.Helper(); err != nil {
		c.t.Fatal(err)
	}
}

func (c testCluster) state() *fsm.State { return c.Nodes()[0].Replica.State() }

func (c testCluster) parse(text string) *File {
	c.t.Helper()
	f, err := Parse([]byte(text))
	c.must(err)
	return f
}

// force sets a policy without the planner.
func (c testCluster) force(f *File) {
	ctx := c.t.Context()
	var rules fsm.ChangeGrants
	for _, g := range c.state().Access().Grants() {
		rules.Remove = append(rules.Remove, g.Rule)
	}
	if len(rules.Remove) > 0 {
		c.Propose(rules)
	}
	for _, g := range c.state().Access().Groups() {
		leave := fsm.ChangeGroup{Name: g.Name}
		for _, m := range g.Members {
			leave.Remove = append(leave.Remove, m.Who)
		}
		if len(leave.Remove) > 0 {
			c.Propose(leave)
		}
	}
	for _, g := range f.groups {
		c.must(errOf(c.client.ChangeGroup(ctx, &vaultpb.ChangeGroupRequest{Name: g.Name, Add: g.Members})))
	}
	for some := range slices.Chunk(slices.Concat(f.grants, f.denies), 200) {
		c.must(errOf(c.client.ChangeGrants(ctx, &vaultpb.ChangeGrantsRequest{Add: some})))
	}
	for _, k := range f.keys {
		has := c.state().KeyRecord(fsm.KeyName(k.Name))
		if has.Class != *k.Class {
			c.must(errOf(c.client.SetKeyClass(ctx, &vaultpb.SetKeyClassRequest{Name: k.Name, Class: *k.Class})))
		}
		if !slices.Equal(has.Users(), k.Users) {
			c.must(errOf(c.client.UpdateKey(ctx, &vaultpb.UpdateKeyRequest{Name: k.Name, SetLabels: []*vaultpb.Label{usersLabel(k.Users)}})))
		}
	}
}

type question struct {
	who, key, from, tenant string
	action                 fsm.Action
}

// allowed returns the calls that the cluster's own decision allows, with the grants that count for each.
func (c testCluster) allowed() map[question][]*fsm.Grant {
	s, all := c.state(), map[question][]*fsm.Grant{}
	future := []string{"a/x/new", "a/new", "b/new", "new", "gold"}
	for _, key := range slices.Concat(sampleKeys, future) {
		on := fsm.Resource{Name: fsm.KeyName(key), Key: s.KeyRecord(fsm.KeyName(key)), Class: fsm.ClassStandard}
		if key == "gold" {
			on.Class = key
		}
		for _, who := range testUsers {
			for _, action := range []fsm.Action{fsm.OpEncrypt, fsm.OpDecrypt, fsm.OpExport, fsm.OpSign} {
				for _, from := range []string{"10.1.0.1", "10.2.0.1", "192.0.2.1"} {
					for _, tenant := range []string{"1", "2"} {
						on.Context = map[string]string{"tenant": tenant}
						q := policy.Question{ID: fsm.Who(who).Actor(c.ID), Deed: action.Deed(), On: on}
						q.From = netip.MustParseAddr(from)
						through := []*fsm.Grant{}
						if q.Ask(s, func(g *fsm.Grant, _ string) { through = append(through, g) }).Allowed {
							all[question{who, key, from, tenant, action}] = through
						}
					}
				}
			}
		}
	}
	return all
}

// trial applies one file over another.
type trial struct {
	testCluster
	about    string
	from, to *File
	options  Options
	leaver   leaver
	lead     *lead // nil: an administrator applies the whole file
	was, is  map[question][]*fsm.Grant
	// assured is the part of is that no kept membership can deny.
	assured map[question][]*fsm.Grant
}

func (x trial) fail(format string, args ...any) {
	if !x.t.Failed() {
		x.t.Errorf("%s\n%s", fmt.Sprintf(format, args...), x.about)
	}
}

// fault is what happens to one write.
type fault struct {
	kind      kind.Kind
	committed bool
}

func (x trial) newPlan() *Plan {
	as := x.client
	file := x.to
	if x.lead != nil {
		as = x.lead.client
		file = x.lead.file
	}
	p, err := New(x.t.Context(), as, file, x.options)
	x.must(err)
	return p
}

// apply runs the planner with a fault at one of its writes, and checks the access after each. It returns how many there were.
func (x trial) apply(faultAt int, f fault) (writes int, err error) {
	p := x.newPlan()
	shown, _, _ := p.Describe()
	var lock sync.Mutex
	var refused []string
	server := x.Server(x.Nodes()[0].ID)
	defer server.Intercept(nil)
	server.Intercept(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (reply any, err error) {
		if _, isWrite := req.(interface{ GetRequestId() string }); !isWrite {
			return handle(ctx, req)
		}
		lock.Lock()
		defer lock.Unlock()
		change, _ := req.(*vaultpb.ChangeGrantsRequest)
		for _, g := range change.GetAdd() {
			if !strings.Contains(shown, ruleText(g)) {
				x.fail("the plan does not show %s:\n%s", ruleText(g), shown)
			}
		}
		if writes++; writes != faultAt || f.committed {
			reply, err = handle(ctx, req)
			x.checkStep(fmt.Sprintf("after write %d {%v}, with %v at write %d", writes, req, f, faultAt))
		}
		if writes != faultAt {
			return reply, err
		}
		if len(change.GetAdd()) == 0 {
			refused = change.GetRemove()
		}
		return nil, kind.New(f.kind, "a planted fault", nil)
	})
	err = p.Apply(x.t.Context())
	lock.Lock()
	defer lock.Unlock()
	x.checkEnd(err, refused)
	x.checkLeaver(p, err)
	return writes, err
}

func (x trial) checkStep(when string) {
	has := x.allowed()
	for q := range x.was {
		if x.assured[q] != nil && has[q] == nil {
			x.fail("both files allow %v, but it is refused %s", q, when)
		}
	}
	for q := range has {
		if x.was[q] == nil && x.is[q] == nil {
			x.fail("neither file allows %v, but it is allowed %s", q, when)
		}
	}
}

func (x trial) checkEnd(result error, refused []string) {
	has, mayStay := x.allowed(), setOf(refused)
	for q := range has {
		if result == nil && x.is[q] == nil {
			x.fail("apply succeeded, but %v is still allowed", q)
		}
	}
	needed := map[*fsm.Grant]bool{}
	for q := range x.is {
		if result == nil && x.options.Lift != nil && has[q] == nil {
			x.fail("apply succeeded, but %v is not allowed", q)
		}
		for _, g := range x.was[q] {
			needed[g] = true
		}
	}
	if x.lead != nil && result != nil { // a lead's removal also waits for what only may be its replacement
		return
	}
	for g := range needed {
		mayStay[g.ID()] = true
	}
	for _, g := range x.to.grants {
		mayStay[g.GetId()] = true
	}
	for _, g := range x.from.grants {
		// The role user also gives the reading of keys, which the questions leave out.
		if !mayStay[g.GetId()] && x.state().Access().Grant(g.GetId()) != nil && g.GetActions()[0] != "user" {
			x.fail("the pure removal of %s has waited: %v", ruleText(g), result)
		}
	}
}

// newTrial learns what each file allows, and leaves the cluster with the old file's policy.
func (c testCluster) newTrial(from, to string, lift bool, l leaver) trial {
	x := trial{testCluster: c, from: c.parse(from), to: c.parse(to), options: testOptions(), leaver: l}
	x.about = fmt.Sprintf("from: %s\nto:   %s\nlift: %t", from, to, lift)
	if lift {
		x.options.Lift = []string{"@red", "@blue", "@green", "@" + deniedGroup}
		for _, g := range x.from.denies {
			if g.GetWho() != "@"+deniedGroup { // the name of the group must be enough to let its member leave
				x.options.Lift = append(x.options.Lift, g.GetId())
			}
		}
	}
	c.force(x.to)
	x.is = c.allowed()
	if !lift {
		x.rejoinGroupsWithoutGrants()
	}
	x.assured = c.allowed()
	c.force(x.from)
	x.was = c.allowed()
	return x
}

// checkPair applies a file without a fault, and then with a fault at each write and a second run. It returns the first result.
func (c testCluster) checkPair(from, to string, lift bool, l leaver) error {
	return c.newTrial(from, to, lift, l).checkFaults()
}

func (x trial) checkFaults() error {
	writes, result := x.apply(0, fault{})
	if result != nil && kind.Of(result) != kind.Conflict {
		x.fail("without a fault: %v", result)
	}
	for at := 1; at <= writes && !x.t.Failed(); at++ {
		for _, f := range []fault{{kind: kind.NeedsApproval}, {kind: kind.InvalidArgument, committed: at%2 == 0}} {
			x.force(x.from)
			if n, err := x.apply(at, f); n >= at && result == nil && kind.Of(err) != f.kind {
				x.fail("with %v at write %d: %v", f, at, err)
			}
			if _, err := x.apply(0, fault{}); err != nil && result == nil {
				x.fail("the run after %v at write %d: %v", f, at, err)
			}
		}
	}
	return result
}

var pairs = flag.Int("pairs", 20, "the number of random pairs of policy files")

// randomPair returns an old file and a new one.
func randomPair(r *rand.Rand, lift bool) (from, to sample) {
	from = vary(r, sample{})
	to = vary(r, from)
	if !lift { // the pipeline keeps the denies, and so their groups must stay
		for to.Groups[1].Name != from.Groups[1].Name {
			to = vary(r, from)
		}
		to.Denies = from.Denies
	}
	return from, to
}

func (c testCluster) text(s sample) string {
	text, err := json.Marshal(s)
	c.must(err)
	return string(text)
}

func TestEveryStepKeepsAccessBetweenTheTwoFiles(t *testing.T) {
	r, n := seed.Rand(t), *pairs
	if testing.Short() {
		n = 1
	}
	unordered := 0
	for i := range n {
		lift := i%2 == 0
		// Random files hardly ever keep a member, so every third pair gets a departure.
		var d *departure
		if i%3 == 1 {
			d = &departures[i/3%len(departures)]
			lift = d.lift
		}
		from, to := randomPair(r, lift)
		var l leaver
		if d != nil {
			l = d.addTo(r, &from, &to)
		}
		t.Run(fmt.Sprint("pair ", i), func(t *testing.T) {
			c := startCluster(t)
			if err := c.checkPair(c.text(from), c.text(to), lift, l); err != nil && lift {
				unordered++
				t.Logf("%v\nfrom: %s\nto:   %s", err, c.text(from), c.text(to))
			}
		})
	}
	if unordered > 1+n/20 { // a planner that refused everything would pass all other checks
		t.Errorf("%d of %d pairs found no order", unordered, n)
	}
	t.Run("coverage", func(t *testing.T) { startCluster(t).requireCoverage(r) })
}

// requireCoverage fails unless every departure reaches its outcome. A random pair may find no order before it gets that
// far, so each departure is here the only edit of a random file, and reaches its outcome with any seed.
func (c testCluster) requireCoverage(r *rand.Rand) {
	for _, d := range departures {
		from := vary(r, sample{})
		to := from
		l := d.addTo(r, &from, &to)
		x := c.newTrial(c.text(from), c.text(to), d.lift, l)
		_, err := x.apply(0, fault{})
		if got := c.observedOutcome(l, err); got != d.want {
			x.fail("with %s, the outcome is %q, want %q: %v", d.name, got, d.want, err)
		}
	}
}
