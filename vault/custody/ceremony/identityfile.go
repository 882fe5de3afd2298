package ceremony

import (
	"bytes"
	"crypto/ed25519"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"filippo.io/age"
	"filippo.io/age/armor"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/release"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/internal/wholefile"
)

// scryptWork is log2 of scrypt's cost for a passphrase: 2^18 takes about a second, age's own choice. Only tests change it.
var scryptWork = 18

// maxScryptWork is what reading accepts, so that a planted file cannot make the program work for hours.
const maxScryptWork = 20

// Create writes the identity to a new file (mode 0600). With a passphrase the text is an age file under scrypt, armored; without one it is clear, as age-keygen
// writes keys. An existing file is never replaced: it may hold the only copy of a share.
func (i *Identity) Create(path string, passphrase []byte) error {
	text, err := i.seal(passphrase)
	if err != nil {
		return err
	}
	defer clear(text)
	return wholefile.Create(path, text, 0o600)
}

// Change changes the identity as its file has it now, and then this one. Since it was loaded another program may have stored a share in the file, which nobody could
// replace. The file is replaced as a whole or stays as it is; wholefile.ErrBusy while another program does the same.
func (i *Identity) Change(path string, passphrase []byte, change func(*Identity) error) error {
	return i.rewrite(path, passphrase, passphrase, change)
}

// Reencrypt gives the file another passphrase, and leaves everything else as it has it now. An empty one is none.
func (i *Identity) Reencrypt(path string, from, to []byte) error {
	return i.rewrite(path, from, to, func(*Identity) error { return nil })
}

func (i *Identity) rewrite(path string, from, to []byte, change func(*Identity) error) error {
	var refused error
	err := wholefile.Write(path, func(w io.Writer) error {
		now, err := LoadIdentity(path, func() ([]byte, error) { return bytes.Clone(from), nil })
		if err != nil {
			refused = err
			return err
		}
		defer now.Wipe()
		if !now.keys.sign.Equal(i.keys.sign) {
			refused = fmt.Errorf("%w: %s was replaced with a different identity since it was opened", ErrIdentity, path)
			return refused
		}
		if refused = change(now); refused != nil {
			return refused
		}
		text, err := now.seal(to)
		if err != nil {
			return err
		}
		defer clear(text)
		i.pins, i.shares, i.declared, i.contacts = now.pins, now.shares, now.declared, now.contacts
		_, err = w.Write(text)
		return err
	})
	if refused != nil {
		return refused // in its own words: it is not about writing
	}
	return err
}

// seal returns the file's content, encrypted if there is a passphrase. The caller wipes it.
func (i *Identity) seal(passphrase []byte) ([]byte, error) {
	text, err := i.encode()
	if err != nil || len(passphrase) == 0 {
		return text, err
	}
	defer clear(text)
	to, err := age.NewScryptRecipient(string(passphrase))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrPassphrase, err)
	}
	to.SetWorkFactor(scryptWork)
	sealed, err := encrypt(text, to)
	if err != nil {
		return nil, fmt.Errorf("encrypting the identity of %s: %w", i.name, err)
	}
	return armored(sealed)
}

func armored(b []byte) ([]byte, error) {
	var out bytes.Buffer
	w := armor.NewWriter(&out)
	if _, err := w.Write(b); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrIdentity, err)
	}
	if err := w.Close(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrIdentity, err)
	}
	return out.Bytes(), nil
}

// LoadIdentity reads an identity file. passphrase is called only when the file is encrypted; LoadIdentity wipes what it returned.
// A file that group or others can read is refused. A draft that a crash left beside it is removed. ErrPassphrase, ErrIdentity.
func LoadIdentity(path string, passphrase func() ([]byte, error)) (*Identity, error) {
	wholefile.DropDraft(path)
	content, err := wholefile.ReadPrivate(path, 2*maxIdentityBytes) // armor takes a third more than the text
	if err != nil {
		return nil, err
	}
	defer clear(content)
	content = textfile.Unmarked(content)
	defer clear(content)
	content = bytes.ReplaceAll(content, []byte("\r\n"), []byte("\n"))
	defer clear(content)
	if bytes.HasPrefix(content, []byte(armor.Header)) {
		if content, err = unlock(content, passphrase); err != nil {
			return nil, fmt.Errorf("opening identity %s: %w", path, err)
		}
		defer clear(content)
	}
	i, err := DecodeIdentity(content)
	if err != nil {
		return nil, fmt.Errorf("reading identity %s: %w", path, err)
	}
	return i, nil
}

