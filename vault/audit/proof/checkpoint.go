package proof

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/mod/sumdb/note"
	"golang.org/x/mod/sumdb/tlog"

	"github.com/conclave-vault/conclave/internal/release"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

// maxNote bounds the text of a signed checkpoint: the three lines and some signatures.
const maxNote = 16 << 10

// What is behind the cluster's id in the first line of what nodes sign: no text of one kind passes for one of the other.
const (
	originPath = "/lifecycle-log"
	countPath  = "/key-events"
)

var (
	// ErrCheckpoint: the text is no signed checkpoint of this kind of log.
	ErrCheckpoint = errors.New("not a signed checkpoint of a lifecycle log")
	// ErrSignature: no key that is trusted signed it, or a signature is wrong.
	ErrSignature = errors.New("the checkpoint has no valid signature by a trusted key")
)

// Checkpoint is the head of a cluster's log: its size in leaves and the root of the tree over them.
type Checkpoint struct {
	Cluster string
	Size    uint64
	Root    tlog.Hash
}

// text is the note's body, as C2SP tlog-checkpoint has it.
func (c Checkpoint) text() string {
	return fmt.Sprintf("%s%s\n%d\n%s\n", c.Cluster, originPath, c.Size, base64.StdEncoding.EncodeToString(c.Root[:]))
}

// parseText accepts exactly what text makes: one form for each checkpoint.
func parseText(s string) (Checkpoint, error) {
	lines := strings.Split(s, "\n")
	if len(lines) > 4 { // the format has no version number: it grows by extension lines behind the root
		if _, err := parseText(strings.Join(lines[:3], "\n") + "\n"); err == nil {
			return Checkpoint{}, release.Claimed(ErrCheckpoint, "the checkpoint has lines that this release does not know")
		}
	}
	if len(lines) != 4 {
		return Checkpoint{}, fmt.Errorf("%w: it does not have three lines", ErrCheckpoint)
	}
	cluster, ours := strings.CutSuffix(lines[0], originPath)
	size, err := strconv.ParseUint(lines[1], 10, 63)
	root, err2 := base64.StdEncoding.Strict().DecodeString(lines[2])
	if !ours || cluster == "" || err != nil || err2 != nil || len(root) != tlog.HashSize {
		return Checkpoint{}, fmt.Errorf("%w: its lines are not CLUSTER%s, a size and a root", ErrCheckpoint, originPath)
	}
	c := Checkpoint{Cluster: cluster, Size: size, Root: tlog.Hash(root)}
	if c.text() != s {
		return Checkpoint{}, fmt.Errorf("%w: its text is not in canonical form", ErrCheckpoint)
	}
	return c, nil
}

// Sign returns the signed note. The signers sign with their devices, so that may take time and fail.
func (c Checkpoint) Sign(signers ...note.Signer) (string, error) { return sign(c.text(), signers) }

func sign(body string, signers []note.Signer) (string, error) {
	text, err := note.Sign(&note.Note{Text: body}, signers...)
	if err != nil {
		return "", fmt.Errorf("signing a checkpoint: %w", err)
	}
	return string(text), nil
}

// Count says how many events a key has in the checkpoint's tree. The tree proves that an event is in it; only the count shows that none was left out of a proof.
type Count struct {
	Checkpoint
	Key    string
	Events uint64
	First  uint64 // leaf from which they are counted
}

func (c Count) text() string {
	text := fmt.Sprintf("%s%s\n%s\n%d\n%d\n%s\n", c.Cluster, countPath, c.Key, c.Events, c.Size, base64.StdEncoding.EncodeToString(c.Root[:]))
	if c.First > 0 { // so it never passes for the count of all events
		text += fmt.Sprintf("from leaf %d\n", c.First)
	}
	return text
}

// Sign returns the signed note, as Checkpoint's does.
func (c Count) Sign(signers ...note.Signer) (string, error) { return sign(c.text(), signers) }

// Check reports whether a trusted key signed exactly this count.
func (c Count) Check(signed string, keys Keys) error {
	n, err := openNote(signed, keys)
	if err != nil {
		return err
	}
	if n.Text != c.text() {
		return fmt.Errorf("the key does not have the %d events given here, according to the signing node: some were removed, or the count "+
			"belongs to another proof", c.Events)
	}
	_, err = signersOf(n, c.Cluster)
	return err
}

// Open verifies a signed note and returns its checkpoint and the names of the keys that signed it, of those in keys. At least one
// must have; a wrong signature of a known key is an error whatever else there is.
func Open(signed string, keys Keys) (Checkpoint, []string, error) {
	n, err := openNote(signed, keys)
	if err != nil {
		return Checkpoint{}, nil, err
	}
	c, err := parseText(n.Text)
	if err != nil {
		return Checkpoint{}, nil, err
	}
	signers, err := signersOf(n, c.Cluster)
	if err != nil {
		return Checkpoint{}, nil, err
	}
	return c, signers, nil
}

