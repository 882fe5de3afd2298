package node

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/node/autobackup"
	"github.com/conclave-vault/conclave/cmd/internal/recovery"
	"github.com/conclave-vault/conclave/cmd/internal/recovery/narrate"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/health/alert"
)

// TestARestoreSaysWhichKeysDoNotWork: those that are lost with an increment, wallets, and those with a usage limit.
func TestARestoreSaysWhichKeysDoNotWork(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.unsealed(1)
		w.create(first, "plain", hsm.Ed25519)
		w.create(first, "limited", hsm.Ed25519)
		_, _, err := first.vault.Keys.SetBudget(w.ctx(), w.admin, request(), "limited", fsm.UseLimit{Amount: fsm.Amount{Operations: 9}})
		w.must(err)
		w.createWallet(first, "hot", 10)
		saved, since := w.save(first)
		w.create(first, "suspended", hsm.Ed25519)
		w.create(first, "untouched", hsm.Ed25519)
		_, _, err = first.vault.Keys.Order(w.ctx(), w.admin, request(), "suspended",
			fsm.ChangeKey{Name: "suspended", Action: fsm.ActionSuspend, Reason: "r"})
		w.must(errors.Join(err, w.withdraw(first, "hot", 0, 3), w.withdraw(first, "hot", 1, 4)))
		restrictions, export := w.saveRestrictions(first, since), filepath.Join(t.TempDir(), "log.jsonl")
		w.exportLog(first, export)

		always := []string{"A restore loses them", "  suspended\n", "  untouched\n", "  limited\n", "key release --all --limits", "  hot\n"}
		for log, spent := range map[string]fsm.Decimal{restrictions: "0", export: "7"} {
			var said bytes.Buffer
			cfg := w.spare()
			answers := w.answerFiles(w.asked(cfg, saved, []string{log}, true, false))
			r, err := recovery.Open(cfg, saved, []string{log}, narrate.To(&said))
			w.must(err)
			r.Network = unplugged{}
			begun, err := r.Restore(w.ctx(), answers)
			w.must(errors.Join(err, r.Close(), os.RemoveAll(cfg.DataDir)))
			for _, want := range always {
				if !strings.Contains(said.String(), want) || strings.Contains(said.String(), "plain") {
					t.Errorf("%s: want %q, and no word of the key that works:\n%s", log, want, &said)
				}
			}
			if !begun.State.Wallets().Of("hot").BackedUp {
				t.Errorf("%s: a wallet that came from a backup is in none", log)
			}
			if wallets := begun.State.Wallets(); wallets.Uses(wallets.Of("hot"))[0].Spent != spent {
				t.Errorf("%s: the wallet has spent %+v, want %s", log, wallets.Uses(wallets.Of("hot")), spent)
			}
		}
	})
}

// TestAReleaseOfLimitsKeepsWhatIsKnown, whatever has written to the key's record in between.
func TestAReleaseOfLimitsKeepsWhatIsKnown(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.unsealed(1)
		class, _ := first.replica.State().Classes().Get(fsm.ClassStandard)
		class.Name, class.Revision, class.Budget = "capped", 0, fsm.Budget{Operations: 100, Period: 720 * time.Hour}
		_, _, err := first.vault.Classes.Create(w.ctx(), w.admin, request(), class)
		w.must(err)
		sign := func(p *process, name fsm.KeyName) error {
			_, err := p.vault.Crypto.Sign(w.ctx(), w.admin, name, 0, message(1))
			return err
		}
		exact := func(operations, bytes uint64, per time.Duration) fsm.UseLimit {
			return fsm.UseLimit{Amount: fsm.Amount{Operations: operations, Bytes: bytes}, Per: per, Exact: true}
		}
		keys := map[fsm.KeyName]struct {
			class string
			limit fsm.UseLimit
		}{
			"life": {"", exact(3, 0, 0)}, "period": {"", exact(3, 0, 720*time.Hour)}, "bytes": {"", exact(0, 1000, 0)},
			"class": {"capped", fsm.UseLimit{}}, "both": {"capped", exact(3, 0, 720*time.Hour)}, "spent": {"", exact(1, 0, 0)},
		}
		for name, k := range keys {
			_, _, err := first.vault.Keys.Create(w.ctx(), w.admin, request(), vault.NewKey{Name: name, Class: k.class, Algorithm: hsm.Ed25519})
			if err == nil && !k.limit.None() {
				_, _, err = first.vault.Keys.SetBudget(w.ctx(), w.admin, request(), name, k.limit)
			}
			w.must(errors.Join(err, sign(first, name)))
		}
		time.Sleep(time.Minute) // of the bubble's clock: the node reports its uses
		w.stop("n1")
		s := w.survivor("n1")
		r, err := s.Request("n2 burnt", false)
		w.must(err)
		signed, err := r.Signed(w.answers(r))
		w.must(errors.Join(err, s.Begin(signed)))
		w.leaves(s)
		n1 := w.restart("n1")
		w.leader()
		w.elect(n1, "dora")
		w.unseal("n1")
		order := func(c fsm.Command) error {
			_, err := n1.vault.Control.Order(w.ctx(), w.admin, request(), c)
			return err
		}
		w.must(errors.Join(order(fsm.ReleaseKeys{All: true}), order(fsm.SetBudget{Name: "period", Limit: keys["period"].limit})))
		w.serving(1)
		for name := range keys {
			if err := sign(n1, name); !spent(err) || strings.Contains(err.Error(), "--limits") == (name == "spent") {
				t.Errorf("%s before the release: %v", name, err)
			}
		}
		w.within(2*time.Minute, "an alert about the held limits", func() bool {
			time.Sleep(time.Second) // of the bubble's clock
			return slices.ContainsFunc(w.status(n1).Alerts, func(a alert.Alert) bool { return strings.Contains(a.What, "--limits") })
		})
		w.must(order(fsm.ReleaseKeys{Class: "capped", Limits: true}))
		w.must(errors.Join(sign(n1, "class"), order(fsm.ReleaseKeys{Name: "bytes", Limits: true}), sign(n1, "bytes")))
		if err := sign(n1, "life"); !spent(err) {
			t.Errorf("a key that no release has selected: %v", err)
		}
		w.must(order(fsm.ReleaseKeys{All: true, Limits: true}))
		for name, want := range map[fsm.KeyName]int{"life": 2, "period": 2, "both": 2, "spent": 0} {
			left := 0
			for left < 9 && sign(n1, name) == nil {
				left++
			}
			if left != want {
				t.Errorf("%s had %d uses left, want %d", name, left, want)
			}
		}
		if err := order(fsm.ReleaseKeys{All: true, Limits: true}); err == nil || !strings.Contains(err.Error(), "nothing to release") {
			t.Errorf("a second release: %v", err)
		}
	})
}

