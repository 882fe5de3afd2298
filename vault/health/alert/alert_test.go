package alert_test

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/health/alert"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

const day = 24 * time.Hour

// node has a Watch in virtual time.
type node struct {
	*testing.T
	file  string
	watch *alert.Watch
	stop  func()

	mu      sync.Mutex
	facts   alert.Facts
	full    bool
	records []string
}

func play(t *testing.T, f alert.Facts, story func(*node)) {
	synctest.Test(t, func(t *testing.T) {
		n := &node{T: t, file: filepath.Join(t.TempDir(), "alerts"), facts: f}
		n.start()
		defer func() { n.stop() }()
		story(n)
	})
}

func (n *node) locked(do func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	do()
}

func (n *node) start() {
	n.watch = alert.New(alert.Config{
		File: n.file, Logger: slog.New(slog.DiscardHandler),
		Facts: func() (f alert.Facts) { n.locked(func() { f = n.facts }); return f },
		Record: func(_ context.Context, a alert.Alert, raised bool) (ok bool) {
			n.locked(func() {
				if ok = !n.full; ok {
					n.records = append(n.records, map[bool]string{true: "+", false: "-"}[raised]+a.Name)
				}
			})
			return ok
		},
	})
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- n.watch.Run(ctx) }()
	n.stop = func() { cancel(); <-done }
}

// after makes a change, lets virtual time pass, and compares what was recorded.
func (n *node) after(change func(), d time.Duration, want string) {
	n.Helper()
	n.locked(change)
	time.Sleep(d + time.Millisecond)
	n.locked(func() {
		if got := strings.Join(n.records, " "); got != want {
			n.Errorf("recorded %q, want %q; raised: %v", got, want, n.watch.Raised())
		}
		n.records = nil
	})
}

func same() {}

func TestOnceWhenRaisedAndOnceWhenCleared(t *testing.T) {
	play(t, alert.Facts{}, func(n *node) {
		n.after(func() { n.facts.Leaderless = true }, 5*time.Second, "") // an election
		n.after(func() { n.facts.Leaderless = false }, time.Minute, "")
		n.after(func() { n.facts.Leaderless = true }, time.Hour, "+node-alone")
		n.stop()
		n.start()
		n.after(same, time.Hour, "")
		n.stop()
		n.facts.Leaderless = false
		n.start()
		n.after(same, time.Hour, "-node-alone")

		n.after(func() { n.full, n.facts.UsageLog = true, "full" }, time.Minute, "")
		if len(n.watch.Raised()) != 1 {
			t.Error("an alert that cannot be recorded is not shown")
		}
		n.after(func() { n.full = false }, time.Minute, "+usage-log-full")
		n.after(func() { n.facts.UsageLog = "other words" }, time.Minute, "")
		n.stop()
		if err := os.WriteFile(n.file, []byte("[{"), 0o600); err != nil {
			t.Fatal(err)
		}
		n.start()
		n.after(same, time.Minute, "+usage-log-full")
	})
}

func TestRefusalsCountWithinTheirWindow(t *testing.T) {
	play(t, alert.Facts{}, func(n *node) {
		for range 30 {
			n.after(func() { n.facts.Refused += 9 }, time.Minute, "")
		}
		n.after(func() { n.facts.Refused += alert.ManyRefusals }, 9*time.Minute, "+refusals-repeated")
		n.after(same, 2*time.Minute, "-refusals-repeated")
	})
}

