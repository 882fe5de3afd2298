package custody_test

import (
	"archive/zip"
	"bytes"
	"crypto/ecdh"
	"crypto/elliptic"
	"crypto/mlkem"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"io"
	"iter"
	"maps"
	"math/big"
	"slices"
	"strings"

	"filippo.io/age"

	"github.com/conclave-vault/conclave/cmd/internal/node/logkey"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
	"github.com/conclave-vault/conclave/vault/custody/seal"
)

// This file is the attacker of vault/custody/ceremony/DESIGN.md. It knows the formats of ciphertexts, but not which message has one:
// it tries every key that it has on every field of the recordings, until it learns nothing new.

// oracle is what discrete logarithms reveal. It has no seed.
type oracle struct {
	scalars    map[string][]byte          // of P-384, by the x coordinate of their points
	backups    []*ceremony.BackupIdentity // classical ones
	tokens     map[fsm.NodeID]hsm.Token   // with the node's curve keys, and another seed
	custodians []*ceremony.Identity       // with the custodian's X25519 key, and another seed
	x25519     []age.Identity
}

// labels are the public names to which ciphertexts are bound.
type labels struct {
	cluster    string
	ceremonies []fsm.CeremonyID
}

// ciphertext is a field that has the shape of one.
type ciphertext struct {
	in     map[channel]bool
	hybrid bool // to a node's hybrid key
	opened bool
	tried  int // openers
}

// opener tries one key, and returns nil if it does not fit.
type opener func(c *ciphertext, sealed []byte) []byte

type attacker struct {
	oracle
	labels
	known       map[string]bool // the recordings, and everything that was decoded, decrypted or derived
	ciphertexts map[string]*ciphertext
	openers     []opener
	shares      [][]byte
	secrets     map[string]bool
	exchanges   map[fsm.NodeID][]ecdh.KeyExchanger
}

// attack returns an attacker who has learnt all that they can.
func attack(recordings []recording, o oracle, public labels) *attacker {
	a := &attacker{
		oracle: o, labels: public, known: map[string]bool{}, ciphertexts: map[string]*ciphertext{}, secrets: map[string]bool{},
		exchanges: map[fsm.NodeID][]ecdh.KeyExchanger{},
	}
	for _, r := range recordings {
		a.read(r.channel, r.bytes)
	}
	a.useCurveKeys()
	for progress := true; progress; {
		progress = a.askOracle()
		for _, sealed := range slices.Collect(maps.Keys(a.ciphertexts)) {
			for c := a.ciphertexts[sealed]; !c.opened && c.tried < len(a.openers); c.tried++ {
				if plaintext := a.openers[c.tried](c, []byte(sealed)); plaintext != nil {
					c.opened, progress = true, true
					a.learn(plaintext)
				}
			}
		}
	}
	return a
}

func (a *attacker) knows(b []byte) bool {
	wanted := string(b)
	for text := range a.known {
		if strings.Contains(text, wanted) {
			return true
		}
	}
	return false
}

// opened lists the channels in which a ciphertext was decrypted.
func (a *attacker) opened() []channel {
	all := map[channel]bool{}
	for _, c := range a.ciphertexts {
		if c.opened {
			maps.Copy(all, c.in)
		}
	}
	return slices.Sorted(maps.Keys(all))
}

// read removes every encoding that needs no key, and collects the ciphertexts.
func (a *attacker) read(from channel, b []byte) {
	a.known[string(b)] = true
	for field := range fields(b) {
		if is, hybrid := shape(field); is {
			if a.ciphertexts[string(field)] == nil {
				a.ciphertexts[string(field)] = &ciphertext{in: map[channel]bool{}, hybrid: hybrid}
			}
			a.ciphertexts[string(field)].in[from] = true
		}
	}
	if archive, err := zip.NewReader(bytes.NewReader(b), int64(len(b))); err == nil {
		for _, member := range archive.File {
			a.read(from, checked(io.ReadAll(checked(member.Open()))))
		}
	}
	if r, err := epoch.ParseRequest(b); err == nil {
		a.ceremonies = append(slices.Clip(a.ceremonies), answerLabel(r))
	}
	for word := range bytes.FieldsFuncSeq(b, outsideBase64) {
		if len(word) < 40 { // too short for a key
			continue
		}
		for _, decode := range []func(string) ([]byte, error){base64.RawStdEncoding.DecodeString, hex.DecodeString} {
			if decoded, err := decode(string(word)); err == nil {
				a.read(from, decoded)
			}
		}
	}
}

func outsideBase64(r rune) bool {
	inside := 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '/' <= r && r <= '9' || r == '+' || r == '\n'
	return !inside
}

// answerLabel is the ceremony to which the answers to a request are bound.
func answerLabel(r epoch.Request) fsm.CeremonyID {
	id, kind := sha256.Sum256(fsm.EpochMessage(r.Begin)), "epoch-"
	if r.Rehearsal {
		kind = "rehearsal-"
	}
	return fsm.CeremonyID(kind + hex.EncodeToString(id[:]))
}