// TestCompanionsAreCheckedAsARestoreWould: backup verify relies on Inspect.
func TestCompanionsAreCheckedAsARestoreWould(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		first, files := w.unsealed(1), map[string][]byte{"empty": {}}
		for _, set := range []string{"earlier", "own", "later"} {
			var out bytes.Buffer
			m, base, err := first.vault.Backups.SaveBase(w.ctx(), &out)
			w.must(err)
			files[set+" backup"] = bytes.Clone(out.Bytes())
			for _, part := range []string{" stale increment", " increment"} {
				w.create(first, fsm.KeyName(strings.ReplaceAll(set+part, " ", "-")), hsm.Ed25519)
				out.Reset()
				_, err = first.vault.Backups.SaveIncrement(w.ctx(), &out, base)
				w.must(err)
				files[set+part] = bytes.Clone(out.Bytes())
			}
			files[set+" restrictions"], err = os.ReadFile(w.saveRestrictions(first, m.Log.Size))
			w.must(err)
		}
		files["cut"] = files["own increment"][:2000]
		for _, c := range []struct {
			increment, restrictions, says string
			refused                       bool
		}{
			{"own increment", "own restrictions", "brings the backup forward", false},
			{"own restrictions", "own increment", "brings the backup forward", false},
			{"", "own restrictions", "was not read. A restore loses them", false},
			{"own stale increment", "own restrictions", "is older. A restore loses them", false},
			{"own increment", "earlier restrictions", "belongs to an earlier backup", false},
			{"cut", "own restrictions", "truncated", true},
			{"empty", "", "truncated", true},
			{"", "cut", "truncated", true},
			{"later increment", "", "increment of another backup", true},
			{"own increment", "later increment", "conclave backup verify", true},
			{"", "later restrictions", "begins after a later backup", true},
			{"own backup", "", "it is a full backup", true},
			{"own increment", "own stale increment", "second increment", true},
		} {
			path := filepath.Join(t.TempDir(), "a.backup")
			for name, content := range map[string]string{
				path: "own backup", autobackup.Increment(path): c.increment, autobackup.Restrictions(path): c.restrictions,
			} {
				if content != "" {
					w.must(wholefile.Write(name, func(out io.Writer) error { _, err := out.Write(files[content]); return err }))
				}
			}
			var said strings.Builder
			found, err := recovery.Inspect(path, narrate.To(&said))
			if err == nil && found.State.IsIncrement() != (c.increment != "") {
				t.Errorf("%+v: the state is not the increment's", c)
			}
			if err != nil {
				said.WriteString(err.Error())
			}
			warns := strings.Contains(said.String(), "warning")
			if (err != nil) != c.refused || !strings.Contains(said.String(), c.says) || warns && strings.HasPrefix(c.says, "brings") {
				t.Errorf("%+v: %s", c, &said)
			}
		}
	})
}
