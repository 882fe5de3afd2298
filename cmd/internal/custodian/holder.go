package custodian

import (
	"bytes"
	"context"
	"crypto"
	"crypto/ed25519"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

// Holder is a custodian's identity with the file in which it lives, and the passphrase to write it again. Whoever opened it calls
// Wipe.
type Holder struct {
	*ceremony.Identity
	path       string
	passphrase []byte
	// InsteadOf is the node whose recovery the custodian signed for, and which people know never took over.
	InsteadOf string

	wiping sync.RWMutex // a TLS handshake can outlive its client, and still ask the signer
	wiped  bool
}

// NewHolder makes an identity, which has no file until Save.
func NewHolder(name string) (*Holder, error) {
	id, err := ceremony.NewIdentity(name)
	if err != nil {
		return nil, err
	}
	return &Holder{Identity: id}, nil
}

// FromPaper recreates an identity from its paper backup. It has no file until Save.
func FromPaper(paper ceremony.Paper) (*Holder, error) {
	id, err := paper.Identity()
	if err != nil {
		return nil, err
	}
	return &Holder{Identity: id}, nil
}

// Save creates the file of a new identity, unencrypted if the passphrase is empty. It keeps a copy of the passphrase.
func (h *Holder) Save(path string, passphrase []byte) error {
	h.path, h.passphrase = path, bytes.Clone(passphrase)
	return h.Create(path, passphrase)
}

// SetPassphrase encrypts the file under another passphrase, of which it keeps a copy.
func (h *Holder) SetPassphrase(passphrase []byte) error {
	if err := h.Reencrypt(h.path, h.passphrase, passphrase); err != nil {
		return err
	}
	clear(h.passphrase)
	h.passphrase = bytes.Clone(passphrase)
	return nil
}

// Path returns the name of the identity file.
func (h *Holder) Path() string { return h.path }

// Encrypted reports whether the identity file has a passphrase.
func (h *Holder) Encrypted() bool { return len(h.passphrase) > 0 }

// OpenHolder reads an identity file. passphrase is asked only if the file is encrypted.
func OpenHolder(path string, passphrase func() ([]byte, error)) (*Holder, error) {
	h := &Holder{path: path}
	id, err := ceremony.LoadIdentity(path, func() ([]byte, error) {
		phrase, err := passphrase()
		h.passphrase = append([]byte(nil), phrase...)
		return phrase, err
	})
	if err != nil {
		clear(h.passphrase)
		if info, failed := os.Stat(path); failed == nil && info.Mode().IsRegular() { // opening a pipe may wait for ever
			if c, other := ReadCard(path); other == nil {
				err = badUsage("%s is the public card of %s; give your secret identity file, which was made together with it", path, c.Name)
			} else if _, other := ReadInvitation(path); other == nil {
				err = badUsage("%s is an invitation. Pass your identity file instead, or create one: %s", path,
					suggest.Command("conclave custodian accept %s", path))
			} else if !isIdentity(path) {
				err = badUsage("%s is not a custodian's identity file: use the file that \"conclave custodian accept\" or \"new\" created", path)
			}
		}
		return nil, err
	}
	h.Identity = id
	return h, nil
}

// isIdentity looks at how a file begins. What cannot be read may be one.
func isIdentity(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return true
	}
	defer f.Close()
	beginning, err := io.ReadAll(io.LimitReader(f, cardBytes))
	defer clear(beginning)
	text := textfile.Unmarked(beginning)
	defer clear(text)
	return err != nil || ceremony.IsIdentity(text)
}

// Signer returns the holder's signing key, for TLS handshakes and approvals. It signs whatever it is given, until Wipe.
func (h *Holder) Signer() crypto.Signer { return signer{h} }

// SignerFor is Signer for a connection to other addresses than the identity file has.
func (h *Holder) SignerFor(to ceremony.Contact) crypto.Signer { return directed{signer{h}, to} }

// Follow returns a function that reports whether all the holders have pinned a cluster's first roster. If so, they rely on the
// signatures of rosters, and not on the connection.
func Follow(holders ...*Holder) func(clusterID string) bool {
	return func(clusterID string) bool {
		return !slices.ContainsFunc(holders, func(h *Holder) bool { _, pinned := h.Pinned(clusterID); return !pinned })
	}
}

// signer is a holder's signing key for a TLS handshake. What TLS signs begins with 64 spaces, and what custodians sign with a length, so neither
// is ever the other.
type signer struct{ *Holder }

// Public implements crypto.Signer.
func (s signer) Public() crypto.PublicKey {
	s.wiping.RLock()
	defer s.wiping.RUnlock()
	if s.wiped {
		return make(ed25519.PublicKey, ed25519.PublicKeySize) // TLS looks only at its type, and Sign then fails
	}
	return ed25519.PublicKey(s.Identity.Public().SigningKey)
}

// Cluster implements cli.Invited, for a custodian of one cluster.
func (s signer) Cluster() (addresses []string, authority []byte) {
	if known := s.Contacts(); len(known) == 1 {
		return known[0].Addresses, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: known[0].Authority})
	}
	return nil, nil
}

// Sign implements crypto.Signer; Ed25519 takes the whole message.
func (s signer) Sign(_ io.Reader, message []byte, _ crypto.SignerOpts) ([]byte, error) {
	s.wiping.RLock()
	defer s.wiping.RUnlock()
	if s.wiped {
		return nil, errors.New("the identity was closed")
	}
	return s.Identity.Sign(message), nil
}