// TestEachRule has the state of a real cluster, and looks at it on later days. The end-to-end tests have approvals.
func TestEachRule(t *testing.T) {
	c := vaulttest.Start(t)
	now, n1 := time.Now(), c.Node("n1")
	for _, k := range []vault.NewKey{
		{Name: "ends", DeactivateAt: now.Add(40 * day)},
		{Name: "rotates", RotateEvery: 2 * day},
	} {
		k.Algorithm = hsm.Ed25519
		createUsed(t, c, k)
	}
	ca, _, err := n1.Keys.Create(t.Context(), c.Admin, vaulttest.Request(), vault.NewKey{Name: "ca", Algorithm: hsm.ECDSAP256, Issues: fsm.IssuesX509})
	if err != nil {
		t.Fatal(err)
	}
	c.Propose(fsm.SetIssuer{Key: "ca", Chain: &fsm.Chain{Version: 1, Certificates: [][]byte{ca.Versions[0].PublicKey}, NotAfter: fsm.TimeOf(now.Add(50 * day))}})
	c.Issue(fsm.RoleUser, "till", 5*day, 0)
	c.Propose(fsm.ChangeGrants{Add: []fsm.Grant{{Rule: fsm.Rule{Who: fsm.WhoOf(fsm.ActorOf(c.ID, fsm.RoleUser, "till")), Actions: []string{"key.sign"}, Scope: "ends"}, ReviewAfter: 6 * day}}})
	well := alert.Facts{Now: fsm.TimeOf(now), State: n1.Replica.State(), Complete: true, Certificate: now.Add(15 * day), Authority: now.Add(9000 * day)}
	for want, change := range map[string]func(*alert.Facts){
		"+no-node-serves":           func(f *alert.Facts) { f.Outage = "all are sealed" },
		"+node-gone":                func(f *alert.Facts) { f.Gone = []string{"n2"} },
		"+node-sealed":              func(f *alert.Facts) { f.Sealed = true },
		"+node-no-lease":            func(f *alert.Facts) { f.NoLease = true },
		"+consensus-trouble":        func(f *alert.Facts) { f.ConsensusTrouble = true },
		"+restart-needs-custodians": func(f *alert.Facts) { f.NoRestart = true },
		"+restriction-unheard":      func(f *alert.Facts) { f.MayDecrypt = 1 },
		"+link-impaired":            func(f *alert.Facts) { f.Impaired = []string{"n2"} },
		"+dns-failing":              func(f *alert.Facts) { f.Unresolved = []string{"n2.example.com"} },
		"+shares-inconsistent":      func(f *alert.Facts) { f.Shares = "share 3 does not fit" },
		"+module-hung":              func(f *alert.Facts) { f.Hung = "a call has not returned" },
		"+key-damaged":              func(f *alert.Facts) { f.Damaged = []alert.DamagedVersion{{Key: "ends", Version: 1}} },
		"+integrity-failed":         func(f *alert.Facts) { f.Fault = "its signature does not verify" },
		"+state-damaged":            func(f *alert.Facts) { f.RecordDamaged = true },
		"+replicas-differ":          func(f *alert.Facts) { f.ReplicaGroups = [][]fsm.NodeID{{"n1", "n2"}, {"n3"}} },
		"+tree-differs":             func(f *alert.Facts) { f.OtherTree = true },
		"+clock-wrong":              func(f *alert.Facts) { f.Clock = "the nodes' clocks are ahead" },
		"+disk-full":                func(f *alert.Facts) { f.Disk = "full" },
		"+receiver-behind":          func(f *alert.Facts) { f.Receivers = 1 },
		"+usage-log-cut":            func(f *alert.Facts) { f.Anchor = "it is behind its anchor" },
		"+usage-log-summarised":     func(f *alert.Facts) { f.Summarised = "it has only summaries" },
		"+logs-filling":             func(f *alert.Facts) { f.Logs = "its archive is behind" },
		"+backup-failed":            func(f *alert.Facts) { f.BackupFailed, f.BackupEvery, f.BackupAt = true, day, now.Add(-47*time.Hour) },
		"+backup-old":               func(f *alert.Facts) { f.BackupEvery, f.BackupAt = day, now.Add(-49*time.Hour) },
		"+keys-not-backed-up":       func(f *alert.Facts) { f.Unsaved = now.Add(-61 * time.Second) },
		"+node-certificate-ending":  func(f *alert.Facts) { f.Certificate = now.Add(13 * day) },
		"+authority-ending":         func(f *alert.Facts) { f.Authority = now.Add(20 * day) },
	} {
		play(t, well, func(n *node) {
			n.after(func() { change(&n.facts) }, time.Hour, want)
			n.after(func() { n.facts = well }, time.Hour, "-"+want[1:])
		})
	}
	well.Certificate = time.Time{}
	play(t, well, func(n *node) {
		on := func(d time.Duration) func() { return func() { n.facts.Now = well.Now.Add(d) } }
		n.after(on(2*day+time.Minute), time.Hour, "")
		n.after(on(3*day), time.Hour, "+rotations-overdue")
		n.after(on(5*day-time.Hour), time.Hour, "+clients-ending")
		n.after(on(7*day), time.Hour, "-clients-ending +reviews-overdue")
		n.after(on(11*day), time.Hour, "+keys-ending")
		n.after(on(21*day), time.Hour, "+issuers-ending")
		n.after(on(51*day), time.Hour, "-issuers-ending +issuers-ending +issuers-stopped")
		n.after(on(181*day), time.Hour, "+drills-overdue")
		left := well.State.AdministratorsUntil(well.Now).Sub(well.Now)
		n.after(on(left-29*day), time.Hour, "+clients-ending +administrator-renewal-due")
		n.after(on(left-20*day), time.Hour, "+administrator-ending")
		if got := fmt.Sprint(n.watch.Raised()); !strings.Contains(got, "1 key is deactivated") {
			t.Error(got)
		}
		n.stop()
		n.facts.State, n.facts.Complete = fsm.New().State(), false
		n.start()
		n.after(same, time.Hour, "")
	})
}