// IsIdentity reports whether what begins so is an identity file, encrypted or not.
func IsIdentity(beginning []byte) bool {
	return bytes.HasPrefix(beginning, []byte(armor.Header)) || bytes.Contains(beginning, []byte(`"conclave_identity"`))
}

func unlock(content []byte, passphrase func() ([]byte, error)) ([]byte, error) {
	if passphrase == nil {
		return nil, fmt.Errorf("%w: the file is encrypted and no passphrase was given", ErrPassphrase)
	}
	phrase, err := passphrase()
	if err != nil {
		return nil, fmt.Errorf("getting the passphrase: %w", err)
	}
	defer clear(phrase)
	key, err := age.NewScryptIdentity(string(phrase))
	if err != nil {
		return nil, fmt.Errorf("%w: it is empty", ErrPassphrase)
	}
	key.SetMaxWorkFactor(maxScryptWork)
	r, err := age.Decrypt(armor.NewReader(bytes.NewReader(content)), key)
	if err != nil {
		return nil, ErrPassphrase
	}
	text, err := io.ReadAll(io.LimitReader(r, maxIdentityBytes+1))
	if err != nil {
		return nil, fmt.Errorf("%w: the file is damaged", ErrIdentity)
	}
	return text, nil
}

// identityVersion is the number of the identity file's layout.
const identityVersion = 1

// maxIdentityBytes bounds the file before anything is parsed; 64 shares of the largest accepted size fit.
const maxIdentityBytes = 1 << 20

// identityText is the identity as JSON. Its only instance in memory is short-lived; it is never printed.
type identityText struct {
	Version  int             `json:"conclave_identity"`
	Name     string          `json:"name"`
	Age      string          `json:"age_secret_key"`
	Seed     []byte          `json:"ed25519_seed"`
	Pins     []pinText       `json:"pins"`
	Shares   []shareText     `json:"shares"`
	Declared fsm.Declaration `json:"declared,omitzero"`
	Contacts []Contact       `json:"contacts,omitempty"`
}

type pinText struct {
	ClusterID string         `json:"cluster_id"`
	Roster    string         `json:"roster_sha256"`
	Version   uint32         `json:"newest_version,omitempty"`
	Newest    string         `json:"newest_sha256,omitempty"`
	Dealing   fsm.CeremonyID `json:"newest_dealing,omitempty"`
	Nodes     []fsm.NodeID   `json:"newest_nodes,omitempty"`
	Agreed    string         `json:"agreed_sha256,omitempty"`
	AgreedOn  fsm.NodeID     `json:"agreed_node,omitempty"`
}

type shareText struct {
	ClusterID  string `json:"cluster_id"`
	Generation uint32 `json:"generation"`
	Ceremony   string `json:"ceremony"`
	Version    uint32 `json:"roster_version,omitempty"`
	Roster     string `json:"roster_sha256"`
	Sealed     []byte `json:"sealed"`
}

// encode writes the one text of the identity. It holds secrets; the caller wipes it.
func (i *Identity) encode() ([]byte, error) {
	t := identityText{
		Version: identityVersion, Name: string(i.name), Age: i.keys.age.String(), Seed: i.keys.sign.Seed(),
		Pins: []pinText{}, Shares: []shareText{}, Declared: i.declared, Contacts: i.contacts,
	}
	defer clear(t.Seed)
	for _, p := range i.pins {
		pin := pinText{ClusterID: p.ClusterID, Roster: hex.EncodeToString(p.Roster[:]), Dealing: p.Dealing, Nodes: p.Nodes, AgreedOn: p.AgreedOn}
		if p.Version != 0 {
			pin.Version, pin.Newest = p.Version, hex.EncodeToString(p.Newest[:])
		}
		if p.Agreed != [32]byte{} {
			pin.Agreed = hex.EncodeToString(p.Agreed[:])
		}
		t.Pins = append(t.Pins, pin)
	}
	for _, s := range i.shares {
		t.Shares = append(t.Shares, shareText{s.ClusterID, s.Generation, string(s.Ceremony), s.Version, hex.EncodeToString(s.Roster[:]), s.Sealed})
	}
	b, err := json.MarshalIndent(t, "", "  ")
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrIdentity, err)
	}
	return append(b, '\n'), nil
}