func openNote(signed string, keys Keys) (*note.Note, error) {
	if len(signed) > maxNote {
		return nil, fmt.Errorf("%w: %d bytes, at most %d", ErrCheckpoint, len(signed), maxNote)
	}
	n, err := note.Open([]byte(signed), keys.Verifiers())
	var unknown *note.UnverifiedNoteError
	var wrong *note.InvalidSignatureError
	switch {
	case errors.As(err, &unknown):
		return nil, fmt.Errorf("%w: %s", ErrSignature, keys.unknown(unknown.Note.UnverifiedSigs))
	case errors.As(err, &wrong):
		return nil, fmt.Errorf("%w: the signature of %s is wrong", ErrSignature, wrong.Name)
	case err != nil:
		return nil, fmt.Errorf("%w: %w", ErrCheckpoint, err)
	}
	return n, nil
}

// signersOf a note that openNote opened: all are nodes of the cluster.
func signersOf(n *note.Note, cluster string) (signers []string, err error) {
	for _, s := range n.Sigs {
		// note decodes leniently: the unused bits of the last character would be bytes without meaning.
		if _, err := base64.StdEncoding.Strict().DecodeString(s.Base64); err != nil {
			return nil, fmt.Errorf("%w: the signature of %s is not in canonical form", ErrSignature, s.Name)
		}
		if of, _, _ := strings.Cut(s.Name, "/"); of != cluster {
			return nil, fmt.Errorf("%w: %s is not a node of cluster %s", ErrSignature, s.Name, cluster)
		}
		signers = append(signers, s.Name)
	}
	return signers, nil
}

// Claimed is what a signed note says, whoever signed it.
func Claimed(signed string) (Checkpoint, error) {
	_, err := note.Open([]byte(signed), note.VerifierList())
	var unverified *note.UnverifiedNoteError
	if len(signed) > maxNote || !errors.As(err, &unverified) {
		return Checkpoint{}, fmt.Errorf("%w: %w", ErrCheckpoint, err)
	}
	return parseText(unverified.Note.Text)
}

// unknown says why none of the signatures counts. A node that took the place of another has its name, and a key of its own.
func (ks Keys) unknown(sigs []note.Signature) string {
	var all []string
	for _, s := range sigs {
		if slices.ContainsFunc(ks, func(k Key) bool { return k.Name == s.Name }) {
			return fmt.Sprintf("signed by %s with the key %08x, which is not trusted: it is forged, or of a former node of that name", s.Name, s.Hash)
		}
		all = append(all, s.Name)
	}
	return fmt.Sprintf("signed by %s; trusted are %s", strings.Join(all, ", "), ks)
}

// typeECDSA is C2SP signed-note's number for ECDSA signatures.
const typeECDSA = 0x02

// maxKeys bounds a list of keys; a cluster has at most 64 nodes at a time, and a log names the former ones too.
const maxKeys = 1024

// nodeRole is the role in a node's certificate.
const nodeRole = "node"

// ErrKey: a key or certificate is not one that signs checkpoints.
var ErrKey = errors.New("not a key that signs checkpoints")

// Key is a node's identity key, P-256, under the name that it signs with: CLUSTER/node/ID.
type Key struct {
	Name   string
	public *ecdsa.PublicKey
	spki   []byte
}

// KeyName is how a node's key is called in signatures.
func KeyName(cluster, node string) string { return cluster + "/" + nodeRole + "/" + node }

// NewKey checks that public is a P-256 key.
func NewKey(name string, public crypto.PublicKey) (Key, error) {
	p, ok := public.(*ecdsa.PublicKey)
	if !ok || p.Curve != elliptic.P256() {
		return Key{}, fmt.Errorf("%w: %T is not a P-256 key", ErrKey, public)
	}
	if name == "" || strings.ContainsAny(name, "+ \t\r\n") {
		return Key{}, fmt.Errorf("%w: the name %q", ErrKey, name)
	}
	spki, err := x509.MarshalPKIXPublicKey(p)
	return Key{Name: name, public: p, spki: spki}, err
}

// KeysOf are the keys in nodes' certificates, each of which a trusted authority must have signed. Among them may be authorities for which one vouches that is trusted, and those that came
// before it: they vouch for it, and are not believed for that. Dates do not matter: they say for how long clients take the certificate, and a checkpoint is not less true afterwards.
func KeysOf(certificates [][]byte, trusted pki.Trusted) (Keys, error) {
	var nodes, authorities []*x509.Certificate
	for _, der := range certificates {
		c, err := x509.ParseCertificate(der)
		switch {
		case err != nil:
			return nil, fmt.Errorf("%w: %w", ErrKey, err)
		case c.IsCA:
			authorities = append(authorities, c)
		default:
			nodes = append(nodes, c)
		}
	}
	trusted = trusted.With(authorities)
	if c := stranger(authorities, trusted); c != nil {
		return nil, fmt.Errorf("%w: no trusted CA has certified the CA %s", ErrKey, c.Subject)
	}
	var keys Keys
	for _, c := range nodes {
		k, err := keyOf(c, trusted)
		if err != nil {
			return nil, err
		}
		keys = append(keys, k)
	}
	return keys, nil
}

