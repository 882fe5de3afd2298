package custody_test

import (
	"archive/zip"
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/cloudflare/circl/group"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/cmd/internal/node/logkey"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/soft"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
	"github.com/conclave-vault/conclave/vault/custody/seal"
	"github.com/conclave-vault/conclave/vault/identity/members"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// This file takes a cluster through its ceremonies, and records what it writes and sends. It also keeps the secrets, to answer as the
// oracle and to tell what the attacker has learnt.

// channel is where bytes were recorded.
type channel string

const (
	apiCalls      channel = "API calls"
	raftLog       channel = "Raft log"
	backups       channel = "backups"
	nodeCalls     channel = "calls between nodes"
	deposits      channel = "deposited log keys"
	recoveryFiles channel = "recovery files"
	restartFiles  channel = "restart files"
	decrypted     channel = "decrypted" // by the attacker
)

type recording struct {
	channel channel
	bytes   []byte
}

// tape keeps each recording once.
type tape struct {
	mu   sync.Mutex
	all  []recording
	seen map[string]bool
}

func (t *tape) record(from channel, all ...[]byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, b := range all {
		if key := string(from) + string(b); !t.seen[key] {
			t.seen[key], t.all = true, append(t.all, recording{from, bytes.Clone(b)})
		}
	}
}

func (t *tape) recordings() []recording {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.all)
}

// tap records a node's calls to the others, and their answers.
type tap struct {
	control.Proposer
	control.Peers
	*tape
}

func (t tap) Forward(ctx context.Context, kind string, payload []byte) ([]byte, error) {
	t.record(nodeCalls, payload)
	answer, err := t.Proposer.Forward(ctx, kind, payload)
	t.record(nodeCalls, answer)
	return answer, err
}

func (t tap) Call(ctx context.Context, to fsm.NodeID, kind string, payload []byte) ([]byte, error) {
	t.record(nodeCalls, payload)
	answer, err := t.Peers.Call(ctx, to, kind, payload)
	t.record(nodeCalls, answer)
	return answer, err
}

// seedless is a token's curve keys without its seed.
type seedless struct{ hsm.Token }

func (seedless) MakeSeed(bool) error { return nil }

func (seedless) FromSeed(string) ([]byte, error) { return make([]byte, 32), nil }

// watched is a cluster of two nodes with seal: peers.
type watched struct {
	*cluster
	*tape
	t      *testing.T
	dir    string
	people *people
	alter  func(fsm.NodeID, hsm.Token) hsm.Token // gives the token that a node uses
	// classical records commitments without their post-quantum recipients, as the log of an earlier release may have them.
	classical atomic.Bool

	oracle  oracle
	secrets map[string][][]byte // by what they are
	// The latest of each, for planted regressions.
	secret  ceremony.Secret
	backup  []byte
	request epoch.Request
}

func unaltered(_ fsm.NodeID, token hsm.Token) hsm.Token { return token }

func watch(t *testing.T, alter func(fsm.NodeID, hsm.Token) hsm.Token) *watched {
	t.Helper()
	w := &watched{
		t: t, tape: &tape{seen: map[string]bool{}}, dir: t.TempDir(), people: newPeople(t, "alice", "bob", "carol", "dave"), alter: alter,
		oracle: oracle{scalars: map[string][]byte{}, tokens: map[fsm.NodeID]hsm.Token{}}, secrets: map[string][][]byte{},
	}
	w.cluster = &cluster{Cluster: transporttest.Serve(t, vaulttest.FoundWith(t, func(cfg *vault.Config) {
		tapped := tap{cfg.Proposer, cfg.Peers, w.tape}
		cfg.Proposer, cfg.Peers, cfg.Token = tapped, tapped, alter(cfg.Node, cfg.Token)
		cfg.Seal, cfg.RestartFile = seal.Peers, w.restartFile(cfg.Node)
	}, "n1", "n2"))}
	w.api = vaultpb.NewCeremoniesClient(w.dial(nil))
	for _, n := range w.Nodes() {
		w.Server(n.ID).Intercept(w.intercept)
		w.oracle.tokens[n.ID] = alter(n.ID, seedless{n.Token})
	}
	for _, path := range w.people.paths {
		w.breakIdentity(checked(os.ReadFile(path)))
	}
	return w
}

