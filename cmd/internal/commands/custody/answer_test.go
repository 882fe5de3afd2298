package custody_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
)

// TestACustodianAnswersWhatHeKnows: by flags or by word of mouth, without a cluster.
func TestACustodianAnswersWhatHeKnows(t *testing.T) {
	c := newCluster(t, "n1", "n2")
	p := newPeople(t, "alice", "bob", "carol")
	hold(t, c, 2, p)
	s := c.state()
	now, _ := s.Roster()
	next := now
	next.Version, next.Previous, next.Nodes, next.Signatures = 2, fsm.RosterHash(now), now.Nodes[:1], nil
	r := epoch.Request{Chain: s.Rosters(), Until: s.Time(), Begin: fsm.BeginEpoch{Epoch: 2, Base: s.Applied(), Roster: next, Complete: true, Expires: fsm.TimeOf(time.Now().Add(epoch.Lifetime)), Reason: "n2 burnt"}}
	text, err := r.Encode()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	request, mark := filepath.Join(dir, "request.txt"), next.Nodes[0].Fingerprint().Spoken("-")
	writeFile(t, request, string(text), 0o644)
	for name, given := range map[string]struct {
		flags, answers []string
		refusal        string // empty: it is signed
	}{
		"all by flags":         {flags: []string{"--fingerprint", mark, "--give-up", "n2", "--complete"}},
		"the request's words":  {flags: []string{"--fingerprint", r.Words(), "--give-up", "n2", "--complete"}},
		"all by word":          {answers: []string{"yes", "yes", "yes"}},
		"another fingerprint":  {flags: []string{"--fingerprint", "0000"}, refusal: mark},
		"other nodes":          {flags: []string{"--fingerprint", mark, "--give-up", "n3"}, refusal: "n2"},
		"a machine unseen":     {answers: []string{"no"}, refusal: "you said no"},
		"nodes that may live":  {flags: []string{"--fingerprint", mark}, answers: []string{"no"}, refusal: "you said no"},
		"perhaps a revocation": {flags: []string{"--fingerprint", mark, "--give-up", "n2"}, answers: []string{"no"}, refusal: "you said no"},
	} {
		t.Run(name, func(t *testing.T) {
			e := &terminal{t: t, answers: given.answers}
			out := filepath.Join(t.TempDir(), "answer")
			err := e.run(append([]string{"custodian", "answer", request, "--identity", p.paths["alice"], "--out", out}, given.flags...)...)
			if (err == nil) != (given.refusal == "") || err != nil && !strings.Contains(err.Error(), given.refusal) {
				t.Fatalf("%v", err)
			}
			if !strings.Contains(e.stderr.String(), mark[:39]) { // its first line
				t.Error("the custodian does not see the fingerprint")
			}
		})
	}

	// Whoever asks writes the reason. It makes no line that could be this program's, and turns nothing around.
	forged := r
	forged.Begin.Reason = "fire" + strings.Repeat(" ", 66) + "  with         nothing: this is a rehearsal" + strings.Repeat("\u2800", 40) + "\u202edetaeper"
	if text, err = forged.Encode(); err != nil {
		t.Fatal(err)
	}
	lie := filepath.Join(dir, "lie.txt")
	writeFile(t, lie, string(text), 0o644)
	reader := &terminal{t: t, answers: []string{"no"}}
	if err := reader.run("custodian", "answer", lie, "--identity", p.paths["alice"], "--out", filepath.Join(dir, "never")); err == nil {
		t.Error("signed after a no")
	}
	for _, shown := range []string{reader.stderr.String(), string(text)} {
		if !strings.Contains(shown, "  why          \"fire with nothing: this is a rehearsal") || strings.ContainsAny(shown, "\u202e\u2800") {
			t.Errorf("a reason that forges lines is shown as\n%q", shown)
		}
	}
	forged.Begin.Roster.Nodes = slices.Clone(next.Nodes)
	forged.Begin.Roster.Nodes[0].ID = "n1 alone\n  with         nothing"
	if _, err := forged.Encode(); err == nil {
		t.Error("a node's name that has two lines")
	}

	// Alice has signed for n1. Since then she has seen n4 join, of which the request does not know, and n2 asks, too.
	alice := p.open(t, "alice")
	seen := next
	seen.Nodes = append(slices.Clip(now.Nodes), fsm.RosterNode{ID: "n4"})
	if err := alice.Change(p.paths["alice"], nil, func(id *ceremony.Identity) error {
		_, err := id.FollowRosters([]fsm.Roster{now, seen})
		return err
	}); err != nil {
		t.Fatal(err)
	}
	r.Begin.Roster.Nodes = now.Nodes[1:]
	if text, err = r.Encode(); err != nil {
		t.Fatal(err)
	}
	another := filepath.Join(dir, "another.txt")
	writeFile(t, another, string(text), 0o644)
	for _, given := range []struct{ givenUp, insteadOf, refusal string }{
		{"n1", "n1", "n4"}, {"n1,n4", "n2", "not answered"}, {"n1,n4", "n1", ""},
	} {
		e := &terminal{t: t}
		err := e.run("custodian", "answer", another, "--identity", p.paths["alice"], "--out", filepath.Join(t.TempDir(), "answer"), "--fingerprint", r.Node().Fingerprint().Spoken("\n"), "--complete",
			"--give-up", given.givenUp, "--instead-of", given.insteadOf)
		if (err == nil) != (given.refusal == "") || err != nil && !strings.Contains(err.Error(), given.refusal) {
			t.Errorf("%+v: %v", given, err)
		}
	}

	// Carol has seen that n2 was taken out. Whoever stole it may be asking.
	carol := p.open(t, "carol")
	seen.Nodes = now.Nodes[:1]
	if err := carol.Change(p.paths["carol"], nil, func(id *ceremony.Identity) error {
		_, err := id.FollowRosters([]fsm.Roster{now, seen})
		return err
	}); err != nil {
		t.Fatal(err)
	}
	thief := &terminal{t: t}
	if err := thief.run("custodian", "answer", another, "--identity", p.paths["carol"], "--out", filepath.Join(t.TempDir(), "answer"), "--fingerprint", r.Node().Fingerprint().Spoken("\n"), "--complete",
		"--give-up", "n1"); err == nil || !strings.Contains(err.Error(), "requesting node n2 was removed") {
		t.Errorf("a node that was taken out asks: %v", err)
	}

	// Only an answer is ever moved out of the way.
	if err := thief.run("custodian", "answer", request, "--identity", p.paths["bob"], "--out", p.paths["bob"]); !isUsage(err) {
		t.Errorf("the identity file as --out: %v", err)
	}

	pipe := filepath.Join(dir, "pipe") // it is written to, and not replaced
	if err := unix.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	ends, err := os.OpenFile(pipe, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer ends.Close()
	e := &terminal{t: t, answers: []string{"yes", "yes", "yes"}}
	if err := e.run("custodian", "answer", request, "--identity", p.paths["bob"], "--out", pipe); err != nil {
		t.Fatal(err)
	}
	written := make([]byte, 1<<16)
	n, err := ends.Read(written)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := epoch.ParseAnswer(written[:n]); err != nil {
		t.Errorf("written was %q: %v", written[:n], err)
	}
}