// fields yields b, and whatever follows a CBOR or protobuf length at any offset. So it needs no schema, and reaches any depth.
func fields(b []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		more := yield(b)
		for i := 0; more && i+3 < len(b); i++ {
			var size uint64
			var width int
			switch rest := b[i+1:]; {
			case b[i] == 0x58:
				size, width = uint64(rest[0]), 1
			case b[i] == 0x59:
				size, width = uint64(binary.BigEndian.Uint16(rest)), 2
			case b[i]&7 == 2:
				size, width = binary.Uvarint(rest)
			}
			if start := i + 1 + width; width > 0 && size <= uint64(len(b)-start) {
				more = yield(b[start : start+int(size)])
			}
		}
	}
}

const (
	ageMagic     = "age-encryption.org/v1\n"
	restartMagic = "conclave restart "
	p256Point    = 65
	p384Point    = 97
	gcmTag       = 16
)

// shape recognises age files, restart files, and HPKE with each of the four KEMs.
func shape(b []byte) (is, hybrid bool) {
	pointAt := func(offset int, curve ecdh.Curve, size int) bool {
		if len(b) <= offset+size+gcmTag || b[offset] != 4 {
			return false
		}
		_, err := curve.NewPublicKey(b[offset : offset+size])
		return err == nil
	}
	hybrid = pointAt(mlkem.CiphertextSize768, ecdh.P256(), p256Point)
	return hybrid || pointAt(0, ecdh.P256(), p256Point) || pointAt(0, ecdh.P384(), p384Point) ||
		pointAt(mlkem.CiphertextSize1024, ecdh.P384(), p384Point) ||
		bytes.HasPrefix(b, []byte(ageMagic)) || bytes.HasPrefix(b, []byte(restartMagic)), hybrid
}

// useCurveKeys also runs the product's derivations without the true seeds. A result that was published owes nothing to the seed.
func (a *attacker) useCurveKeys() {
	for node, token := range a.tokens {
		a.useNodeKey(node, &remembering{KeyExchanger: token.Exchange(), agreed: map[string][]byte{}}, false)
		if a.knows(checked(ceremony.HybridKeyOf(token, fsm.RosterNode{})).Key) {
			a.useNodeKey(node, checked(ceremony.Exchange(token, true)), true)
		}
		a.known[string(checked(logkey.Of(token, false)).Marshal())] = true
	}
	for _, key := range a.x25519 {
		a.useAgeKey(key)
	}
	for _, who := range a.custodians {
		if !a.knows([]byte(checked(who.HybridRecipient()))) {
			continue
		}
		a.openers = append(a.openers, func(_ *ciphertext, sealed []byte) []byte {
			for _, id := range a.ceremonies {
				if share, err := who.OpenShare(sealed, ceremony.Info{ClusterID: a.cluster, Ceremony: id, Custodian: who.Name()}); err == nil {
					return share.Encode()
				}
			}
			return nil
		})
	}
}

// remembering computes each agreement once, however many contexts are tried.
type remembering struct {
	ecdh.KeyExchanger
	agreed map[string][]byte
}

func (r *remembering) ECDH(with *ecdh.PublicKey) (_ []byte, err error) {
	point := string(with.Bytes())
	if r.agreed[point] == nil {
		r.agreed[point], err = r.KeyExchanger.ECDH(with)
	}
	return bytes.Clone(r.agreed[point]), err
}

func (a *attacker) useNodeKey(node fsm.NodeID, key ecdh.KeyExchanger, hybrid bool) {
	var contexts []ceremony.Info
	add := func(purpose ceremony.Purpose, id fsm.CeremonyID, who fsm.CustodianName, mode seal.Mode) {
		contexts = append(contexts,
			ceremony.Info{ClusterID: a.cluster, Node: node, Purpose: purpose, Ceremony: id, Custodian: who, SealMode: string(mode)})
	}
	for _, purpose := range []ceremony.Purpose{
		ceremony.PurposeRestartKey, ceremony.PurposeRestart, ceremony.PurposeGossipKey, ceremony.PurposeAuthority,
	} {
		add(purpose, "", "", "")
	}
	for _, id := range a.ceremonies {
		for _, who := range a.custodians {
			add(ceremony.PurposeShare, id, who.Name(), seal.Peers)
			add(ceremony.PurposeShare, id, who.Name(), "")
			add(ceremony.PurposeEntropy, id, who.Name(), "")
		}
	}
	a.exchanges[node] = append(a.exchanges[node], key)
	a.openers = append(a.openers, func(c *ciphertext, sealed []byte) []byte {
		if c.hybrid != hybrid || !hybrid && sealed[0] != 4 {
			return nil
		}
		if restart, err := ceremony.OpenRestartKey(key, a.cluster, node, sealed); err == nil {
			a.useRestartKey(restart)
		}
		for _, info := range contexts {
			if plaintext, err := ceremony.OpenAtNode(key, info, sealed); err == nil {
				return plaintext
			}
		}
		return nil
	})
}