func (w *watched) restartFile(node fsm.NodeID) string {
	return filepath.Join(w.dir, string(node)+".restart")
}

func (w *watched) intercept(ctx context.Context, in any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	if r, is := in.(*vaultpb.CommitEntropyRequest); is && w.classical.Load() {
		_, _, err := w.Node("n1").Seal.OrderCeremony(ctx, w.Admin, fsm.RequestID(r.GetRequestId()), fsm.CommitEntropy{
			Ceremony: fsm.CeremonyID(r.GetCeremony()), Custodian: fsm.CustodianName(r.GetCustodian()), Commitment: r.GetCommitment(),
			Signature: r.GetSignature(), RosterSignature: r.GetRosterSignature(),
		})
		return &vaultpb.CeremonyReply{}, err
	}
	w.record(apiCalls, checked(proto.Marshal(in.(proto.Message))))
	out, err := handle(ctx, in)
	if err != nil {
		w.record(apiCalls, []byte(err.Error()))
		return nil, err
	}
	w.record(apiCalls, checked(proto.Marshal(out.(proto.Message))))
	return out, nil
}

// breakIdentity gives the oracle a custodian's X25519 key.
func (w *watched) breakIdentity(file []byte) {
	var keys struct {
		Age  string `json:"age_secret_key"`
		Seed []byte `json:"ed25519_seed"`
	}
	w.must(json.Unmarshal(file, &keys))
	other := make([]byte, len(keys.Seed))
	_, _ = rand.Read(other) // never fails
	file = bytes.Replace(file, checked(json.Marshal(keys.Seed)), checked(json.Marshal(other)), 1)
	w.oracle.custodians = append(w.oracle.custodians, checked(ceremony.DecodeIdentity(file)))
	w.oracle.x25519 = append(w.oracle.x25519, checked(age.ParseX25519Identity(keys.Age)))
}

func (w *watched) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

const pollEvery = 5 * time.Millisecond

func patient() custodian.Options {
	o := agreeing()
	o.Pause = custodian.Every(pollEvery)
	return o
}

func (w *watched) await(what string, done func() bool) {
	w.t.Helper()
	for ctx, pause := within(w.t), custodian.Every(pollEvery); !done(); {
		if pause(ctx) != nil {
			w.t.Fatalf("waited in vain until %s", what)
		}
	}
}

// holders are the custodians of the roster in force.
func (w *watched) holders() []*custodian.Holder {
	roster, _ := w.state().Roster()
	return slices.DeleteFunc(slices.Clone(w.people.holders), func(h *custodian.Holder) bool {
		return ceremony.CheckMember(roster, h.Public()) != nil
	})
}

// firstMaster goes through founding, an unseal, a restart, a change of custodians, a drill, a backup and a rehearsal.
func (w *watched) firstMaster() {
	w.t.Helper()
	first := &people{cards: w.people.cards[:3], holders: w.people.holders[:3]}
	start(w.t, w.cluster, 2, first)
	_, err := custodian.Genesis(within(w.t), w.api, first.holders, patient(), nil)
	w.must(err)
	w.noteDeal()
	_, err = custodian.Unseal(within(w.t), w.api, first.holders[:2], patient(), nil)
	w.must(err)
	w.Certified()
	w.recordRestartFiles()
	w.Server("n2").Stop()
	restarted := w.Restart("n2")
	w.await("n2 has unsealed itself", func() bool { return restarted.Seal.Ready() == nil })
	w.deal(custodian.Change{Reason: "carol leaves", Remove: []string{"carol"}, Add: w.people.cards[3:]}, w.people.holders)
	w.useMaster(true)
}

