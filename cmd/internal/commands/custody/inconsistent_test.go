package custody_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cluster/clustertest"
	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/recovery"
	"github.com/conclave-vault/conclave/cmd/internal/recovery/narrate"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
	"github.com/conclave-vault/conclave/vault/replica"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// faultyDealer gives the third custodian of a genesis a share of another polynomial, and publishes its hash.
type faultyDealer struct {
	control.Proposer
	replica *replica.Replica
	holders []*custodian.Holder // its own copies
}

func (f faultyDealer) Propose(ctx context.Context, encoded []byte) (any, error) { // any: as in control.Proposer
	entry := checked(fsm.DecodeEntry(encoded))
	cmd, _ := entry.Command.(fsm.PublishDeal)
	c, _ := f.replica.State().Ceremonies().Get(cmd.Ceremony)
	if c.Purpose != fsm.PurposeGenesis {
		return f.Proposer.Propose(ctx, encoded)
	}
	deal, info := &cmd.Deal, ceremony.Info{ClusterID: c.Roster.ClusterID, Ceremony: c.ID}
	var shares []ceremony.Share
	for i, h := range f.holders {
		info.Custodian = h.Name()
		shares = append(shares, checked(h.OpenShare(deal.Shares[i].Ciphertext, info)))
	}
	others, hashes, err := ceremony.DealPostQuantum(checked(ceremony.Combine(shares, deal.Commitments, 2)), 2, 3)
	if err != nil {
		return nil, err
	}
	deal.Shares[2].Ciphertext = checked(ceremony.SealShareToCustodian(checked(f.holders[2].HybridRecipient()), others[2], info))
	deal.Commitments[3] = hashes[3]
	deal.Transcript = ceremony.Transcript(c, deal.Commitments, deal.Backup)
	entry.Command = cmd
	return f.Proposer.Propose(ctx, checked(fsm.EncodeEntry(entry)))
}

// misdealt returns a sealed cluster that only alice and bob together can unseal, and not carol.
func misdealt(t *testing.T) *watched {
	t.Helper()
	if testing.Short() {
		t.Skip("slow")
	}
	w := &watched{t: t, dir: t.TempDir(), people: newPeople(t, "alice", "bob", "carol")}
	w.cluster = &cluster{Cluster: transporttest.Serve(t, vaulttest.FoundWith(t, func(cfg *vault.Config) {
		cfg.Proposer = faultyDealer{cfg.Proposer, cfg.Replica, w.named("alice", "bob", "carol")}
		cfg.InconsistentFile = filepath.Join(w.dir, string(cfg.Node))
	}, "n1", "n2"))}
	w.api = vaultpb.NewCeremoniesClient(w.dial(nil))
	w.awaitHybridKeys()
	hold(t, w.cluster, 2, w.people)
	return w
}

func (w *watched) awaitHybridKeys() {
	for _, n := range w.Nodes() {
		w.KeyOf(n.ID, true)
	}
}

func (w *watched) named(names ...string) (holders []*custodian.Holder) {
	for _, name := range names {
		holders = append(holders, w.people.open(w.t, name))
	}
	return holders
}

func (w *watched) unsealBy(names ...string) error {
	_, err := custodian.Unseal(within(w.t), w.api, w.named(names...), patient(), nil)
	return err
}

func (w *watched) everyNodeReports(want string) {
	w.t.Helper()
	for _, n := range w.Nodes() {
		if got := n.Seal.DescribeInconsistentShares(); !strings.HasSuffix(got, want) {
			w.t.Errorf("%s reports %q, want %q", n.ID, got, want)
		}
	}
}

func TestAnUnsealReportsAnAbsentStrayShareUntilItIsReplaced(t *testing.T) {
	w := misdealt(t)
	w.must(errors.Join(w.unsealBy("alice", "bob"), w.Node("n2").Seal.Ready()))
	w.Certified()
	w.Server("n2").Stop()
	w.Restart("n2")
	w.everyNodeReports("with share 3")
	checked(w.changes(t, custodian.Change{Reason: "repair"}, patient(), w.named("alice", "bob", "carol")...))
	for _, n := range w.Nodes() {
		w.await("the finding is gone", func() bool {
			_, err := os.Stat(filepath.Join(w.dir, string(n.ID)))
			return errors.Is(err, fs.ErrNotExist) && n.Seal.DescribeInconsistentShares() == ""
		})
	}
	w.must(errors.Join(w.unsealBy("carol", "bob"), w.Node("n2").Seal.Ready()))
}