func (a *attacker) useRestartKey(key ceremony.RestartKey) {
	a.openers = append(a.openers, func(_ *ciphertext, sealed []byte) []byte {
		file, err := ceremony.DecodeRestartFile(sealed)
		if err != nil {
			return nil
		}
		for node, exchanges := range a.exchanges {
			for _, exchange := range exchanges {
				if master, err := file.Open(key, exchange, a.cluster, node); err == nil {
					return slices.Concat(master.Wrap, master.WrapExport, master.Bind)
				}
			}
		}
		return nil
	})
}

func (a *attacker) useAgeKey(key age.Identity) {
	a.openers = append(a.openers, func(_ *ciphertext, sealed []byte) []byte {
		plaintext, _ := decrypt(sealed, key) // nil if the key does not fit
		return plaintext
	})
}

func decrypt(sealed []byte, key age.Identity) ([]byte, error) {
	r, err := age.Decrypt(bytes.NewReader(sealed), key)
	if err != nil {
		return nil, err
	}
	return io.ReadAll(r)
}

// useBackupKey opens age files, and stanzas that are stored alone.
func (a *attacker) useBackupKey(key *ceremony.BackupIdentity) {
	a.useAgeKey(key)
	kind := checked(key.Recipient().Wrap(make([]byte, 16)))[0].Type
	a.openers = append(a.openers, func(_ *ciphertext, sealed []byte) []byte {
		plaintext, _ := key.Unwrap([]*age.Stanza{{Type: kind, Body: sealed}}) // nil if the key does not fit
		return plaintext
	})
}

// askOracle takes the logarithms of the P-384 points that the attacker has seen, and reports whether one was new.
func (a *attacker) askOracle() (progress bool) {
	for x, scalar := range a.scalars {
		if !a.secrets[string(scalar)] && a.knows([]byte(x)) {
			a.guessSecret(scalar)
			progress = true
		}
	}
	a.backups = slices.DeleteFunc(slices.Clone(a.backups), func(key *ceremony.BackupIdentity) bool {
		seen := a.knows(key.Recipient())
		if seen {
			a.useBackupKey(key)
			progress = true
		}
		return seen
	})
	return progress
}

// learn keeps a plaintext. If it ends in a share, that is combined with every other: the clusters here have a threshold of two.
func (a *attacker) learn(plaintext []byte) {
	a.read(decrypted, plaintext)
	share := plaintext[max(0, len(plaintext)-ceremony.ShareSize):]
	known := slices.ContainsFunc(a.shares, func(s []byte) bool { return bytes.Equal(s, share) })
	if _, err := ceremony.DecodeShare(share); err != nil || known {
		return
	}
	number, order := func(b []byte) *big.Int { return new(big.Int).SetBytes(b) }, elliptic.P384().Params().N
	for _, other := range a.shares {
		x1, y1, x2, y2 := number(share[:2]), number(share[2:]), number(other[:2]), number(other[2:])
		if inverse := new(big.Int).ModInverse(new(big.Int).Sub(x2, x1), order); inverse != nil {
			atZero := y1.Sub(y1.Mul(y1, x2), y2.Mul(y2, x1))
			a.guessSecret(atZero.Mul(atZero, inverse).Mod(atZero, order).FillBytes(make([]byte, ceremony.SecretSize)))
		}
	}
	a.shares = append(a.shares, share)
}

// guessSecret derives what would follow if a scalar were a master secret. The published backup key shows whether it is.
func (a *attacker) guessSecret(scalar []byte) {
	if a.secrets[string(scalar)] {
		return
	}
	a.secrets[string(scalar)], a.known[string(scalar)] = true, true
	for _, generation := range []uint32{1, 2} {
		master := checked(hsm.DeriveMaster(scalar, a.cluster, generation))
		a.known[string(slices.Concat(master.Wrap, master.WrapExport, master.Bind))] = true
		for _, postQuantum := range []bool{false, true} {
			if key := checked(ceremony.BackupKey(scalar, a.cluster, generation, postQuantum)); a.knows(key.Recipient()) {
				a.useBackupKey(key)
				a.openOtherMasters(master)
			}
		}
	}
}

// openOtherMasters looks for a master that is encrypted under this one. Such a ciphertext has no shape but its size.
func (a *attacker) openOtherMasters(master *hsm.Master) {
	size := len(checked(ceremony.SealFormer(master, master)))
	for _, text := range slices.Collect(maps.Keys(a.known)) {
		for field := range fields([]byte(text)) {
			if len(field) != size {
				continue
			}
			if other, err := ceremony.OpenFormer(master, field); err == nil {
				a.known[string(slices.Concat(other.Wrap, other.WrapExport, other.Bind))] = true
			}
		}
	}
}

// checked is for calls that cannot fail on what these tests give them.
func checked[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
