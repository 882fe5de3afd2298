package fsm

import (
	"iter"
	"slices"
	"strings"
)

// KeyKind describes one kind of key, such as a wallet or an X.509 CA, and everything that keys of that kind may do. Each kind is a row of
// the table keyKinds, and callers must not modify a row.
//
// The zero value of every field allows nothing, so a new kind gets only what its row lists. A key's algorithm, class and state, and the
// caller's rights, may restrict a key further.
type KeyKind struct {
	Name  string // identifies the kind in the API, in listings and in the files that conclave export writes
	Noun  string // describes the kind in messages, after the words "the key is"
	Marks Marks

	// Uses lists the operations that keys of this kind can perform.
	Uses []Action
	// Commands lists the commands that are specific to this kind of key.
	Commands []Action
	// Protocols is the set of protocols whose clients can see keys of this kind. Conclave's own API shows every key.
	Protocols Protocol

	Rotation KeyRotation
	// NotRotated explains to users why keys of this kind do not rotate on a schedule. It is empty if Rotation is RotatesByTime.
	NotRotated string
	// ClassPeriods is true if the originator and recipient periods of the key's class apply to its versions.
	ClassPeriods bool
	// DataLifetime is true if a version counts as finished (no longer needed) once the data lifetime of the key's class has passed.
	DataLifetime bool
	// PublishesAhead is true if relying parties can fetch a pre-active version's public key. See Key.RollsOver.
	PublishesAhead bool
	// AutoDestroy is true if the key's class can automatically destroy versions that no data needs any more.
	AutoDestroy bool

	// Described is true if the command "conclave export" lists keys of this kind.
	Described bool
	// Applied is true if the command "conclave apply" can create a key of this kind from a file. If it is false, CreatedBy tells the user
	// what to do instead.
	Applied   bool
	CreatedBy string
	// Migrates is true if a key of this kind can be given a successor that uses another algorithm. If it is false, NoSuccessor may tell the
	// user why.
	Migrates    bool
	NoSuccessor string

	// Remedies lists the steps that a person must take after a key of this kind is compromised. They come after the common steps:
	// suspending the key, reporting the compromise and, if possible, rotating the key.
	Remedies []Remedy
}

// Marks are the stored fields that decide a key's kind. They are fixed when the key is created.
type Marks struct {
	PublicOnly, Object, Wallet, Tang, TangSigner bool
	Derivation                                   Derivation
	Issues                                       Issues
}

// Kind returns the key's kind, which is the row of keyKinds whose Marks match the key's fields exactly. The tombstone of a destroyed key
// keeps only one of those fields, PublicOnly.
func (k *Key) Kind() *KeyKind {
	m := Marks{PublicOnly: k.PublicOnly, Object: k.Object != nil, Wallet: k.Wallet != "", Tang: k.Tang != nil, Issues: k.Issues}
	m.TangSigner = m.Tang && k.Algorithm == tangSignerAlgorithm
	if !k.PublicOnly { // a public key has no secret to derive from, so its Derivation is ignored
		m.Derivation = k.Derivation
	}
	for i := range keyKinds {
		if keyKinds[i].Marks == m {
			return &keyKinds[i]
		}
	}
	return &KeyKind{Name: "unknown", Noun: unknownKind}
}

// KindName returns the name of the key's kind, or "" for a destroyed key whose tombstone does not record the kind.
func (k *Key) KindName() string {
	if k.Destroyed() && !k.PublicOnly {
		return ""
	}
	return k.Kind().Name
}

// Protocol is a bit set of client protocols. It covers only the protocols that serve several kinds of key. KMIP, Tang and the wallet
// protocols need no bit, because each has operations of its own in KeyKind.Uses.
type Protocol uint8

// The protocols.
const (
	ProtocolVault  Protocol = 1 << iota // Vault's API
	ProtocolAWS                         // the AWS KMS API and the XKS proxy
	ProtocolPKCS11                      // the PKCS #11 module
)

// KeyRotation says how a key gets its next version. With RotatesByHand and RotatesByTime, the cluster creates or imports that version.
type KeyRotation uint8

// The ways to rotate.
const (
	RotatesNever    KeyRotation = iota
	RotatesByHolder             // the holder of the private key supplies the next public key
	RotatesByHand               // the key rotates on request, and before it reaches a usage limit
	RotatesByTime               // as RotatesByHand, and also when the rotation period of the key or its class ends
)

// Remedy is one step that a person should take after a key is compromised. In Command, the word KEY stands for the key's name.
type Remedy struct{ Step, Command string }

// These remedies are placeholders, because their text depends on the key and on the cluster. Package incident replaces them with concrete
// steps.
var (
	RemedyTrust     = Remedy{Step: "find what trusts a signing key"}
	RemedyAlgorithm = Remedy{Step: "replace what the algorithm has produced"}
	RemedyCA        = Remedy{Step: "replace the CA"}
)

