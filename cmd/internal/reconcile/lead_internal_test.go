package reconcile

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/seed"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// lead manages the folder "a", and may read neither the groups nor the rules outside that folder.
type lead struct {
	client *client.Client
	file   *File
}

const leadGrant = "{who: lena, actions: [security-officer, operator], path: a}"

func (c testCluster) leadClient() *client.Client {
	certificate := c.Issue(fsm.RoleUser, "lena", time.Hour, 0)
	return c.Client(func(cfg *client.Config) { cfg.Certificate = certificate })
}

// recordCall makes one recent call the whole record of uses, or none if who is empty. It also refuses the named RPC.
func (c testCluster) recordCall(q question, refused string) {
	version := &vaultpb.VersionDependants{Key: q.key}
	if q.who != "" {
		principal := string(fsm.Who(q.who).Actor(c.ID))
		version.Obstacles = []string{"used"}
		version.Callers = []*vaultpb.VersionCaller{{Principal: principal, Action: string(q.action), Last: timestamppb.Now()}}
	}
	server := c.Server(c.Nodes()[0].ID)
	server.Intercept(func(ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		if strings.HasSuffix(info.FullMethod, "/"+refused) {
			return nil, kind.New(kind.Denied, "a planted refusal", nil)
		}
		if _, is := req.(*vaultpb.ListDependantsRequest); is {
			return &vaultpb.ListDependantsReply{Items: []*vaultpb.VersionDependants{version}}, nil
		}
		return handle(ctx, req)
	})
}

// randomTeamPair returns two policies that differ only in the lead's folder, and the lead's file for the second.
func randomTeamPair(r *rand.Rand, newDenies bool) (from, to, file sample) {
	within := func(rules []sampleRule, inside bool) []sampleRule {
		return slices.DeleteFunc(append([]sampleRule{}, rules...), func(rule sampleRule) bool {
			return fsm.Scope("a").Contains(fsm.Scope(rule.Path)) != inside
		})
	}
	from, to = randomPair(r, false)
	// Every pair hands one grant from a group to another subject. No random rule names this path.
	handed := sampleRule{Who: "@red", Actions: []string{"encrypt"}, Path: "a/y"}
	own := sampleRule{Who: "lena", Actions: []string{"security-officer", "operator"}, Path: "a"}
	from.Grants = append(from.Grants, own, handed)
	handed.Who = []string{"ada", "bob", "@" + from.Groups[1].Name}[r.IntN(3)]

	file = sample{Grants: append(within(to.Grants, true), own, handed), Denies: within(from.Denies, true), Keys: to.Keys[:2]}
	if newDenies {
		file.Denies = append(file.Denies, sampleRule{Who: "@" + from.Groups[r.IntN(2)].Name, Actions: handed.Actions, Path: "a/y"})
	}
	for i := range file.Keys { // the rules of classes are hidden from a lead, so the order of a move is not promised
		file.Keys[i].Class = from.Keys[i].Class
	}
	to = sample{
		Groups: from.Groups,
		Grants: append(within(from.Grants, false), file.Grants...),
		Denies: append(within(from.Denies, false), file.Denies...),
		Keys:   slices.Concat(file.Keys, from.Keys[2:]),
	}
	return from, to, file
}

func TestEveryStepOfALeadKeepsAccessBetweenTheTwoFiles(t *testing.T) {
	r := seed.Rand(t)
	n := *pairs / 2
	if testing.Short() {
		n = 1
	}
	for i := range n {
		newDenies := i%3 == 2
		from, to, file := randomTeamPair(r, newDenies)
		t.Run(fmt.Sprint("pair ", i), func(t *testing.T) {
			c := startCluster(t)
			l := &lead{client: c.leadClient(), file: c.parse(strings.Replace(c.text(file), `"groups":null,`, "", 1))}
			x := c.newTrial(c.text(from), c.text(to), false, leaver{})
			x.lead = l
			if !newDenies { // a deny shows that a loss is meant
				x.checkIdleFor()
			}
			if err := x.checkFaults(); err != nil {
				x.fail("the lead found no order: %v", err)
			}
		})
	}
}

// checkIdleFor requires that each call that the file takes away stops the plan, if it was made recently.
func (x trial) checkIdleFor() {
	x.options.IdleFor = time.Hour
	lost := map[question]bool{}
	for q := range x.was {
		if x.is[q] == nil && slices.Contains(sampleKeys, q.key) {
			lost[question{who: q.who, key: q.key, action: q.action}] = true
		}
	}
	for q := range lost {
		x.recordCall(q, "")
		if x.newPlan().InUse() == nil {
			x.fail("--idle-for lets the file cut off %v", q)
		}
	}
}

func TestALeadPrunesOnlyWhatIsKnownToBeIdle(t *testing.T) {
	const (
		groups  = "groups: [{name: red, members: [ada]}, {name: blue, members: [bob]}]\n"
		toRed   = "{who: '@red', actions: [encrypt], path: a}"
		toBlue  = "{who: '@blue', actions: [encrypt], path: a}"
		toAda   = "{who: ada, actions: [encrypt], path: a}"
		move    = "keys: [{name: a/x, algorithm: aes-256-gcm, class: gold}]"
		hideKey = "denies: [{who: lena, actions: [user], path: a/y}]"
	)
	c := startCluster(t)
	lena := c.leadClient()
	for name, tc := range map[string]struct{ had, has, denies, keys, caller, refused, stops, says string }{
		"an idle grant":                 {had: toAda},
		"an idle group":                 {had: toRed},
		"an active member":              {had: toRed, caller: "ada", stops: "cuts off ada"},
		"an active outsider":            {had: toRed, caller: "eve"},
		"a member's own new grant":      {had: toRed, has: toAda, caller: "ada"},
		"a group that keeps the access": {had: toRed + "," + toAda, has: toRed, caller: "ada"},
		"a new group":                   {had: toAda, has: toBlue, caller: "ada", stops: "cuts off ada", says: "members of @blue"},
		"unknown members, no calls":     {had: toRed, refused: "WhoCan", says: "members of @red"},
		"unknown members, a call":       {had: toRed, refused: "WhoCan", caller: "eve", stops: "cuts off eve"},
		"unknown rights":                {had: toRed, refused: "Explain", stops: "may not read all keys"},
		"an unknown record":             {had: toRed, refused: "ListDependants", stops: "a planted refusal"},
		"a hidden key":                  {had: toRed, denies: hideKey, stops: "may not read all keys"},
		"an idle key moves":             {keys: move, says: "rules of class:gold"},
		"an active key moves":           {keys: move, caller: "ada", stops: "may not read the rules"},
		"lockdowns":                     {says: "unknown: the lockdowns"},
	} {
		c.force(c.parse(groups + "grants: [" + leadGrant + "," + tc.had + "]\n" + tc.denies))
		c.recordCall(question{who: tc.caller, key: "a/x", action: fsm.OpEncrypt}, tc.refused)
		var said string
		options := testOptions()
		options.IdleFor = time.Hour
		options.Say = func(format string, args ...any) { said += fmt.Sprintf(format+"\n", args...) }
		p, err := New(t.Context(), lena, c.parse("grants: ["+leadGrant+","+tc.has+"]\n"+tc.keys), options)
		c.must(err)
		if err := p.InUse(); (err != nil) != (tc.stops != "") || !strings.Contains(fmt.Sprint(err), tc.stops) {
			t.Errorf("%s: %v, want %q", name, err, tc.stops)
		}
		if !strings.Contains(said, tc.says) {
			t.Errorf("%s: no %q in %q", name, tc.says, said)
		}
	}
}
