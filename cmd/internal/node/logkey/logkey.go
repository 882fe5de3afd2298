// Package logkey is the key under which a node's lifecycle log and usage log are sealed. No destruction rolls it. There are three ways to it:
//
//   - The node's token gives it (Of). Nothing on the disk is needed, so no lost file can lose the logs.
//   - A file holds it in clear (Save, Load), for whoever reads archives. An operator asks for that file; the node never keeps one.
//   - The node keeps it sealed to the cluster's backup key (Deposit). So custodians open the logs of a node whose token is lost.
//
// A log key has up to two secrets. The first masks, tags and seals. A quantum computer can find it if it comes from the exchange key, or
// was ever deposited to a classical backup key. The second comes from the token's seed, is deposited only to post-quantum backup keys,
// and takes over sealing once the master is post-quantum.
package logkey

import (
	"bytes"
	"crypto/ecdh"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"filippo.io/age"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/datakey"
	"github.com/conclave-vault/conclave/internal/release"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// Secret is a node's log key.
type Secret struct {
	hsm.Redacted
	Bytes  [datakey.Size]byte  // the first secret
	Second *[datakey.Size]byte // nil if the token had no seed, or the deposit was a classical one
}

// Key opens the records of both secrets, and seals under the first.
func (s *Secret) Key() *datakey.Key {
	key := datakey.New(s.Bytes)
	if s.Second != nil {
		key.Extend(*s.Second, false)
	}
	return key
}

// Wipe overwrites it. A Key that was made of it goes on working.
func (s *Secret) Wipe() {
	clear(s.Bytes[:])
	if s.Second != nil {
		clear(s.Second[:])
	}
}

// Marshal returns the secrets, one after the other. The caller wipes them.
func (s *Secret) Marshal() []byte {
	if s.Second == nil {
		return slices.Clone(s.Bytes[:])
	}
	return slices.Concat(s.Bytes[:], s.Second[:])
}

// Labels under the token's seed. Changing one would lose the logs of existing nodes.
const (
	firstLabel  = "conclave/v1/log-key/first"
	secondLabel = "conclave/v1/log-key/second"
)

// Of derives the key in a node's token. With original, the first secret comes from the seed too.
func Of(t hsm.Token, original bool) (_ *Secret, err error) {
	var first []byte
	if original {
		first, err = t.FromSeed(firstLabel)
	} else {
		first, err = fromExchange(t.Exchange())
	}
	defer clear(first)
	var second []byte
	if err == nil {
		if second, err = t.FromSeed(secondLabel); errors.Is(err, hsm.ErrNoSeed) {
			err = nil
		}
	}
	defer clear(second)
	if err != nil {
		return nil, fmt.Errorf("asking the token for the key of this node's logs: %w", err)
	}
	return From(slices.Concat(first, second))
}

// fromExchange is HKDF-SHA-256 of the agreement of the exchange key with its own public key. Only the private key can compute that, so
// unlike with a key that is sealed to the node, nobody can plant one that they know. HPKE, the only other user of the exchange key, never
// shows a raw agreement.
func fromExchange(exchange ecdh.KeyExchanger) ([]byte, error) {
	z, err := exchange.ECDH(exchange.PublicKey())
	if err != nil {
		return nil, err
	}
	defer clear(z)
	return hkdf.Key(sha256.New, z, exchange.PublicKey().Bytes(), "conclave/v1/log-key", datakey.Size)
}

// From undoes Marshal, and wipes key.
func From(key []byte) (*Secret, error) {
	defer clear(key)
	if len(key) != datakey.Size && len(key) != 2*datakey.Size {
		return nil, fmt.Errorf("a log key must have %d or %d bytes, but this one has %d", datakey.Size, 2*datakey.Size, len(key))
	}
	s := &Secret{Bytes: [datakey.Size]byte(key)}
	if len(key) > datakey.Size {
		s.Second = new([datakey.Size]byte(key[datakey.Size:]))
	}
	return s, nil
}

// A key's file is one line: a prefix, and the secrets in hexadecimal. A key with one secret keeps the form that earlier releases read.
const (
	prefix      = "CONCLAVE-LOG-KEY-1 "
	prefixOfTwo = "CONCLAVE-LOG-KEY-2 "
)

func (s *Secret) prefix() string {
	if s.Second == nil {
		return prefix
	}
	return prefixOfTwo
}

// Save writes the key in clear to a new file that only its owner can read.
func (s *Secret) Save(path string) error {
	key := s.Marshal()
	defer clear(key)
	text := append(hex.AppendEncode(append(make([]byte, 0, 256), s.prefix()...), key), '\n')
	defer clear(text)
	return wholefile.Create(path, text, 0o600)
}

// Load reads what Save wrote.
func Load(path string) (*Secret, error) {
	file, err := wholefile.ReadPrivate(path, 1<<10)
	if err != nil {
		return nil, fmt.Errorf("the log key: %w", err)
	}
	text := textfile.Unmarked(file)
	defer clear(file)
	defer clear(text)
	head := text[:min(len(text), len(prefix))] // a string cannot be wiped, so it gets no byte of the key
	if err := release.CheckMagic(nil, path+" has format", string(head), strings.TrimSpace(prefixOfTwo)); err != nil {
		return nil, err
	}
	s, ok := parse(text)
	if !ok {
		return nil, fmt.Errorf("%s is not a log key; export one on the node's machine: conclave log-key --config FILE --out FILE", path)
	}
	return s, nil
}

func parse(text []byte) (*Secret, bool) {
	text = bytes.TrimSpace(text)
	key, err := hex.AppendDecode(nil, text[min(len(text), len(prefix)):])
	s, wrong := From(key)
	return s, err == nil && wrong == nil && bytes.HasPrefix(text, []byte(s.prefix()))
}

// DepositFile lies beside the segments of each log.
const DepositFile = "log-key.sealed"

// maxDeposits bounds the file, in bytes: more than a thousand masters.
const maxDeposits = 8 << 20

// deposit is the key, sealed to one backup key: both secrets to a post-quantum one, and only the first to a classical one.
type deposit struct {
	To     []byte        `json:"to"` // the public half of the backup key
	Sealed []*age.Stanza `json:"sealed"`
}

// Deposits are a log key, sealed to each backup key that its node has known.
type Deposits struct{ all []deposit }

// ReadDeposits reads DepositFile in a folder. An archive has every version of that file instead, each with a hash in its name: all that can be read count.
func ReadDeposits(dir string) (Deposits, error) {
	d, err := readDeposits(filepath.Join(dir, DepositFile))
	if !errors.Is(err, fs.ErrNotExist) {
		return d, err
	}
	versions, _ := fs.Glob(os.DirFS(dir), "log-key.*.sealed") // the pattern is constant
	for _, name := range versions {
		var one Deposits
		one, err = readDeposits(filepath.Join(dir, name))
		d.all = append(d.all, one.all...)
	}
	if len(d.all) > 0 {
		return d, nil
	}
	return d, err
}

func readDeposits(path string) (Deposits, error) {
	f, err := wholefile.OpenStored(path)
	if err != nil {
		return Deposits{}, err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, maxDeposits))
	if err != nil {
		return Deposits{}, err
	}
	d, err := parseDeposits(text)
	if err != nil {
		return d, fmt.Errorf("%s is damaged: %w", path, err)
	}
	return d, nil
}