// Certificate is that with which the holder calls a cluster.
func (h *Holder) Certificate(clusterID string) (tls.Certificate, error) {
	return pki.Custodian(clusterID, string(h.Name()), signer{h})
}

// busyTries and busyPause bound the wait for another program that writes the same identity, which takes a second or two.
const (
	busyTries = 100
	busyPause = 100 * time.Millisecond
)

// change changes the identity and its file. Other programs may use the same file at the same time, for other clusters or in another window.
func (h *Holder) change(do func(*ceremony.Identity) error) error {
	err := h.Change(h.path, h.passphrase, do)
	for range busyTries {
		if !errors.Is(err, wholefile.ErrBusy) {
			break
		}
		time.Sleep(busyPause)
		err = h.Change(h.path, h.passphrase, do)
	}
	if err == nil {
		return nil
	}
	if place := h.Writable(); place != nil {
		return place
	}
	return fmt.Errorf("custodian %s: %w", h.Name(), err)
}

// Writable says whether the identity can be changed where its file is. People look before they take part, because a share that cannot be
// stored is dealt for nothing.
func (h *Holder) Writable() error {
	if err := wholefile.Writable(h.path); err != nil {
		return fmt.Errorf("the identity file cannot be updated (%w): copy it to a writable location, run this command again with the "+
			"copy, and keep the copy", err)
	}
	return nil
}

// stays refuses the former nodes of a cluster that the holder has let go on elsewhere. If people know that it did not, and he says so, that is forgotten.
func (h *Holder) stays(chain []fsm.Roster) error {
	began := h.Superseded(chain)
	switch {
	case began == "":
		return nil
	case h.InsteadOf != string(began):
		return fmt.Errorf("%w: %s has signed for the cluster to continue on node %s, and these are its former nodes. If both run, two "+
			"clusters use the same keys, and neither sees the other's revocations. Ask the operators which one is in use. If %[3]s never "+
			"took over because the others came back, and the answers to that request are destroyed, add --instead-of %[3]s. If it did take "+
			"over, connect to that cluster (CONCLAVE_ADDR) and have these nodes switched off", ErrShown, h.Name(), began)
	}
	h.Disagree(chain[0].ClusterID)
	return h.change(func(id *ceremony.Identity) error {
		id.Disagree(chain[0].ClusterID)
		return nil
	})
}

// follow makes a verified chain the one that the holder trusts for its cluster, in the file too: its first roster is the root of trust, and one older than its last is refused
// ever after.
func (h *Holder) follow(chain []fsm.Roster) error {
	changed, err := h.FollowRosters(chain)
	if err != nil || !changed {
		return err
	}
	return h.change(func(id *ceremony.Identity) error {
		_, err := id.FollowRosters(chain)
		return err
	})
}

// Wipe overwrites what can be overwritten.
func (h *Holder) Wipe() {
	h.wiping.Lock()
	defer h.wiping.Unlock()
	h.wiped = true
	clear(h.passphrase)
	h.Identity.Wipe()
}

// directed is a custodian's key that connects to the node of a plan, because the identity file knows only the lost ones.
type directed struct {
	signer
	to ceremony.Contact
}

// Cluster implements cli.Invited.
func (d directed) Cluster() (addresses []string, authority []byte) {
	der := d.to.Authority
	if len(der) == 0 {
		der = standInCA(d.to.ClusterID)
	}
	return d.to.Addresses, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}

// LearnAddresses replaces the addresses that the identity file has for a cluster, if it has any.
func (h *Holder) LearnAddresses(ctx context.Context, api vaultpb.ClusterClient, clusterID string) error {
	known := h.Contacts()
	at := slices.IndexFunc(known, func(c ceremony.Contact) bool { return c.ClusterID == clusterID })
	if at < 0 {
		return nil
	}
	status, err := api.Status(ctx, &vaultpb.StatusRequest{SkipDigests: true})
	if err != nil {
		return err
	}
	known[at].Addresses = each(status.GetNodes(), (*vaultpb.NodeStatus).GetAddr)
	return h.change(func(id *ceremony.Identity) error { return id.Meet(known[at]) })
}

// Accept stores an invitation's addresses in an existing identity, unless that is of another person or cluster.
func (h *Holder) Accept(v ceremony.Invitation) error {
	if _, member := h.Pinned(v.ClusterID); h.Name() != v.Name || !member && len(h.Pins()) > 0 {
		return badUsage("the invitation is for %s and cluster %s, which %s does not match: omit --identity to create a new identity",
			v.Name, v.ClusterID, h.path)
	}
	return h.change(func(id *ceremony.Identity) error { return id.Meet(v.Contact) })
}

// Resume checks that an earlier run made the identity for this invitation, and stores the invitation's addresses.
func (h *Holder) Resume(v ceremony.Invitation) error {
	known := h.Contacts()
	if h.Name() != v.Name || len(known) != 1 || known[0].ClusterID != v.ClusterID {
		return badUsage("%s is not for this invitation, and it may hold a share. Keep it, and use another folder: --out FOLDER", h.path)
	}
	if slices.Equal(known[0].Addresses, v.Addresses) {
		return nil
	}
	return h.change(func(id *ceremony.Identity) error { return id.Meet(v.Contact) })
}

// VerifyShare checks that the holder has a share for a roster, and that it belongs to the master key with these commitments.
func (h *Holder) VerifyShare(r fsm.Roster, commitments [][]byte, threshold int) error {
	share, err := h.Share(r)
	if err != nil {
		return err
	}
	defer share.Wipe()
	return share.Verify(commitments, threshold)
}
