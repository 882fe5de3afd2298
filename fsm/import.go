package fsm

import (
	"fmt"
	"slices"
	"strings"
)

// maxImportKey bounds the id of an import key in bytes: a node's name, a slash and a UUID.
const maxImportKey = 128

// ImportKey makes a key whose first version was made elsewhere and came in wrapped to a one-time import key of a node's HSM. It differs from
// CreateKey in what is recorded: the version's origin, and the import key.
type ImportKey struct {
	Key       CreateKey `cbor:"1,keyasint,omitzero"`
	ImportKey string    `cbor:"2,keyasint,omitempty"` // its id, "NODE/UUID"; for the lifecycle log
	// Source is set if the key is moved from another vault, in which the material has the number Version. See move.go.
	Source  string  `cbor:"3,keyasint,omitempty" level:"7"`
	Version Version `cbor:"4,keyasint,omitempty" level:"7"`
}

func (c ImportKey) key() KeyName { return c.Key.Name }
func (c ImportKey) dated() bool  { return c.Key.dated() }

// concerns: a caller who imports a CA's key can sign any certificate with their copy, so they need the right to do that here.
func (c ImportKey) concerns(s *State, r *Resource) {
	if c.Key.concerns(s, r); c.Key.Issues != "" && s.FeatureLevel() >= importedCALevel {
		r.Also = append(r.Also, OpIssueCA)
	}
}

// apply makes a key of material that was made elsewhere. Whoever made it may still have it, so the first version says for ever that it was
// imported; a rotation makes versions that no one else has.
func (c ImportKey) apply(x *execution) error {
	if err := validImportKey(c.ImportKey); err != nil {
		return err
	}
	from := origin{importKey: c.ImportKey, source: c.Source, number: c.Version}
	if err := from.checkSource(0); err != nil {
		return err
	}
	c.Key.NoRotation = c.Key.NoRotation || c.Source != ""
	return c.Key.make(x, from)
}

// ImportVersion adds a version that was made elsewhere, as RotateKey adds one that a token made. So a key moves here with all its versions.
type ImportVersion struct {
	Next      RotateKey `cbor:"1,keyasint,omitzero"`
	ImportKey string    `cbor:"2,keyasint,omitempty"` // as in ImportKey
	// Source is that of a moved key. Next.Version may then skip numbers.
	Source string `cbor:"3,keyasint,omitempty" level:"7"`
}

func (c ImportVersion) key() KeyName { return c.Next.Name }
func (c ImportVersion) dated() bool  { return c.Next.dated() }

// concerns: the caller knows the material, as in an import. So he can do at home whatever the key's secret half does, and needs the right to that.
func (c ImportVersion) concerns(s *State, r *Resource) {
	if (RotatePublicKey{c.Next}).concerns(s, r); r.Key != nil {
		r.Also = append(r.Also, r.Key.secretUse())
	}
}

// knownElsewhere reports whether the secret half of a version came from outside, or has left.
func (k *Key) knownElsewhere(n Version) bool {
	v, has := k.Version(n)
	return has && !k.PublicOnly && (v.Imported || v.Dates != nil && !v.Dates.ExportedAt.IsZero())
}

// reveals tells approvers of such a version.
func (k *Key) reveals(n Version) []string {
	if !k.knownElsewhere(n) {
		return nil
	}
	return []string{fmt.Sprintf(noteKnownElsewhere, n, k.secretUse().Verb())}
}

// secretUse is what only the holder of a key's secret half can do.
func (k *Key) secretUse() Action {
	algorithm := k.Algorithm
	switch family, _, _ := strings.Cut(algorithm, "-"); {
	case k.Kind().Allows(OpIssueCA):
		return OpIssueCA
	case family == "aes" || strings.HasSuffix(algorithm, "-oaep"):
		return OpDecrypt
	case family == "hmac":
		return OpMAC
	case family == "ecdh":
		return OpDerive
	case strings.HasPrefix(algorithm, "ml-kem"):
		return OpDecapsulate
	}
	return OpSign
}

func (c ImportVersion) apply(x *execution) error {
	if err := validImportKey(c.ImportKey); err != nil {
		return err
	}
	from := origin{importKey: c.ImportKey, source: c.Source}
	if c.Source != "" {
		from.number = c.Next.Version
		if c.dated() || c.Next.Suspended {
			return invalid("only its proof activates a moved version")
		}
	}
	return c.Next.add(x, from)
}

// TakesImports reports whether ImportVersion can add to the key. Once a version was made here, its users rely on it that nobody knows the primary one.
func (k *Key) TakesImports() bool {
	return k.Kind().Rotation >= RotatesByHand && !k.Destroyed() &&
		!slices.ContainsFunc(k.Versions, func(v KeyVersion) bool { return !v.Imported })
}

// ImportPublicKey makes a key of which only the public half is here, because the private one is somebody else's: a partner's, to verify what
// they sign, or to encrypt to them. Nothing of it is wrapped, so its Material has a public key and nothing else.
type ImportPublicKey struct {
	Key CreateKey `cbor:"1,keyasint,omitzero"`
}

func (c ImportPublicKey) key() KeyName                   { return c.Key.Name }
func (c ImportPublicKey) concerns(s *State, r *Resource) { c.Key.concerns(s, r) }
func (c ImportPublicKey) dated() bool                    { return c.Key.dated() }

// apply makes a key that this cluster can verify with, or encrypt to, and no more.
func (c ImportPublicKey) apply(x *execution) error {
	if c.Key.RotateEvery != 0 {
		return errRotatesElsewhere
	}
	return c.Key.make(x, origin{public: true})
}

// RotatePublicKey adds the next public key of the same holder, as RotateKey adds a version that a token made.
type RotatePublicKey struct {
	Next RotateKey `cbor:"1,keyasint,omitzero"`
}

func (c RotatePublicKey) key() KeyName { return c.Next.Name }
func (c RotatePublicKey) dated() bool  { return c.Next.dated() }

// concerns: the caller chooses whose signatures count, as by an import.
func (c RotatePublicKey) concerns(s *State, r *Resource) {
	c.Next.concerns(s, r)
	r.Also = append(r.Also, ActionOf(ImportKey{}))
}

func (c RotatePublicKey) apply(x *execution) error { return c.Next.add(x, origin{public: true}) }

var errRotatesElsewhere = invalid("only the holder of the private key can rotate this key: " +
	"set no rotation period, and store their next public key when you get it (key rotate --public-file)")

// origin says where the material of a new key is from; its zero value: a token of the cluster made it.
type origin struct {
	importKey string
	public    bool    // only the public half came
	source    string  // of a moved version
	number    Version // that the moved version has in its source
}

func (o origin) elsewhere() bool { return o != origin{} }

// detail is what the lifecycle log says of it.
func (o origin) detail() string {
	if o.importKey == "" {
		return ""
	}
	if o.source != "" {
		return " import_key=" + o.importKey + " source=" + Quoted(o.source)
	}
	return " import_key=" + o.importKey
}

// validImportKey: the log shows the id, so it is a name of two parts and nothing that could be taken for another field.
func validImportKey(id string) error {
	node, of, ok := strings.Cut(id, "/")
	if len(id) > maxImportKey || !ok || ValidNodeID(node) != nil {
		return invalid("the import key %q is not NODE/UUID", clip(id))
	}
	return validUUID("import key id", of)
}