func parseDeposits(text []byte) (d Deposits, err error) {
	if err := json.Unmarshal(text, &d.all); err != nil {
		return Deposits{}, err
	}
	if slices.ContainsFunc(d.all, func(one deposit) bool { return slices.Contains(one.Sealed, nil) }) {
		return Deposits{}, errors.New("a part of it is missing")
	}
	return d, nil
}

// Has reports whether the key is sealed to a backup key.
func (d Deposits) Has(to ceremony.BackupRecipient) bool {
	return slices.ContainsFunc(d.all, func(one deposit) bool { return bytes.Equal(one.To, to) })
}

// ErrNotDeposited: the node never knew the master that the custodians have opened, or its file was changed.
var ErrNotDeposited = errors.New("its log key is not encrypted to this backup's master key; use a backup from a time when the " +
	"node was running")

// ErrClassical reports a backup key that opens only the records from before the master became post-quantum.
var ErrClassical = errors.New("this backup is from before the master key became post-quantum, so its shares do not open the later " +
	"records; use a newer backup")

// Check returns nil if a backup key opens the whole log: else ErrNotDeposited or ErrClassical.
func (d Deposits) Check(to ceremony.BackupRecipient) error {
	if !d.Has(to) {
		return ErrNotDeposited
	}
	extended := slices.ContainsFunc(d.all, func(one deposit) bool { return ceremony.BackupRecipient(one.To).PostQuantum() })
	if extended && !to.PostQuantum() {
		return ErrClassical
	}
	return nil
}

// Open gives the key to whoever has a backup key.
func (d Deposits) Open(with *ceremony.BackupIdentity) (*Secret, error) {
	for _, one := range d.all {
		if key, err := with.Unwrap(one.Sealed); err == nil {
			return From(key)
		}
	}
	return nil, ErrNotDeposited
}

// Deposit seals the key to a backup key, in the folder of a log. Deposits for earlier masters stay, because their backups do. One for the same master is replaced: the node cannot
// open it, so it cannot tell whether it is still good.
func (s *Secret) Deposit(dir string, to ceremony.BackupRecipient) error {
	key := s.Marshal()
	defer clear(key)
	switch {
	case !to.PostQuantum():
		key = key[:datakey.Size]
	case s.Second == nil:
		return hsm.ErrNoSeed
	}
	sealed, err := to.Wrap(key)
	if err != nil {
		return err
	}
	d, err := ReadDeposits(dir) // a file that is missing or damaged has nothing to keep
	if unread := new(fs.PathError); errors.As(err, &unread) && !errors.Is(err, fs.ErrNotExist) {
		return err // it may be whole, and have the only deposits for earlier masters
	}
	d.all = slices.DeleteFunc(d.all, func(one deposit) bool { return bytes.Equal(one.To, to) })
	text, err := json.Marshal(append(d.all, deposit{To: to, Sealed: sealed}))
	if err != nil {
		return err
	}
	return wholefile.Replace(filepath.Join(dir, DepositFile), text)
}
