package ceremony_test

import (
	"bytes"
	"crypto"
	"crypto/ecdh"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// fixedToken has curve keys and a seed that follow from two names.
type fixedToken struct {
	hsm.Token
	curves, seed string
}

func (f fixedToken) scalar(use string) []byte {
	sum := sha256.Sum256([]byte(use + f.curves))
	return sum[:]
}

func (f fixedToken) Exchange() ecdh.KeyExchanger {
	return got(ecdh.P256().NewPrivateKey(f.scalar("exchange")))
}
func (f fixedToken) Identity() crypto.Signer {
	return got(ecdsa.ParseRawPrivateKey(elliptic.P256(), f.scalar("identity")))
}
func (fixedToken) MakeSeed(bool) error { return nil }

func (f fixedToken) FromSeed(label string) ([]byte, error) {
	mac := hmac.New(sha256.New, []byte(f.seed))
	mac.Write([]byte(label))
	return mac.Sum(nil), nil
}

func (f fixedToken) node() fsm.Node {
	n := fsm.Node{ID: "n1", ExchangeKey: f.Exchange().PublicKey().Bytes(), IdentityKey: got(x509.MarshalPKIXPublicKey(f.Identity().Public()))}
	n.Hybrid = got(ceremony.HybridKeyOf(f, n.RosterNode()))
	return n
}

func dealHashed(t testing.TB, secret []byte, threshold, n int) ([]ceremony.Share, [][]byte) {
	t.Helper()
	shares, commitments, err := ceremony.DealPostQuantum(secret, threshold, n)
	if err != nil {
		t.Fatal(err)
	}
	return shares, commitments
}

func TestHashCommitmentsVerifySharesAndTheSecret(t *testing.T) {
	secret := newSecret(t)
	for _, size := range [][2]int{{1, 1}, {2, 3}, {3, 5}, {16, 16}} {
		threshold, n := size[0], size[1]
		shares, commitments := dealHashed(t, secret, threshold, n)
		if again, err := ceremony.Combine(shares[n-threshold:], commitments, threshold); err != nil || !bytes.Equal(again, secret) {
			t.Errorf("%d of %d: %v", threshold, n, err)
		}
		if _, err := ceremony.Combine(shares[1:threshold], commitments, threshold); !errors.Is(err, ceremony.ErrTooFewShares) {
			t.Errorf("%d of %d, with one too few: %v", threshold, n, err)
		}
	}
	shares, commitments := dealHashed(t, secret, 2, 3)
	later, laterCommitments := dealHashed(t, secret, 2, 3)
	if !bytes.Equal(commitments[0], laterCommitments[0]) {
		t.Error("new shares of one secret have another commitment to it")
	}
	renumbered, beyond := shares[2], shares[2]
	renumbered.Number, beyond.Number = 2, 4
	for what, wrong := range map[string]ceremony.Share{"of another deal": later[1], "renumbered": renumbered, "beyond the roster": beyond} {
		_, err := ceremony.Combine([]ceremony.Share{shares[0], wrong}, commitments, 2)
		if !errors.Is(err, ceremony.ErrShare) || !strings.Contains(err.Error(), fmt.Sprint("share ", wrong.Number)) {
			t.Errorf("a share %s: %v", what, err)
		}
	}
	if err := shares[0].Verify(commitments, 3); !errors.Is(err, ceremony.ErrShare) {
		t.Errorf("under another threshold: %v", err)
	}

	// A dishonest dealer commits to shares of two polynomials. Each verifies, and no wrong master comes of them.
	mixed := slices.Concat(commitments[:2], laterCommitments[2:])
	if _, err := ceremony.Combine([]ceremony.Share{shares[0], later[1]}, mixed, 2); !strings.Contains(fmt.Sprint(err), "recovered secret") {
		t.Errorf("shares of two polynomials: %v", err)
	}
}

func TestADrillOfAPostQuantumShare(t *testing.T) {
	secret, now := newSecret(t), []byte("now")
	shares, commitments := dealHashed(t, secret, 2, 3)
	_, later := dealHashed(t, secret, 2, 3)
	proof := got(shares[2].Prove(now, commitments, 2))
	if err := ceremony.VerifyProof(proof, now, 3, commitments, 2); err != nil {
		t.Fatal(err)
	}
	for name, err := range map[string]error{
		"another message": ceremony.VerifyProof(proof, []byte("later"), 3, commitments, 2),
		"another's share": ceremony.VerifyProof(proof, now, 2, commitments, 2),
		"no share":        ceremony.VerifyProof(proof, now, 4, commitments, 2),
		"an old share":    ceremony.VerifyProof(proof, now, 3, later, 2),
	} {
		if !errors.Is(err, ceremony.ErrShare) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestAHybridCiphertextNeedsBothKeysOfItsNode(t *testing.T) {
	token := fixedToken{curves: "a", seed: "a"}
	n := token.node()
	seal := func(postQuantum bool) []byte {
		return got(ceremony.SealToNode(got(ceremony.NodeKey(n.RosterNode(), n.Hybrid, postQuantum)), shareInfo, []byte("value")))
	}
	for what, c := range map[string]struct {
		token          fixedToken
		sealed, opened bool
		want           error
	}{
		"both keys":          {token, true, true, nil},
		"another seed":       {fixedToken{curves: "a", seed: "b"}, true, true, ceremony.ErrOpen},
		"another curve key":  {fixedToken{curves: "b", seed: "a"}, true, true, ceremony.ErrOpen},
		"the curve key only": {token, true, false, ceremony.ErrOpen},
		"a classical share":  {token, false, true, ceremony.ErrOpen},
	} {
		if _, err := ceremony.OpenAtNode(got(ceremony.Exchange(c.token, c.opened)), shareInfo, seal(c.sealed)); !errors.Is(err, c.want) {
			t.Errorf("%s: %v", what, err)
		}
	}
	swapped := fsm.HybridKey{Key: fixedToken{curves: "a", seed: "b"}.node().Hybrid.Key, Signature: n.Hybrid.Signature}
	for what, h := range map[string]fsm.HybridKey{"none": {}, "another's": fixedToken{curves: "b"}.node().Hybrid, "swapped": swapped} {
		if key, err := ceremony.NodeKey(n.RosterNode(), h, true); key != nil || !errors.Is(err, ceremony.ErrSeal) {
			t.Errorf("the key is %s: %v", what, err)
		}
	}
}

// pinned is testdata/postquantum.json: one of each post-quantum form. It is never written again. The KEMs come from drafts, so this is
// also what shows that a new release of Go or age derives the same keys.
type pinned struct {
	Identity    string
	Recipient   string
	Paper       []string
	Commitments [][]byte
	Proof       []byte
	BackupKey   []byte
	Backup      []*age.Stanza
	NodeKey     []byte
	RestartKey  []byte
	RestartFile []byte
}

const (
	storedCluster  = "0193a1b2-0000-7000-8000-00000000000c"
	storedCeremony = "0193a1b2-0000-7000-8000-000000000001"
)

var (
	storedSecret = ceremony.Secret(bytes.Repeat([]byte{1}, ceremony.SecretSize))
	storedToken  = fixedToken{curves: "stored", seed: "stored"}
)

func storedForms(t testing.TB) (s pinned) {
	t.Helper()
	if err := json.Unmarshal(got(os.ReadFile("testdata/postquantum.json")), &s); err != nil {
		t.Fatal(err)
	}
	return s
}

func TestStoredPostQuantumFormsOpen(t *testing.T) {
	s, roster := storedForms(t), fsm.Roster{ClusterID: storedCluster}
	paper := ceremony.NewPaper("alice")
	for _, line := range s.Paper {
		if err := paper.Add(line); err != nil {
			t.Fatal(err)
		}
	}
	for from, who := range map[string]*ceremony.Identity{"file": got(ceremony.DecodeIdentity([]byte(s.Identity))),
		"paper": got(paper.Identity())} {
		if err := got(who.Share(roster)).Verify(s.Commitments, 2); err != nil || !who.PostQuantum(roster) {
			t.Errorf("the share from the %s is classical, or wrong: %v", from, err)
		}
		if got(who.HybridRecipient()) != s.Recipient || !slices.Equal(got(who.Paper(storedCluster)).Lines(), s.Paper) {
			t.Errorf("the identity from the %s has another recipient or paper", from)
		}
	}
	if err := ceremony.VerifyProof(s.Proof, []byte("drill"), 1, s.Commitments, 2); err != nil {
		t.Error(err)
	}
	backup := got(ceremony.BackupKey(storedSecret, storedCluster, 1, true))
	if key, err := backup.Unwrap(s.Backup); string(key) != "sixteen bytes..." || !bytes.Equal(backup.Recipient(), s.BackupKey) {
		t.Errorf("the backup key is another one: %v", err)
	}
	if !bytes.Equal(storedToken.node().Hybrid.Key, s.NodeKey) {
		t.Error("the node's key is another one")
	}
	exchange := got(ceremony.Exchange(storedToken, true))
	key := got(ceremony.OpenRestartKey(exchange, storedCluster, "n1", s.RestartKey))
	file := got(ceremony.DecodeRestartFile(got(got(ceremony.DecodeRestartFile(s.RestartFile)).Rekey(key, key, 8)).Encode()))
	master := got(file.Open(key, exchange, storedCluster, "n1"))
	if !file.PostQuantum || !bytes.Equal(master.Wrap, got(hsm.DeriveMaster(storedSecret, storedCluster, 1)).Wrap) {
		t.Error("the restart file has another master")
	}
}

// FuzzPostQuantumFormsAreNotForged gives every new decoder the same bytes.
func FuzzPostQuantumFormsAreNotForged(f *testing.F) {
	s := storedForms(f)
	who, exchange := got(ceremony.DecodeIdentity([]byte(s.Identity))), got(ceremony.Exchange(storedToken, true))
	share, backup := got(who.Share(fsm.Roster{ClusterID: storedCluster})), got(ceremony.BackupKey(storedSecret, "another", 1, true))
	seeds := [][]byte{slices.Concat(s.Commitments...), s.Proof, s.RestartKey, s.RestartFile, who.Shares()[0].Sealed, s.Backup[0].Body}
	for _, seed := range append(seeds, []byte(s.Recipient)) {
		f.Add(seed, 2)
	}
	f.Fuzz(func(t *testing.T, b []byte, threshold int) {
		first := min(len(b), fsm.SecretCommitmentSize)
		commitments := append([][]byte{b[:first]}, slices.Collect(slices.Chunk(b[first:], fsm.ShareCommitmentSize))...)
		if share.Verify(commitments, threshold) == nil && (threshold != 2 || !slices.EqualFunc(commitments[:2], s.Commitments[:2], bytes.Equal)) {
			t.Error("the share verifies against other commitments")
		}
		if file, err := ceremony.DecodeRestartFile(b); err == nil && !bytes.Equal(file.Encode(), b) {
			t.Error("a restart file has two encodings")
		}
		_ = ceremony.CheckRecipient(string(b))
		_, atNode := ceremony.OpenAtNode(exchange, shareInfo, b)
		_, atCustodian := who.OpenShare(b, shareInfo)
		_, inBackup := backup.Unwrap([]*age.Stanza{{Type: s.Backup[0].Type, Body: b}})
		if slices.Contains([]error{atNode, atCustodian, inBackup, ceremony.VerifyProof(b, []byte("later"), 1, s.Commitments, 2)}, nil) {
			t.Error("it opens in another context")
		}
	})
}