var (
	ordinaryUses = []Action{
		OpEncrypt, OpDecrypt, OpDataKey, OpRewrap, OpSign, OpVerify, OpMAC, OpVerifyMAC, OpDerive, OpEncapsulate, OpDecapsulate,
		OpEncryptPublic, OpExport, OpCertify, OpSealFactor, OpOpenFactor, OpSealCredential, OpOpenCredential,
	}
	derivedUses     = []Action{OpEncrypt, OpDecrypt, OpDataKey, OpRewrap, OpExport}
	derivedRemedies = []Remedy{
		{"rewrap", "call rewrap of Vault's API with each ciphertext, its context and the parameter reason: conclave help stolen-key"},
	}
	objectUses     = []Action{OpFetch, OpObjectEncrypt, OpObjectDecrypt}
	issuerUses     = []Action{OpIssue, OpIssueCA, OpSignStatus, OpVerify}
	issuerCommands = []Action{"key.set-issuer", "key.set-template", "key.delete-template", "key.revoke-issued"}
)

const (
	unknownKind       = "of a kind that this release does not know"
	noIssuerSuccessor = "it issues for others, and this release has no post-quantum authority; for another algorithm make a new one: " +
		"conclave ca create"
	noTangSuccessor = "it serves Tang, which has no post-quantum algorithm"
	createdByTang   = "it serves Tang, and needs networks: run conclave tang create first"
)

// keyKinds is the one place that says what each kind of key allows. The most frequent kind comes first.
var keyKinds = [...]KeyKind{
	{
		Name: "ordinary", Noun: "an ordinary key",
		Uses: ordinaryUses, Protocols: ProtocolVault | ProtocolAWS | ProtocolPKCS11,
		Rotation: RotatesByTime, ClassPeriods: true, DataLifetime: true, PublishesAhead: true, AutoDestroy: true,
		Described: true, Applied: true, Migrates: true,
		Remedies: []Remedy{RemedyTrust, RemedyAlgorithm},
	},
	{
		Name: "public", Noun: "an external public key", Marks: Marks{PublicOnly: true},
		Uses: []Action{OpVerify, OpEncryptPublic, OpEncapsulate}, Protocols: ProtocolVault | ProtocolAWS,
		Rotation: RotatesByHolder, NotRotated: "only its public half is here", ClassPeriods: true, AutoDestroy: true,
		Described: true, CreatedBy: "it is marked as imported, so it cannot be generated: run conclave key import first",
		NoSuccessor: "the private half is somebody else's: ask them for a new public key",
		Remedies:    []Remedy{RemedyTrust, {"replace", "conclave key rotate KEY --public-file FILE   # its holder's next public key"}},
	},
	// Derived and convergent keys are not offered through the AWS API. Their ciphertexts do not name the key, so its Decrypt operation
	// could not find the key.
	{
		Name: "derived", Noun: "derived for each context", Marks: Marks{Derivation: DerivationHKDF},
		Uses: derivedUses, Protocols: ProtocolVault,
		Rotation: RotatesByTime, ClassPeriods: true, DataLifetime: true, AutoDestroy: true,
		Described: true, Applied: true,
		Remedies: derivedRemedies,
	},
	{
		Name: "convergent", Noun: "convergent", Marks: Marks{Derivation: DerivationConvergent},
		Uses: derivedUses, Protocols: ProtocolVault,
		Rotation: RotatesByHand, ClassPeriods: true, DataLifetime: true, AutoDestroy: true,
		NotRotated: "after a rotation, searches by ciphertext would miss every older value. Rotate it by hand, and rewrap the values",
		Described:  true, Applied: true,
		Remedies: derivedRemedies,
	},
	{
		Name: "x509-ca", Noun: "an X.509 CA", Marks: Marks{Issues: IssuesX509},
		Uses: issuerUses, Commands: issuerCommands, Protocols: ProtocolVault | ProtocolAWS,
		Rotation: RotatesByTime, ClassPeriods: true, AutoDestroy: true,
		Described: true, Applied: true, NoSuccessor: noIssuerSuccessor,
		Remedies: []Remedy{RemedyCA},
	},
	{
		Name: "ssh-ca", Noun: "an SSH CA", Marks: Marks{Issues: IssuesSSH},
		Uses: issuerUses, Commands: issuerCommands, Protocols: ProtocolVault | ProtocolAWS,
		Rotation: RotatesByTime, ClassPeriods: true, PublishesAhead: true, AutoDestroy: true,
		Described: true, Applied: true, NoSuccessor: noIssuerSuccessor,
		Remedies: []Remedy{RemedyTrust, {"publish", "conclave ca ssh-trust KEY --dir DIR   # on every machine that trusts it"}},
	},
	{
		Name: "jwt-issuer", Noun: "an issuer of JWTs", Marks: Marks{Issues: IssuesJWT},
		Uses: issuerUses, Commands: issuerCommands, Protocols: ProtocolVault | ProtocolAWS,
		Rotation: RotatesByTime, ClassPeriods: true, PublishesAhead: true, AutoDestroy: true,
		Described: true, Applied: true, NoSuccessor: noIssuerSuccessor,
		Remedies: []Remedy{RemedyTrust, {"publish", "have every verifier fetch the JWKS again: conclave help jwt"}},
	},
	// A class's originator and recipient periods do not apply to a wallet, because funds can arrive at any time.
	{
		Name: "wallet", Noun: "a wallet", Marks: Marks{Wallet: true},
		Uses:       []Action{OpSignTransfer, OpSignRescue, OpVerify},
		Commands:   []Action{"key.set-rules", "key.release-wallet", "key.set-rescue", "key.count-refusal"},
		Protocols:  ProtocolVault | ProtocolAWS,
		NotRotated: "it is a wallet, and never rotates",
		Described:  true, CreatedBy: "it is a wallet, and needs rules: run conclave wallet create first",
		NoSuccessor: "it is a wallet, whose chain accepts no other algorithm",
		Remedies: []Remedy{
			{"rescue", "pay everything to its rescue address, with its approvers: conclave wallet sign KEY" +
				"   # if its rules name none, add one first: conclave wallet set-rules KEY"},
			{"reconcile", "conclave wallet history KEY"},
		},
	},
	// A KMIP object has no periods and never rotates, because a database needs it for as long as the database has data. Only KMIP clients
	// create objects, so "conclave export" does not list them.
	{
		Name: "kmip-object", Noun: "a KMIP object", Marks: Marks{Object: true},
		Uses: objectUses, Commands: []Action{ActionUpdateObject, ActionDestroyObject, ActionRestoreObject, ActionRenameObject},
		Protocols:  ProtocolVault,
		NotRotated: "it is a KMIP object, which only its client replaces",
		CreatedBy:  "it is a KMIP object, which only its client creates: remove it from the file",
		Remedies: []Remedy{
			{"admit", "conclave grant CLIENT key.exception,key.resume KEY   # only if its client must fetch it to replace it"},
			{"replace", "have its client create a new object, and encrypt its data again under that: conclave help kmip"},
		},
	},
	{
		Name: "tang", Noun: "a machine's Tang key", Marks: Marks{Tang: true},
		Uses: []Action{OpTangRecover}, Commands: []Action{ActionSetNetworks}, Protocols: ProtocolVault,
		Rotation: RotatesByTime, ClassPeriods: true,
		Described: true, CreatedBy: createdByTang, NoSuccessor: noTangSuccessor,
		Remedies: []Remedy{
			{"reencrypt", "cryptsetup reencrypt DEVICE --key-slot SLOT   # if the attacker may have a copy of the disk's header; " +
				"name the slot of a passphrase, because all others are removed"},
			{"rebind", "clevis luks regen -d DEVICE -s SLOT   # with a passphrase; after reencrypt, bind the disk instead: conclave help tang"},
		},
	},
	{
		Name: "tang-signer", Noun: "the key that signs a Tang advertisement", Marks: Marks{Tang: true, TangSigner: true},
		Uses: []Action{OpTangAdvertise}, Protocols: ProtocolVault,
		Rotation: RotatesByTime, ClassPeriods: true,
		Described: true, CreatedBy: createdByTang, NoSuccessor: noTangSuccessor,
		Remedies: []Remedy{
			{"publish", "conclave tang show MACHINE   # use the new thp for every new binding"},
			{"rebind", "bind again each disk that was bound since the compromise: conclave help tang"},
		},
	},
}