// TestATwinOfAStolenKey is told of until it is reported too.
func TestATwinOfAStolenKey(t *testing.T) {
	c := vaulttest.Start(t, "n1")
	n1 := c.Node("n1")
	k, _, err := n1.Keys.Create(t.Context(), c.Admin, vaulttest.Request(), vault.NewKey{Name: "own", Algorithm: hsm.ECDSAP256})
	if err != nil {
		t.Fatal(err)
	}
	c.Propose(fsm.ImportPublicKey{Key: fsm.CreateKey{ID: fsm.KeyID(vaulttest.Request()), Name: "copy", Algorithm: k.Algorithm, Material: fsm.Material{PublicKey: k.Versions[0].PublicKey}}})
	states := []*fsm.State{n1.Replica.State()}
	for _, name := range []fsm.KeyName{"own", "copy"} {
		c.Propose(fsm.ChangeKey{Name: name, Action: fsm.ActionCompromise, Reason: "stolen"})
		states = append(states, n1.Replica.State())
	}
	play(t, alert.Facts{Now: states[2].Time(), State: states[0], Complete: true}, func(n *node) {
		n.after(same, time.Hour, "")
		n.after(func() { n.facts.State = states[1] }, time.Hour, "+keys-stolen-twins +key-compromised")
		n.after(func() { n.facts.State = states[2] }, time.Hour, "-keys-stolen-twins")
	})
}

func TestBackupsAreMissedUnlessOneNodeHasThemOrAllDecline(t *testing.T) {
	lacks, declines := []alert.Alert{{Name: "backup-never"}}, []alert.Alert{{Name: "backup-never", Waived: true}}
	for name, c := range map[string]struct {
		n1, n2 []alert.Alert
		want   int
	}{
		"no backup":      {lacks, lacks, 1},
		"a backup on n2": {lacks, nil, 0},
		"one declines":   {declines, lacks, 1},
		"both decline":   {declines, declines, 0},
	} {
		got := alert.Merge(map[string][]alert.Alert{"n1": c.n1, "n2": c.n2}, nil, func(fsm.Action) bool { return true })
		if len(got) != c.want || (c.want == 1 && got[0].IsNotice()) {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestMerge(t *testing.T) {
	raised := map[string][]alert.Alert{
		"n1": {{Name: "drills-overdue", Since: 2}, {Name: "node-alone"}, {Name: "refusals-repeated"}, {Name: "of-a-later-release"}},
		"n2": {{Name: "drills-overdue", Since: 1}, {Name: "node-alone"}},
	}
	for may, want := range map[fsm.Action]string{
		"":                 "node-alone/n1/0 node-alone/n2/0 node-gone//0 ",
		fsm.ReadCeremonies: "node-alone/n1/0 node-alone/n2/0 drills-overdue//1 node-gone//0 ",
		fsm.ReadLog:        "node-alone/n1/0 node-alone/n2/0 drills-overdue//1 of-a-later-release/n1/0 refusals-repeated/n1/0 node-gone//0 ",
	} {
		got := ""
		for _, a := range alert.Merge(raised, []string{"n3"}, func(a fsm.Action) bool { return a == may }) {
			got += fmt.Sprintf("%s/%s/%d ", a.Name, a.Node, int64(a.Since))
		}
		if got != want {
			t.Errorf("with %q: %s", may, got)
		}
	}
}

// The generated end of the page has each rule's severity and next step. Its column "raised when" is written by hand.
func TestTheManualHasEveryRule(t *testing.T) {
	page, err := os.ReadFile("../../../docs/reference/alert-conditions.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range alert.Rules {
		_, row, _ := strings.Cut(string(page), "\n| `"+r.Name+"` | ")
		if when, _, _ := strings.Cut(row, " | "); when == "" {
			t.Errorf("the page does not say when %s is raised", r.Name)
		}
	}
}
