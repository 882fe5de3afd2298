package custody_test

import (
	"archive/zip"
	"bytes"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/json"
	"slices"
	"testing"

	"filippo.io/age"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
)

// A secret's name ends in the generation of its master.
func wantLost(t *testing.T, lost []string, want ...string) {
	t.Helper()
	if !slices.Equal(lost, want) {
		t.Errorf("the attacker learns %q, want %q", lost, want)
	}
}

func TestDiscreteLogarithmsRevealNoPostQuantumMaster(t *testing.T) {
	w := watch(t, unaltered)
	w.firstMaster()
	w.secondMaster()
	lost, _ := w.attacked()
	wantLost(t, lost)

	// Replicas and custodians refuse a mix of forms. So these regressions add one message in the classical form to the recordings.
	// The second master opens the first, and the log keys.
	for name, planted := range map[string]struct {
		recordings []recording
		lost       []string
	}{
		"Feldman commitments": {w.feldmanCommitments(), []string{"backup 2", "log key", "master 1", "master 2", "secret 2"}},
		"shares under X25519": {w.sharesUnderX25519(), []string{"backup 2", "log key", "master 1", "master 2", "secret 2", "share 2"}},
		"answers under P-256": {w.answersUnderP256(), []string{"backup 2", "log key", "master 1", "master 2", "secret 2", "share 2"}},
		"a P-384 backup key":  {w.backupUnderP384(), []string{"backup 2"}},
	} {
		t.Run(name, func(t *testing.T) {
			lost, _ := w.attacked(planted.recordings...)
			wantLost(t, lost, planted.lost...)
		})
	}
}

func (w *watched) feldmanCommitments() []recording {
	_, commitments, err := ceremony.Deal(w.secret, 2, 3)
	w.must(err)
	return []recording{{apiCalls, checked(proto.Marshal(&vaultpb.GetRostersReply{Master: &vaultpb.Master{Commitments: commitments}}))}}
}

func (w *watched) sharesUnderX25519() []recording {
	roster, _ := w.state().Roster()
	deal := fsm.PublishDeal{Ceremony: roster.Dealing}
	for _, h := range w.holders() {
		info := ceremony.Info{ClusterID: w.ID, Ceremony: roster.Dealing, Custodian: h.Name()}
		sealed := checked(ceremony.SealShareToCustodian(h.Public().Recipient, checked(h.Share(roster)), info))
		deal.Deal.Shares = append(deal.Deal.Shares, fsm.SealedShare{Custodian: h.Name(), Ciphertext: sealed})
	}
	return []recording{{raftLog, checked(fsm.EncodeEntry(fsm.Entry{Actor: w.Admin.ID, Command: deal}))}}
}

func (w *watched) answersUnderP256() (files []recording) {
	to := w.request.Node()
	for _, h := range w.holders()[:2] {
		info := ceremony.Info{ClusterID: w.ID, Ceremony: answerLabel(w.request), Node: to.ID, Custodian: h.Name(), Purpose: ceremony.PurposeShare}
		sealed := checked(ceremony.SealToNode(to.ExchangeKey, info, checked(h.Share(w.request.Roster())).Encode()))
		files = append(files, recording{recoveryFiles, checked(epoch.Answer{Custodian: h.Name(), Share: sealed}.Encode())})
	}
	return files
}

func (w *watched) backupUnderP384() []recording {
	var file bytes.Buffer
	archive, to := zip.NewWriter(&file), w.backupKey(false).Recipient()
	w.must(json.NewEncoder(checked(archive.Create("manifest.json"))).Encode(fsm.Master{Backup: to}))
	state := checked(age.Encrypt(checked(archive.Create("state.age")), to))
	checked(state.Write(w.backedUpState()))
	w.must(state.Close())
	w.must(archive.Close())
	return []recording{{backups, file.Bytes()}}
}

// seedFromCurve is a token with a regression: what should come from its seed comes from its exchange key.
type seedFromCurve struct{ hsm.Token }

func (s seedFromCurve) FromSeed(label string) ([]byte, error) {
	agreed, err := s.Exchange().ECDH(s.Exchange().PublicKey())
	if err != nil {
		return nil, err
	}
	return hkdf.Key(sha256.New, agreed, nil, label, 32)
}

func TestDiscreteLogarithmsRevealASeedFromACurveKey(t *testing.T) {
	w := watch(t, func(node fsm.NodeID, token hsm.Token) hsm.Token {
		if node == "n2" {
			return seedFromCurve{token}
		}
		return token
	})
	w.firstMaster()
	lost, _ := w.attacked()
	wantLost(t, lost, "backup 1", "log key", "master 1", "secret 1", "share 1")
}

func TestDiscreteLogarithmsRevealAClassicalMasterAndNotItsSuccessor(t *testing.T) {
	w := watch(t, unaltered)
	w.classical.Store(true)
	w.firstMaster()
	w.classical.Store(false)
	w.secondMaster()
	lost, a := w.attacked()
	wantLost(t, lost, "backup 1", "master 1", "secret 1", "share 1")

	// One leak gives all of that. The attacker must be able to read the other channels too, or their silence would mean nothing.
	for _, from := range []channel{apiCalls, raftLog, backups, nodeCalls, deposits, recoveryFiles, restartFiles} {
		if !slices.Contains(a.opened(), from) {
			t.Errorf("the attacker decrypts nothing in: %s", from)
		}
	}
}
