package node

import (
	"crypto"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands"
	"github.com/conclave-vault/conclave/cmd/internal/commands/custody"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/seed"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/uses"
)

func folderKey(i int) fsm.KeyName { return fsm.KeyName(fmt.Sprintf("payments/t%04d", i)) }

// fillFolder creates keys with two versions. before runs for each key between its creation and its rotation.
func (w *world) fillFolder(keys int, class string, before func(i int)) {
	w.t.Helper()
	catalog := w.leader().vault.Keys
	each := func(do func(i int) error) {
		var g errgroup.Group
		g.SetLimit(32)
		for i := range keys {
			g.Go(func() error { return do(i) })
		}
		w.must(g.Wait())
	}
	each(func(i int) error {
		_, _, err := catalog.Create(w.ctx(), w.admin, request(), vault.NewKey{Name: folderKey(i), Algorithm: hsm.AES256GCM, Class: class})
		return err
	})
	for i := range keys {
		before(i)
	}
	each(func(i int) error {
		_, _, err := catalog.Rotate(w.ctx(), w.admin, request(), folderKey(i), time.Time{}, false)
		return err
	})
	time.Sleep(time.Second) // of the bubble's clock: the cut-off must be later than the last rotation
}

// countVersions counts the folder's keys whose version n is in a state.
func (w *world) countVersions(keys int, n fsm.Version, state fsm.KeyState) (count int) {
	leader := w.leader()
	for i := range keys {
		if stateOf(leader, folderKey(i), n) == state {
			count++
		}
	}
	return count
}

// wantExit runs a command line as the administrator, or as a custodian if it has --identity. It returns both outputs.
func (c *company) wantExit(want int, line string) (stdout, stderr string) {
	c.t.Helper()
	env := map[string]string{
		"CONCLAVE_ADDR": c.anyNode(), "CONCLAVE_CACERT": filepath.Join(c.dir, "ca.crt"),
		"CONCLAVE_CERT": filepath.Join(c.dir, "officer.crt"), "CONCLAVE_KEY": filepath.Join(c.dir, "officer.key"),
	}
	never := func() bool { return false }
	out, messages := &terminal{unchanged: never}, &terminal{unchanged: never}
	code := cli.Run(c.ctx(), cli.Deps{
		Stdin: strings.NewReader(""), Stdout: out, Stderr: messages, Getenv: func(name string) string { return env[name] },
		Dial: c.net.Host(officerHost).Dial, Commands: commands.With(nil),
		Custodian: func(e *cli.Env, cmd *cobra.Command) func() (string, crypto.Signer, func(), error) {
			return custody.Approver(e, cmd)
		},
	}, strings.Fields(line))
	if code != want {
		c.t.Fatalf("%s: exit code %d, want %d: %s%s", line, code, want, &out.all, &messages.all)
	}
	return out.all.String(), messages.all.String()
}

func (c *company) wantOutput(line string, parts ...string) string {
	c.t.Helper()
	stdout, stderr := c.wantExit(0, line)
	for _, part := range parts {
		if !strings.Contains(stdout+stderr, part) {
			c.t.Errorf("%s does not say %q:\n%s%s", line, part, stdout, stderr)
		}
	}
	return stdout
}

// applyShippedPolicy applies the file as the production page does: first without its approval rules.
func (c *company) applyShippedPolicy() {
	shipped, err := os.ReadFile("../../../scripts/package/policy.yaml")
	c.must(err)
	for _, name := range []string{"app", "alice", "bob", "carol"} {
		c.client(fsm.RoleUser, name)
	}
	grants := "\ngrants:\n"
	for _, a := range c.applications { // apply fails for a grant that the file lacks
		grants += fmt.Sprintf("  - {who: %s, actions: [%s], path: '*'}\n", a.name, applicationActions)
	}
	whole := strings.Replace(string(shipped), "\ngrants:\n", grants, 1)
	withoutRules, _, _ := strings.Cut(whole, "\napprovals:")
	for _, content := range []string{withoutRules, whole} {
		path := filepath.Join(c.dir, "policy.yaml")
		c.must(os.WriteFile(path, []byte(content), 0o600))
		c.wantExit(0, "apply -f "+path+" --yes --change-rights")
	}
}