// DecodeIdentity reads the clear text of an identity file, as Create without a passphrase writes it. One identity has one text:
// what it would not write byte for byte is refused, so that nothing in the file is passed over in silence. ErrIdentity, which
// quotes nothing of the file.
func DecodeIdentity(text []byte) (*Identity, error) {
	if len(text) > maxIdentityBytes {
		return nil, fmt.Errorf("%w: more than %d bytes", ErrIdentity, maxIdentityBytes)
	}
	var t identityText
	malformed := json.Unmarshal(text, &t) // it fills in the version even if a newer layout has fields of other types
	defer clear(t.Seed)
	if err := release.Check(ErrIdentity, "the custodian file has layout", t.Version, identityVersion); err != nil {
		return nil, err
	}
	if malformed != nil {
		return nil, fmt.Errorf("%w: not the text of an identity", ErrIdentity)
	}
	if t.Version != identityVersion {
		return nil, fmt.Errorf("%w: layout %d, this program knows %d", ErrIdentity, t.Version, identityVersion)
	}
	i, err := t.identity()
	if err != nil {
		return nil, err
	}
	again, err := i.encode()
	defer clear(again)
	if err != nil || !bytes.Equal(again, text) {
		return nil, fmt.Errorf("%w: the text is not in canonical form", ErrIdentity)
	}
	return i, nil
}

func (t identityText) identity() (*Identity, error) {
	if err := CheckName(fsm.CustodianName(t.Name)); err != nil {
		return nil, err
	}
	opener, err := age.ParseX25519Identity(t.Age)
	if err != nil || len(t.Seed) != ed25519.SeedSize {
		// The cause may quote the key.
		return nil, fmt.Errorf("%w: the keys of %s cannot be read", ErrIdentity, t.Name)
	}
	i := &Identity{name: fsm.CustodianName(t.Name), keys: &identityKeys{age: opener, sign: ed25519.NewKeyFromSeed(t.Seed)}}
	if err := errors.Join(t.trust(i), i.Declare(t.Declared)); err != nil {
		return nil, err
	}
	for _, c := range t.Contacts {
		if err := i.Meet(c); err != nil {
			return nil, err
		}
	}
	return i, nil
}

// trust reads pins and shares. Shares are not opened here: a damaged one is an error when it is needed, and does not keep the
// others from use.
func (t identityText) trust(i *Identity) error {
	if len(t.Pins) > maxPins || len(t.Shares) > maxShares {
		return fmt.Errorf("%w: more than %d pins or %d shares", ErrIdentity, maxPins, maxShares)
	}
	for _, p := range t.Pins {
		hash, err := decodeHash(p.Roster)
		if err != nil {
			return err
		}
		var newest [32]byte
		if p.Version != 0 { // see Pin.Version
			if newest, err = decodeHash(p.Newest); err != nil {
				return err
			}
		}
		if err := i.PinRoster(p.ClusterID, hash); err != nil {
			return err
		}
		if p.Version == 1 && newest != hash {
			return fmt.Errorf("%w: the newest roster of cluster %s is invalid", ErrIdentity, p.ClusterID)
		}
		pin := &i.pins[i.pinAt(p.ClusterID)]
		pin.Version, pin.Newest, pin.Dealing, pin.Nodes, pin.AgreedOn = p.Version, newest, p.Dealing, p.Nodes, p.AgreedOn
		if p.Agreed != "" {
			if pin.Agreed, err = decodeHash(p.Agreed); err != nil {
				return err
			}
		}
	}
	for _, s := range t.Shares {
		hash, err := decodeHash(s.Roster)
		if err != nil {
			return err
		}
		if s.Generation == 0 || s.ClusterID == "" || len(s.Sealed) > maxSealedShareBytes {
			return fmt.Errorf("%w: a stored share is incomplete or too large", ErrIdentity)
		}
		i.shares = append(i.shares, StoredShare{s.ClusterID, s.Generation, fsm.CeremonyID(s.Ceremony), s.Version, hash, s.Sealed})
	}
	return nil
}

func decodeHash(text string) (hash [32]byte, err error) {
	b, err := hex.DecodeString(text)
	if err != nil || len(b) != len(hash) {
		return hash, fmt.Errorf("%w: a roster hash is not 64 hexadecimal digits", ErrIdentity)
	}
	return [32]byte(b), nil
}