// stranger finds an authority that neither is trusted nor leads to one that is; nil if there is none.
func stranger(authorities []*x509.Certificate, trusted pki.Trusted) *x509.Certificate {
	var leading []*x509.Certificate
	rest := authorities
	for {
		var others []*x509.Certificate
		for _, c := range rest {
			if trusted.Has(c.PublicKey) || slices.ContainsFunc(leading, func(next *x509.Certificate) bool { return next.CheckSignatureFrom(c) == nil }) {
				leading = append(leading, c)
			} else {
				others = append(others, c)
			}
		}
		switch len(others) {
		case 0:
			return nil
		case len(rest):
			return others[0]
		}
		rest = others
	}
}

func keyOf(c *x509.Certificate, trusted pki.Trusted) (Key, error) {
	if err := trusted.Signed(c); err != nil {
		return Key{}, fmt.Errorf("%w: %w", ErrKey, err)
	}
	id, err := pki.ParseID(c)
	if err != nil || id.Role != nodeRole {
		return Key{}, fmt.Errorf("%w: the certificate is not a node certificate", ErrKey)
	}
	return NewKey(KeyName(id.Cluster, id.Name), c.PublicKey)
}

// String is the key as C2SP writes a verifier key: NAME+ID+BASE64.
func (k Key) String() string {
	return fmt.Sprintf("%s+%08x+%s", k.Name, k.id(), base64.StdEncoding.EncodeToString(append([]byte{typeECDSA}, k.spki...)))
}

// ParseKey reads what String made.
func ParseKey(s string) (Key, error) {
	parts := strings.SplitN(s, "+", 3)
	if len(parts) != 3 {
		return Key{}, fmt.Errorf("%w: %q is not NAME+ID+BASE64", ErrKey, s)
	}
	data, err := base64.StdEncoding.DecodeString(parts[2])
	if err != nil || len(data) == 0 || data[0] != typeECDSA {
		return Key{}, fmt.Errorf("%w: %q is not an ECDSA key", ErrKey, s)
	}
	public, err := x509.ParsePKIXPublicKey(data[1:])
	if err != nil {
		return Key{}, fmt.Errorf("%w: %w", ErrKey, err)
	}
	k, err := NewKey(parts[0], public)
	if err == nil && k.String() != s {
		err = fmt.Errorf("%w: %q is not in canonical form", ErrKey, s)
	}
	return k, err
}

func (k Key) id() uint32 {
	sum := sha256.Sum256(k.spki)
	return binary.BigEndian.Uint32(sum[:4])
}

// Keys are those that are trusted.
type Keys []Key

// ParseKeys reads a file of verifier keys: one a line; empty lines and lines that begin with # are skipped.
func ParseKeys(data []byte) (Keys, error) {
	var all Keys
	for line := range bytes.Lines(data) {
		text := strings.TrimSpace(string(line))
		if text == "" || text[0] == '#' {
			continue
		}
		k, err := ParseKey(text)
		if err != nil {
			return nil, err
		}
		if all = append(all, k); len(all) > maxKeys {
			return nil, fmt.Errorf("%w: more than %d of them", ErrKey, maxKeys)
		}
	}
	return all, nil
}

func (ks Keys) String() string {
	if len(ks) == 0 {
		return "none"
	}
	var all []string
	for _, k := range ks {
		all = append(all, k.Name)
	}
	slices.Sort(all)
	return strings.Join(slices.Compact(all), ", ")
}

// Verifiers are the keys as package note takes them. It leaves the second of two equal keys out: note calls them ambiguous.
func (ks Keys) Verifiers() note.Verifiers {
	var list []note.Verifier
	for i, k := range ks {
		twice := slices.ContainsFunc(ks[:i], func(o Key) bool { return o.Name == k.Name && bytes.Equal(o.spki, k.spki) })
		if !twice {
			list = append(list, verifier{k})
		}
	}
	return note.VerifierList(list...)
}

type verifier struct{ Key }

// Name implements note.Verifier.
func (v verifier) Name() string { return v.Key.Name }

// KeyHash implements note.Verifier.
func (v verifier) KeyHash() uint32 { return v.id() }

// Verify implements note.Verifier.
func (v verifier) Verify(msg, sig []byte) bool {
	sum := sha256.Sum256(msg)
	return ecdsa.VerifyASN1(v.public, sum[:], sig)
}

// signer signs with a device.
type signer struct {
	verifier
	device crypto.Signer
}

// NewSigner makes a note's signer of a node's identity key.
func NewSigner(name string, device crypto.Signer) (note.Signer, error) {
	k, err := NewKey(name, device.Public())
	return signer{verifier{k}, device}, err
}

// Sign implements note.Signer.
func (s signer) Sign(msg []byte) ([]byte, error) {
	sum := sha256.Sum256(msg)
	return s.device.Sign(rand.Reader, sum[:], crypto.SHA256)
}