func (c *company) pauseUntil(day int) {
	for c.today < day {
		c.pause(min(longestPause, day-c.today))
	}
}

func TestAFolderRetiresWithOneDecision(t *testing.T) {
	t.Parallel()
	keys := 1000
	if testing.Short() {
		keys = fsm.MaxOpenRequests + 1
	}
	inWorld(t, func(w *world) {
		c := foundCompany(w, seed.Rand(t), companyNodes)
		defer c.disconnect()
		c.applyShippedPolicy()
		app, stored := c.connect(c.applications[0]), map[int][]byte{}
		c.fillFolder(keys, "stored", func(i int) {
			if i < 5 {
				sealed, err := app.Encrypt(c.ctx(), &vaultpb.EncryptRequest{Name: string(folderKey(i)), Plaintext: []byte("row")})
				c.must(err)
				stored[i] = sealed.GetCiphertext()
			}
		})
		for i := range len(stored) {
			_, err := app.Rewrap(c.ctx(), &vaultpb.RewrapRequest{Name: string(folderKey(i)), Ciphertext: stored[i]})
			c.must(err)
			time.Sleep(time.Second)
		}

		c.wantExit(kind.ExitApproval,
			"bulk sign-off --prefix payments/ --replaced-before 0s --destroy-from 125d --reason re-encrypted --yes")
		requests := c.state().Approvals().Requests()
		id, all := requests[len(requests)-1].ID(), plain.Count(keys, "version")+" of "+plain.Count(keys, "key")
		for _, custodian := range c.custodians[:2] {
			identity := filepath.Join(c.dir, string(custodian.Name())+".identity")
			c.must(custodian.Create(identity, nil))
			screen := c.wantOutput("request show "+id+" --identity "+identity, all, "version 1 of "+string(folderKey(4)),
				"unusable from "+plain.Day(time.Now().Add(95*oneDay)), "destroyed on "+plain.Day(time.Now().Add(125*oneDay)))
			checkFitsScreen(t, screen)
			c.wantExit(0, "request approve "+id+" --identity "+identity)
		}
		c.wantOutput("request wait "+id, all, "done, with "+plain.Count(keys, "version"))

		for _, step := range []struct {
			day   int
			state fsm.KeyState
		}{{94, fsm.StateActive}, {95, fsm.StateDestroyScheduled}, {124, fsm.StateDestroyScheduled}, {126, fsm.StateDestroyed}} {
			c.pauseUntil(step.day)
			c.within(time.Minute, fmt.Sprintf("on day %d, every old version is %s", step.day, step.state), func() bool {
				return c.countVersions(keys, 1, step.state) == keys
			})
		}
		if n := c.countVersions(keys, 2, fsm.StateActive); n != keys { // the class has replaced these since
			t.Errorf("%d of %d later versions are still active", n, keys)
		}
		if n := len(c.state().Approvals().Requests()); n != len(requests) || requests[0].ID() != id {
			t.Errorf("there were %d requests, want one", n)
		}
	})
}

func checkFitsScreen(t *testing.T, text string) {
	t.Helper()
	rows := 0
	for line := range strings.Lines(text) {
		rows += 1 + max(0, utf8.RuneCountInString(strings.TrimSuffix(line, "\n"))-1)/80
	}
	if rows > 24 {
		t.Errorf("it takes %d rows of 80 columns:\n%s", rows, text)
	}
}