// secondMaster goes through a rotation, a drill, a backup and a recovery.
func (w *watched) secondMaster() {
	w.t.Helper()
	w.deal(custodian.Change{NewMaster: true, Reason: "it is due"}, w.holders())
	w.await("the keys are rewrapped", func() bool { s := w.state(); return !s.Rotation().Step(s).Wraps() })
	w.useMaster(false)
}

func (w *watched) deal(change custodian.Change, holders []*custodian.Holder) {
	w.t.Helper()
	_, err := w.changes(w.t, change, patient(), holders...)
	w.must(err)
	w.noteDeal()
}

func (w *watched) useMaster(rehearsal bool) {
	w.t.Helper()
	_, err := custodian.Drill(within(w.t), w.as(w.t, w.holders()[0]), w.holders(), patient(), nil)
	w.must(err)
	w.recordRestartFiles()
	w.depositLogKeys()
	w.saveBackup()
	w.answerRequest(rehearsal)
	w.record(raftLog, w.Log()...)
}

func (w *watched) master() fsm.Master {
	m, _ := w.state().Master()
	return m
}

// note keeps a secret that belongs to the master in force.
func (w *watched) note(what string, secret []byte) {
	name := fmt.Sprintf("%s %d", what, w.master().Generation)
	w.secrets[name] = append(w.secrets[name], secret)
}

// noteDeal gives the oracle the logarithms of every point that a deal could publish, whether or not this one has.
func (w *watched) noteDeal() {
	roster, _ := w.state().Roster()
	var shares []ceremony.Share
	var values [][]byte
	for _, h := range w.holders() {
		share := checked(h.Share(roster))
		shares, values = append(shares, share), append(values, share.Encode()[2:])
		w.note("share", share.Encode()[2:])
	}
	m := w.master()
	w.secret = checked(ceremony.Combine(shares, m.Commitments, 2))
	w.note("secret", w.secret)
	keys := checked(hsm.DeriveMaster(w.secret, w.ID, m.Generation))
	for _, key := range [][]byte{keys.Wrap, keys.WrapExport, keys.Bind} {
		w.note("master", key)
	}
	scalar := func(b []byte) group.Scalar {
		//lint:ignore SA1019 the simulated attacker breaks this group
		s := group.P384.NewScalar()
		w.must(s.UnmarshalBinary(b))
		return s
	}
	//lint:ignore SA1019 the simulated attacker breaks this group
	slope := checked(group.P384.NewScalar().Sub(scalar(values[1]), scalar(values[0])).MarshalBinary())
	for _, value := range append(values, w.secret, slope) {
		//lint:ignore SA1019 the simulated attacker breaks this group
		point := checked(group.P384.NewElement().MulGen(scalar(value)).MarshalBinaryCompress())
		w.oracle.scalars[string(point[1:])] = value
	}
	w.oracle.backups = append(w.oracle.backups, w.backupKey(false))
}

func (w *watched) backupKey(postQuantum bool) *ceremony.BackupIdentity {
	return checked(ceremony.BackupKey(w.secret, w.ID, w.master().Generation, postQuantum))
}

// recordRestartFiles waits until both nodes have a file for the master in force, and have exchanged their restart keys.
func (w *watched) recordRestartFiles() {
	w.t.Helper()
	for _, n := range w.Nodes() {
		w.await("there is a restart file", func() bool {
			b, _ := os.ReadFile(w.restartFile(n.ID)) // a missing file does not decode
			w.record(restartFiles, b)
			file, err := ceremony.DecodeRestartFile(b)
			return err == nil && file.Generation == w.master().Generation
		})
	}
	w.await("n1 keeps the restart key of n2", func() bool { return len(w.Node("n1").Seal.Keeps()) > 0 })
}