func TestAStrayShareThatComesFirstBlocksNoUnseal(t *testing.T) {
	w := misdealt(t)
	err := w.unsealBy("carol", "alice")
	if t.Log(err); !strings.Contains(fmt.Sprint(err), "dealt inconsistently") {
		t.Error("the error does not name the cause")
	}
	w.everyNodeReports("did not recover the master key")
	w.must(errors.Join(w.unsealBy("bob"), w.Node("n1").Seal.Ready(), w.Node("n2").Seal.Ready()))
	w.everyNodeReports("with share 3")
}

func TestAChangeWithAStrayShareIsAbortedAndCanBeRepeated(t *testing.T) {
	for _, newMaster := range []bool{false, true} {
		w, change := misdealt(t), custodian.Change{NewMaster: newMaster, Reason: "repair"}
		reported := func() bool {
			return w.Node("n1").Seal.DescribeInconsistentShares()+w.Node("n2").Seal.DescribeInconsistentShares() != ""
		}
		_, err := w.changes(t, change, patient(), w.named("carol", "alice", "bob")...)
		if !strings.Contains(fmt.Sprint(err), "dealt inconsistently") || !reported() {
			t.Errorf("new master %t: reported %t, %v", newMaster, reported(), err)
		}
		checked(w.changes(t, change, patient(), w.named("alice", "bob", "carol")...))
		w.await("the alert ends", func() bool { return !reported() })
	}
}

// askedToOpen makes a request on a spare machine, and returns the answers of carol, alice and bob, in that order.
func (w *watched) askedToOpen(
	said *bytes.Buffer, request func(r *recovery.Restoration, out string) (epoch.Request, error),
) (r *recovery.Restoration, answers []string) {
	dir := w.t.TempDir()
	saved, out := filepath.Join(dir, "backup"), filepath.Join(dir, "request")
	var file bytes.Buffer
	checked(w.Node("n1").Backups.Save(within(w.t), w.Admin, &file))
	w.must(os.WriteFile(saved, file.Bytes(), 0o600))
	cfg := config.Config{
		Node: "spare", Datacenter: "dc1", DataDir: filepath.Join(dir, "data"), Seal: "ceremony",
		API:     config.API{Bind: "127.0.0.1:3", Advertise: "127.0.0.1:3"},
		Cluster: config.Endpoint{Bind: "127.0.0.1:2", Advertise: "127.0.0.1:2"},
	}
	cfg.HSM.Type, cfg.HSM.PIN.File = config.SoftType, filepath.Join(dir, "pin")
	cfg.HSM.Soft.Argon2 = config.Argon2{MemoryKiB: 64, Passes: 1, Threads: 1}
	r = checked(recovery.Open(cfg, saved, nil, narrate.To(said)))
	r.Network = clustertest.NewNetwork().Host("spare")
	w.t.Cleanup(func() { w.must(r.Close()) })
	q := checked(request(r, out))
	for _, h := range w.named("carol", "alice", "bob") {
		path := filepath.Join(dir, string(h.Name()))
		w.must(os.WriteFile(path, checked(checked(q.Answer(h.Identity, time.Now())).Encode()), 0o600))
		answers = append(answers, path)
	}
	return r, answers
}

func TestOpeningABackupReportsAStrayShare(t *testing.T) {
	w := misdealt(t)
	var said bytes.Buffer
	warned := func(by string) {
		if !strings.Contains(said.String(), "CRITICAL") || !strings.Contains(said.String(), "(carol)") {
			t.Errorf("%s says: %s", by, &said)
		}
		said.Reset()
	}

	r, answers := w.askedToOpen(&said, func(r *recovery.Restoration, out string) (epoch.Request, error) {
		return r.Request(t.Context(), "test", false, true, out)
	})
	if err := checked(r.Rehearse(within(t), answers[1:])).Err(); kind.ExitCode(err) != kind.ExitNotVerified {
		t.Errorf("a rehearsal without carol: %v", err)
	}
	warned("a rehearsal")

	wallets := []fsm.KeyName{"absent"}
	r, answers = w.askedToOpen(&said, func(r *recovery.Restoration, out string) (epoch.Request, error) {
		return r.RequestWallets(t.Context(), wallets, "test", out)
	})
	if _, err := r.RecoverWallets(wallets, nil, answers, filepath.Join(w.dir, "keys")); !strings.Contains(fmt.Sprint(err), "absent") {
		t.Errorf("a wallet recovery did not get as far as the wallet: %v", err)
	}
	warned("a wallet recovery")

	r, answers = w.askedToOpen(&said, func(r *recovery.Restoration, out string) (epoch.Request, error) {
		return r.Request(t.Context(), "test", false, false, out)
	})
	if _, err := r.Restore(within(t), answers[:2]); kind.ExitCode(err) != kind.ExitNotVerified {
		t.Errorf("a restore by carol and alice: %v", err)
	}
	checked(r.Restore(within(t), answers))
	warned("a restore")
}