func TestARetirementIsCancelledDuringItsWait(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		const keys = 3
		c := foundCompany(w, seed.Rand(t), companyNodes)
		defer c.disconnect()
		var rows [keys]*vaultpb.DecryptRequest
		c.fillFolder(keys, fsm.ClassStandard, func(i int) {
			name := string(folderKey(i))
			sealed, err := c.connect(c.applications[0]).Encrypt(c.ctx(), &vaultpb.EncryptRequest{Name: name, Plaintext: []byte("row")})
			c.must(err)
			rows[i] = &vaultpb.DecryptRequest{Name: name, Ciphertext: sealed.GetCiphertext()}
		})
		read := func(i int) error {
			_, err := c.connect(c.applications[0]).Decrypt(c.ctx(), rows[i])
			return err
		}
		c.do("deny administrator/root cancel-destroy " + string(folderKey(1)))
		c.wantOutput("bulk sign-off --prefix payments/ --replaced-before 0s --destroy-from 10d --yes", "3 versions signed off")
		c.pauseUntil(4)
		if err := read(0); kind.Of(err) != kind.KeyState {
			t.Fatalf("a call during the wait: %v", err)
		}
		c.within(time.Minute, "the call holds the destruction", func() bool {
			return mustKey(c.leader(), folderKey(0)).Versions[0].Held != nil
		})
		out := c.do("bulk retire --prefix payments/ --finished --destroy --reason old")
		if !strings.Contains(out, "version 1 is held for an officer") {
			t.Errorf("a job does not name the held version: %s", out)
		}

		c.wantOutput("bulk sign-off --prefix payments/ --withdraw", "cancelled the retirement of 2 versions",
			"version 1 of "+string(folderKey(1)))
		c.pauseUntil(20)
		c.must(read(2))
		if n := c.countVersions(keys, 1, fsm.StateDestroyScheduled); n != 2 {
			t.Errorf("%d versions are still held, want 2", n)
		}
	})
}

// beginRetirement orders the retirement of a folder that takes several entries, and returns when only the first ones are applied.
func (w *world) beginRetirement(keys int) (id uint64) {
	w.t.Helper()
	w.unsealed(3)
	w.fillFolder(keys, fsm.ClassStandard, func(int) {})
	for _, node := range w.ids() {
		w.slowDisk(node, 100*time.Millisecond)
	}
	now, leader := fsm.TimeOf(time.Now()), w.leader()
	order := fsm.RetireVersions{Folder: "payments", ReplacedBefore: now, DestroyFrom: now.Add(30 * oneDay)}
	begun, err := leader.vault.Dependants.Retire(w.ctx(), w.admin, request(), order)
	w.must(err)
	w.within(time.Minute, "it has reached some keys", func() bool {
		running := leader.replica.State().Cluster().Retirements
		return len(running) == 1 && running[0].After != ""
	})
	return begun.ID
}

func (w *world) awaitRetirement(id uint64) (status uses.RetirementStatus) {
	w.t.Helper()
	w.within(2*time.Minute, "it has ended", func() bool {
		var err error
		status, err = w.live()[0].vault.Dependants.Retirement(w.ctx(), w.admin, uses.RetirementQuery{ID: id})
		return err == nil && status.State != uses.RetirementRunning
	})
	return status
}

func TestARetirementOutlivesItsLeader(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		const keys = 900
		id, first := w.beginRetirement(keys), w.leader()
		reached := first.replica.State().Cluster().Retirements[0].Versions
		w.kill(first.id)
		w.within(time.Minute, "the next leader continues", func() bool {
			running := w.live()[0].replica.State().Cluster().Retirements
			return len(running) == 1 && running[0].Versions > reached+128 // the first leader may have had one step under way
		})
		for _, p := range w.live() {
			w.kill(p.id)
		}
		for _, node := range w.ids() {
			w.restart(node)
		}
		status := w.awaitRetirement(id)
		if status.State != fsm.RetirementDone || status.Changed != keys || status.Report.Versions != keys {
			t.Errorf("it is %s after %d versions: %+v", status.State, status.Changed, status.Report)
		}
		if !w.live()[0].sealed() {
			t.Error("the cluster was meant to be sealed")
		}
	})
}

func TestACancellationStopsARunningRetirement(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		const keys = 900
		id := w.beginRetirement(keys)
		cancel := fsm.CancelRetirement{Folder: "payments"}
		cancelled, err := w.leader().vault.Dependants.CancelRetirement(w.ctx(), w.admin, request(), cancel)
		w.must(err)
		undone, stopped := w.awaitRetirement(cancelled.ID), w.awaitRetirement(id)
		endedEarly := stopped.State == fsm.RetirementStopped && stopped.Changed < keys
		if cancelled.Stopped != 1 || !endedEarly || undone.Changed != stopped.Changed {
			t.Errorf("the retirement: %+v; its cancellation: %+v, %+v", stopped, cancelled, undone)
		}
		if r := stopped.Report; r.Versions != 0 || len(r.Skipped) != keys {
			t.Errorf("it still destroys %d versions, and skips %d", r.Versions, len(r.Skipped))
		}
	})
}