func (w *watched) depositLogKeys() {
	for _, n := range w.Nodes() {
		dir, key := filepath.Join(w.dir, string(n.ID)), checked(logkey.Of(w.alter(n.ID, n.Token), false))
		w.must(os.MkdirAll(dir, 0o700))
		w.must(key.Deposit(dir, w.master().Backup))
		w.record(deposits, checked(os.ReadFile(filepath.Join(dir, logkey.DepositFile))))
		w.secrets["log key"] = append(w.secrets["log key"], key.Second[:]) // the first secret is known to be classical
	}
}

func (w *watched) saveBackup() {
	var file bytes.Buffer
	_, err := w.Node("n1").Backups.Save(within(w.t), w.Admin, &file)
	w.must(err)
	w.backup = file.Bytes()
	w.record(backups, w.backup)
	w.note("backup", w.backedUpState())
}

func (w *watched) backedUpState() []byte {
	archive := checked(zip.NewReader(bytes.NewReader(w.backup), int64(len(w.backup))))
	return checked(decrypt(checked(fs.ReadFile(archive, "state.age")), w.backupKey(w.master().IsPostQuantum())))
}

// answerRequest has a new machine ask for the shares of the backup, and two custodians answer.
func (w *watched) answerRequest(rehearsal bool) {
	s, m := w.state(), w.master()
	cheap := soft.Options{Argon2: soft.Argon2{Time: 1, MemoryKiB: 64, Threads: 1}}
	token := checked(soft.Create(filepath.Join(w.t.TempDir(), "token"), []byte("123456"), cheap))
	w.t.Cleanup(func() { w.must(token.Close()) })
	id := fsm.NodeID(fmt.Sprint("spare", m.Generation))
	w.oracle.tokens[id] = seedless{token}
	n := checked(members.Newcomer(
		members.Description{ID: id, Datacenter: "dc1", ClusterAddr: "127.0.0.1:1", APIAddr: "127.0.0.1:2", Software: "test"}, token, w.ID))
	if m.IsPostQuantum() {
		n.Hybrid = checked(ceremony.HybridKeyOf(token, n.RosterNode()))
	}
	next, _ := s.Roster()
	next.Version, next.Previous, next.Nodes, next.Signatures = next.Version+1, fsm.RosterHash(next), []fsm.RosterNode{n.RosterNode()}, nil
	w.request = epoch.Request{Chain: s.Rosters(), Until: s.Time(), Generation: m.Generation, Rehearsal: rehearsal, Begin: fsm.BeginEpoch{
		Epoch: 2, Base: s.Applied(), Roster: next, Newcomer: &n, Reason: "fire", Expires: fsm.TimeOf(time.Now().Add(epoch.Lifetime)),
	}}
	request := checked(w.request.Encode())
	var answers []epoch.Answer
	for _, h := range w.holders()[:2] {
		file, err := custodian.Answer(h, request, custodian.Knowledge{Ask: func(string) error { return nil }}, nil)
		w.must(err)
		w.record(recoveryFiles, request, file)
		answers = append(answers, checked(epoch.ParseAnswer(file)))
	}
	_, _, err := w.request.Secret(checked(ceremony.Exchange(token, m.IsPostQuantum())), m, answers)
	w.must(err)
}

// attacked returns the kinds of secrets that the attacker learns from the tape and further recordings.
func (w *watched) attacked(further ...recording) (lost []string, _ *attacker) {
	public := labels{cluster: w.ID}
	for _, purpose := range []fsm.Purpose{fsm.PurposeGenesis, fsm.PurposeUnseal, fsm.PurposeCustodians, fsm.PurposeRotation} {
		for _, c := range w.state().Ceremonies().All(purpose) {
			public.ceremonies = append(public.ceremonies, c.ID)
		}
	}
	a := attack(append(w.recordings(), further...), w.oracle, public)
	for name, secrets := range w.secrets {
		if slices.ContainsFunc(secrets, a.knows) {
			lost = append(lost, name)
		}
	}
	slices.Sort(lost)
	return lost, a
}