// KeyKinds yields the rows of the table of kinds.
func KeyKinds() iter.Seq[*KeyKind] {
	return func(yield func(*KeyKind) bool) {
		for i := range keyKinds {
			if !yield(&keyKinds[i]) {
				return
			}
		}
	}
}

// KindNames lists the names of all kinds.
func KindNames() (names []string) {
	for kind := range KeyKinds() {
		names = append(names, kind.Name)
	}
	return names
}

// KindNamed returns the kind with the given name. For an unknown name, which may come from a later release, it returns a kind that allows
// nothing.
func KindNamed(name string) *KeyKind {
	for kind := range KeyKinds() {
		if kind.Name == name {
			return kind
		}
	}
	return &KeyKind{Name: name, Noun: unknownKind}
}

// CheckKindNames returns an error if any of the names is not a known kind of key, or if there are more names than kinds.
func CheckKindNames(names ...string) error {
	if len(names) > len(keyKinds) {
		return invalid("%d kinds of key are named, and there are only %d", len(names), len(keyKinds))
	}
	for _, name := range names {
		if !KindNamed(name).Known() {
			return invalid("%q is not a kind of key; the kinds are %s", clip(name), strings.Join(KindNames(), ", "))
		}
	}
	return nil
}

// Known reports whether this release knows the kind. It is false for the placeholder that Key.Kind and KindNamed return otherwise.
func (kind *KeyKind) Known() bool { return kind.Noun != unknownKind }

// Allows reports whether the action is one of the kind's uses or commands.
func (kind *KeyKind) Allows(a Action) bool {
	return slices.Contains(kind.Uses, a) || slices.Contains(kind.Commands, a)
}

// IsVisibleTo reports whether clients of the protocol can see keys of this kind.
func (kind *KeyKind) IsVisibleTo(p Protocol) bool { return kind.Protocols&p != 0 }

// HasFetchableSecret reports whether clients can fetch the secret of a key of this kind, as they can for a KMIP object.
func (kind *KeyKind) HasFetchableSecret() bool { return kind.Allows(OpFetch) }
