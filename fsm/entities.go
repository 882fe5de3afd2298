package fsm

import (
	"encoding/hex"
	"slices"
	"strings"
	"time"
)

// Distinct names for distinct strings, so that the compiler keeps them apart.
type (
	// NodeID is a node's name: raft server id, gossip name and certificate name are this string.
	NodeID string
	// KeyID is a key's UUID in its canonical text form. It is never reused.
	KeyID string
	// KeyName is the path users give a key. It is never reused either: a tombstone keeps it.
	KeyName string
	// CeremonyID is a ceremony's UUID.
	CeremonyID string
	// Custodian names in a roster.
	CustodianName string
	// RequestID is a client's UUIDv7 in canonical text form.
	RequestID string
	// Version of a key, from 1. 0 means "every version" where a command allows it.
	Version uint32
)

// Actor is the verified identity on whose behalf an entry was proposed, as its URI: spiffe://CLUSTER/ROLE/NAME, where ROLE is
// administrator, auditor, user, custodian or node.
type Actor string

// Cluster is what InitCluster fixed.
type Cluster struct {
	ID           string    `cbor:"1,keyasint,omitempty"`
	Dev          bool      `cbor:"2,keyasint,omitempty"` // marked for demonstration: "HSM only" classes accept the soft token, thresholds of 1 are allowed
	FeatureLevel uint32    `cbor:"3,keyasint,omitempty"`
	Authority    Authority `cbor:"4,keyasint,omitzero"`
	CreatedAt    Time      `cbor:"5,keyasint,omitempty"`
	// SealedAt is the index of the last seal order. A node unsealed at a lower index is sealed.
	SealedAt uint64 `cbor:"6,keyasint,omitempty"`
	// MasterGeneration in force; 0 before genesis.
	MasterGeneration uint32 `cbor:"7,keyasint,omitempty"`
	// GossipKnown is the index of the last order by which somebody leaves who knows the gossip key; 0: there is none.
	GossipKnown uint64 `cbor:"8,keyasint,omitempty"`
	// GossipSince is the index at which the members got their present one.
	GossipSince uint64 `cbor:"9,keyasint,omitempty"`
	// Former are the nodes that were removed last, the newest at the end. What they were used for is only in usage logs on their own disks, so lists of uses name them as missing.
	Former []FormerNode `cbor:"20,keyasint,omitempty"`
	Epoch  uint32       `cbor:"10,keyasint,omitempty"` // from 1, see BeginEpoch
	Hold   *Hold        `cbor:"11,keyasint,omitempty"` // nil: no key is held
	// Begun is how the present epoch began, as custodians have signed it: it is shown to nodes of the former one. Nil in the first.
	Begun *BeginEpoch `cbor:"22,keyasint,omitempty"`
	// Unaccounted: what was spent of budgets shortly before this time is not known.
	Unaccounted Time `cbor:"12,keyasint,omitempty"`
	// Kept is what an administrator last said that the time is.
	Kept KeptTime `cbor:"21,keyasint,omitzero"`

	Approvals []Approval `cbor:"23,keyasint,omitempty"` // that it demands beside those of classes
	Lockdowns []Lockdown `cbor:"24,keyasint,omitempty"`
	Moved     uint64     `cbor:"25,keyasint,omitempty"` // index at which a key last changed its class: what was approved of a class was for the keys before

	// ErasedAt is the index of the last entry that took a destroyed version's material out of the state. Every node erases what its disk has from before it.
	ErasedAt uint64 `cbor:"26,keyasint,omitempty"`
	// HeldForgotten is the last restriction that waited for a Grace and had no room in their table: all up to it count as waiting for whoever may lack them.
	HeldForgotten uint64 `cbor:"27,keyasint,omitempty"`

	Floor Floor `cbor:"60,keyasint,omitzero"` // of the lifecycle log

	Migration *Migration `cbor:"61,keyasint,omitempty" level:"2"` // nil, unless release f15aee9 initialised the cluster

	Lease LeaseLength `cbor:"62,keyasint,omitzero" level:"3"`

	// PasskeyAddress is the origin of the console in which passkeys are used, such as https://vault.example.com; empty: none is set.
	PasskeyAddress string `cbor:"70,keyasint,omitempty" level:"3"`

	// Retirements are the retirements of folders, and their cancellations, that have not reached every key yet. The oldest comes first.
	Retirements []Retirement `cbor:"71,keyasint,omitempty" level:"7"`
	// EndedRetirements are the latest that have ended, so that any node can report their results. Apply decides nothing by them.
	EndedRetirements []Retirement `cbor:"72,keyasint,omitempty" level:"7"`
}

// FormerNode is a node that was removed.
type FormerNode struct {
	ID     NodeID `cbor:"1,keyasint,omitempty"`
	LeftAt Time   `cbor:"2,keyasint,omitempty"`
	Key    []byte `cbor:"3,keyasint,omitempty"` // its identity, by which it is known if it comes back
	Addr   string `cbor:"4,keyasint,omitempty"` // of its cluster port, if it was given up when a new epoch began: it may still run there, and must be told
}

// maxFormer bounds Cluster.Former.
const maxFormer = 64

// Node is a member of the cluster; of its serving set too, unless it was ordered to drain.
type Node struct {
	ID           NodeID `cbor:"1,keyasint,omitempty"`
	Datacenter   string `cbor:"2,keyasint,omitempty"`
	ClusterAddr  string `cbor:"3,keyasint,omitempty"` // host:port of raft and node-to-node calls
	APIAddr      string `cbor:"4,keyasint,omitempty"` // host:port for clients
	IdentityKey  []byte `cbor:"5,keyasint,omitempty"` // DER SubjectPublicKeyInfo, P-256
	ExchangeKey  []byte `cbor:"6,keyasint,omitempty"` // uncompressed P-256 point, 65 bytes
	Certificate  []byte `cbor:"7,keyasint,omitempty"` // DER, which the authority has signed for clients; empty: none yet
	Device       Device `cbor:"8,keyasint,omitzero"`
	GossipKey    []byte `cbor:"9,keyasint,omitempty"` // HPKE-sealed to ExchangeKey
	JoinedAt     Time   `cbor:"10,keyasint,omitempty"`
	UnsealedBoot string `cbor:"11,keyasint,omitempty"` // boot id that last reported an unseal, the incumbent; status asks the node itself whether it still is unsealed
	UnsealedAt   uint64 `cbor:"12,keyasint,omitempty"` // index of that report; 0 never
	DrainedAt    uint64 `cbor:"13,keyasint,omitempty"` // index of the order to use no key any more; 0 while it is of the serving set
	RemovedAt    uint64 `cbor:"14,keyasint,omitempty"` // index of the order to remove it, which its barrier ends; 0 if there is none
	With         string `cbor:"16,keyasint,omitempty"` // serial of the certificate with which its join token was made; empty: it founded the cluster
	Witness      bool   `cbor:"15,keyasint,omitempty"` // it votes and keeps the log, and never gets a share or uses a key: it is drained from its admission on

	Generation uint32   `cbor:"30,keyasint,omitempty"` // of the master that it opened last
	OpenedAt   uint64   `cbor:"31,keyasint,omitempty"` // index of that report: UnsealedAt, or later if the same process got a new master
	LastDrain  uint64   `cbor:"32,keyasint,omitempty"` // index of the last order to drain, also when it was lifted
	Restart    *Restart `cbor:"33,keyasint,omitempty"` // nil: it never got a restart key back

	Anchor Anchor `cbor:"60,keyasint,omitzero"` // of its usage log

	Hybrid HybridKey `cbor:"70,keyasint,omitzero" level:"3"` // zero until the node has published it
}

// Device is what a node's HSM says of itself.
type Device struct {
	HSM          string       `cbor:"1,keyasint,omitempty"` // model, for people
	Library      string       `cbor:"2,keyasint,omitempty"` // module or library and its version, for people
	HardwareSafe bool         `cbor:"3,keyasint,omitempty"`
	Algorithms   []string     `cbor:"4,keyasint,omitempty"` // whose keys can live their whole life there (hsm.Capability.Usable), sorted
	Lacks        []Lack       `cbor:"5,keyasint,omitempty"` // what is missing of others, and why, sorted by algorithm
	Capabilities []Capability `cbor:"6,keyasint,omitempty"` // in detail, sorted by algorithm
	Software     string       `cbor:"7,keyasint,omitempty"` // release of the program that drives it
}

// Equal reports whether d and o say the same.
func (d Device) Equal(o Device) bool {
	return d.HSM == o.HSM && d.Software == o.Software && d.Library == o.Library && d.HardwareSafe == o.HardwareSafe &&
		slices.Equal(d.Algorithms, o.Algorithms) && slices.EqualFunc(d.Lacks, o.Lacks, Lack.equal) &&
		slices.EqualFunc(d.Capabilities, o.Capabilities, Capability.equal)
}

// JoinToken admits one named node once. Only its hash is known here.
type JoinToken struct {
	ID        string `cbor:"1,keyasint,omitempty"`
	Node      NodeID `cbor:"2,keyasint,omitempty"`
	Hash      []byte `cbor:"3,keyasint,omitempty"` // SHA-256 of the secret
	ExpiresAt Time   `cbor:"4,keyasint,omitempty"`
	UsedBy    []byte `cbor:"5,keyasint,omitempty"` // identity key of the node that used it, nil while unused
	UsedAt    uint64 `cbor:"6,keyasint,omitempty"` // index of the admission; a repeat gets it again
	By        Actor  `cbor:"7,keyasint,omitempty"` // who made it; it ends with that administrator, or with the certificate of With
	Witness   bool   `cbor:"8,keyasint,omitempty"` // it is for a witness, and for nobody else
	With      string `cbor:"9,keyasint,omitempty"` // serial of the certificate with which it was made
}

// Role of a client certificate.
type Role string

const (
	RoleAdministrator Role = "administrator"
	RoleUser          Role = "user"
	RoleAuditor       Role = "auditor"          // reads everything but secrets, and changes nothing
	RoleOfficer       Role = "security-officer" // of grants only, like RoleOperator: see Roles
	RoleOperator      Role = "operator"
	RoleNode          Role = "node"    // of an actor; no client has it
	RoleForeign       Role = "foreign" // of whom a ForeignAuthority vouches for; the name is AUTHORITY/IDENTITY
)

// Fingerprint is the SHA-256 of a public key (SubjectPublicKeyInfo, DER).
type Fingerprint [32]byte

// String is the fingerprint in lower-case hex.
func (f Fingerprint) String() string { return hex.EncodeToString(f[:]) }

// Spoken is the fingerprint as people compare it, on the telephone for instance: two lines of 8 groups of 4 digits, with between after the first.
func (f Fingerprint) Spoken(between string) string {
	var lines []string
	for half := range slices.Chunk(f[:], len(f)/2) {
		var groups []string
		for group := range slices.Chunk(half, 2) {
			groups = append(groups, hex.EncodeToString(group))
		}
		lines = append(lines, strings.Join(groups, "-"))
	}
	return strings.Join(lines, between)
}

// ParseFingerprint reads 64 hexadecimal digits, however people have grouped them: with dashes, colons or blanks, in one line or more.
func ParseFingerprint(text string) (f Fingerprint, ok bool) {
	digits := strings.Map(func(r rune) rune {
		if strings.ContainsRune("-: \t\r\n", r) {
			return -1
		}
		return r
	}, text)
	b, err := hex.DecodeString(digits)
	if err != nil || len(b) != len(f) {
		return f, false
	}
	return Fingerprint(b), true
}

// Credential is what a client shows at its handshake: a certificate's serial number, and the key that it proved to have. An authority's
// signature is no part of it: whoever gets hold of the authority's key can sign any serial and any name, and has no recorded key. Nor can he give
// an old certificate another end: what is shown must be what is recorded, all of it.
type Credential struct {
	Serial   string      `json:"serial" cbor:"1,keyasint,omitempty"` // lower-case hex
	Key      Fingerprint `json:"key" cbor:"2,keyasint,omitempty"`
	NotAfter Time        `json:"not_after" cbor:"3,keyasint,omitempty"` // the certificate's end; none for a custodian's key
}

// Certificate is a client certificate that the cluster issued. One that is not recorded here, with the same key, is nobody's.
type Certificate struct {
	Credential `cbor:"1,keyasint,omitzero"`
	Role       Role   `cbor:"2,keyasint,omitempty"`
	Name       string `cbor:"3,keyasint,omitempty"`
	NotBefore  Time   `cbor:"4,keyasint,omitempty"`
	IssuedAt   uint64 `cbor:"5,keyasint,omitempty"` // index
	RevokedAt  uint64 `cbor:"6,keyasint,omitempty"` // index, 0 while good
	Reason     string `cbor:"7,keyasint,omitempty"`
	By         Actor  `cbor:"8,keyasint,omitempty"`  // who issued it; of a renewal by its holder: who issued the one before
	With       string `cbor:"9,keyasint,omitempty"`  // serial of the certificate with which it was issued or renewed. A name may be used by somebody else, a certificate is one person's
	Origin     string `cbor:"10,keyasint,omitempty"` // of a renewal by its holder: serial of the certificate that somebody else issued, with which it began
	Token      *Token `cbor:"11,keyasint,omitempty"` // nil, unless this is an API token
	// Addresses are those of the machines that use it for KMIP objects: see RecordClientAddress.
	Addresses []string `cbor:"12,keyasint,omitempty" level:"3"`
}

// Identity is somebody who has had a certificate: a person or a program, by role and name. Rights and logs know him by this name, so it is his for ever.
type Identity struct {
	ID    Actor  `cbor:"1,keyasint,omitempty"`
	Since uint64 `cbor:"2,keyasint,omitempty"` // index of his first certificate
	// Issuer is set where ID is a foreign authority's name: whose word its people's names rest on, see ForeignAuthority.issuer.
	Issuer string   `cbor:"3,keyasint,omitempty"`
	Groups []string `cbor:"4,keyasint,omitempty"` // as his provider said at his last login: for questions about him, never for a right
	Called string   `cbor:"5,keyasint,omitempty"` // what his provider called him then: a denial of that name is his, too
	Denied []Denial `cbor:"6,keyasint,omitempty"` // of an authority or a provider that was removed, for its return

	// GroupsUnknown is Session.GroupsUnknown of the last login. Like Groups, it answers questions and decides no call.
	GroupsUnknown bool `cbor:"300,keyasint,omitempty" level:"5"`
}

// KeyState per version, NIST SP 800-57 Part 1 Rev. 5 §7.
type KeyState uint8

const (
	StateUnknown KeyState = iota
	StatePreActive
	StateActive
	StateSuspended
	StateDeactivated
	StateCompromised
	StateDestroyScheduled
	StateDestroying
	StateDestroyed
	StateDestroyedCompromised
)

// Destroyed reports whether there is nothing left of a version. It is named and not counted: another state would get a number above these.
func (s KeyState) Destroyed() bool { return s == StateDestroyed || s == StateDestroyedCompromised }

// Key is a catalog entry. Slices are shared between snapshots: never modified in place.
type Key struct {
	ID        KeyID   `cbor:"1,keyasint,omitempty"`
	Name      KeyName `cbor:"2,keyasint,omitempty"`
	Algorithm string  `cbor:"3,keyasint,omitempty"`
	Class     string  `cbor:"4,keyasint,omitempty"`
	Owner     Actor   `cbor:"5,keyasint,omitempty"` // who answers for it; at first who made it
	Labels    []Label `cbor:"6,keyasint,omitempty"` // sorted by name
	CreatedAt Time    `cbor:"7,keyasint,omitempty"`
	Primary   Version `cbor:"8,keyasint,omitempty"`
	// NeverExportable: no version is exported any more, and none that can be is made. It is never taken back.
	NeverExportable bool `cbor:"9,keyasint,omitempty"`
	// RotateEvery is how old a primary version gets before it is rotated, because the key's owner wants it; 0: as the class says, see Renews.
	RotateEvery time.Duration `cbor:"10,keyasint,omitempty"`
	Versions    []KeyVersion  `cbor:"11,keyasint,omitempty"` // ascending
	Revision    uint64        `cbor:"12,keyasint,omitempty"` // index of the last change
	Barrier     Barrier       `cbor:"13,keyasint,omitzero"`
	Metadata    *Metadata     `cbor:"14,keyasint,omitempty"` // nil: none
	ReleasedAt  uint64        `cbor:"15,keyasint,omitempty"` // index at which it was released by name, see Hold
	HeldAt      uint64        `cbor:"16,keyasint,omitempty"` // index since which it is held by name, see Machine.TakeAgain
	// PublicOnly: the private half is somebody else's, and no version has material. See ImportPublicKey.
	PublicOnly bool   `cbor:"17,keyasint,omitempty"`
	Issues     Issues `cbor:"18,keyasint,omitempty"` // empty: it is an ordinary key
	FirstOwner Actor  `cbor:"19,keyasint,omitempty"` // who made it; empty: it has had no other owner

	Object *Object `cbor:"85,keyasint,omitempty" level:"2"` // nil, unless the key is a KMIP object

	Derivation Derivation `cbor:"22,keyasint,omitempty" level:"2"`
	// NoRotation: the key was imported and has another holder, who would not know a version that was made here.
	NoRotation bool `cbor:"23,keyasint,omitempty" level:"2"`

	Wallet Family `cbor:"70,keyasint,omitempty" level:"2"` // empty: it is not a wallet
	Tang   *Tang  `cbor:"90,keyasint,omitempty" level:"2"` // nil: it is no Tang key

	Copies []Copy `cbor:"120,keyasint,omitempty" level:"3"` // where versions were exported to, the latest last

	Renewal *Renewal `cbor:"121,keyasint,omitempty" level:"5"` // nil, unless the key is a CA that renews itself

	Move *Move `cbor:"140,keyasint,omitempty" level:"7"` // nil, unless the key was moved from another vault
}

// Label is a name and value that users attach to a key.
type Label struct {
	Name  string `cbor:"1,keyasint,omitempty"`
	Value string `cbor:"2,keyasint,omitempty"`
}

// KeyVersion is one version of a key.
type KeyVersion struct {
	Version      Version  `cbor:"1,keyasint,omitempty"`
	State        KeyState `cbor:"2,keyasint,omitempty"`
	Reason       string   `cbor:"3,keyasint,omitempty"`
	CreatedAt    Time     `cbor:"4,keyasint,omitempty"`
	ActivatedAt  Time     `cbor:"5,keyasint,omitempty"`
	ChangedAt    Time     `cbor:"6,keyasint,omitempty"`
	ChangedIndex uint64   `cbor:"7,keyasint,omitempty"`
	// CompromisedAt is when the compromise was recorded, OccurredAt when it is believed to have happened.
	CompromisedAt Time `cbor:"8,keyasint,omitempty"`
	OccurredAt    Time `cbor:"9,keyasint,omitempty"`
	// DestroyAt is due date while destroy-scheduled, zero if the destruction waits to be ordered again (awaitOrder); Before the state to which a cancel returns.
	DestroyAt Time     `cbor:"10,keyasint,omitempty"`
	Before    KeyState `cbor:"11,keyasint,omitempty"`

	Generation uint32 `cbor:"12,keyasint,omitempty"`
	Exportable bool   `cbor:"13,keyasint,omitempty"`
	// MadeInSoftware: the material was made in a token without a hardware boundary.
	MadeInSoftware bool `cbor:"14,keyasint,omitempty"`
	// Imported: the material was made elsewhere, and may be known there.
	Imported    bool         `cbor:"15,keyasint,omitempty"`
	PublicKey   []byte       `cbor:"16,keyasint,omitempty"` // DER SubjectPublicKeyInfo
	Blob        []byte       `cbor:"17,keyasint,omitempty"` // RFC 5649; nil once it is being destroyed, and where the key is PublicOnly
	MAC         []byte       `cbor:"18,keyasint,omitempty"` // binding MAC; likewise
	Dates       *Dates       `cbor:"19,keyasint,omitempty"` // nil: none
	Destruction *Destruction `cbor:"20,keyasint,omitempty"` // nil until it is being destroyed
	Suspension  *Suspension  `cbor:"21,keyasint,omitempty"` // nil: none, or it is the latest change
	Tainted     []byte       `cbor:"22,keyasint,omitempty"` // of a compromised version: see materialHash. It outlives the material
	// MadeBy is the device or module that generated the material, in the words of its node. Empty: it was made elsewhere, or by a release that did not say.
	MadeBy string `cbor:"23,keyasint,omitempty"`
	// Aliases are other values of materialHash by which a secret may have twins: with the other Exportable if it was imported, and under former masters.
	// They outlive the material only beside Tainted.
	Aliases [][]byte `cbor:"24,keyasint,omitempty"`
	// SignaturesRefused: the version is compromised, and verifies no signature or MAC, not even with a reason. It is never taken back.
	SignaturesRefused bool `cbor:"25,keyasint,omitempty" level:"3"`
	// Held is set while the destruction has no date because the version is in use.
	Held *HeldDestruction `cbor:"26,keyasint,omitempty" level:"4"`
	// InUseOverridden: the destruction was ordered with ChangeKey.OverrideInUse, so nothing holds it.
	InUseOverridden bool `cbor:"27,keyasint,omitempty" level:"4"`
	// DeactivatedByCommand reports that a command deactivated the version, and not a date. Before level 4, only Reason suggests which.
	DeactivatedByCommand bool `cbor:"28,keyasint,omitempty" level:"4"`
	// SignOff is nil if the version was never signed off.
	SignOff *SignOffRecord `cbor:"29,keyasint,omitempty" level:"5"`
	// WrittenAt is when the version last protected data, or was the primary one, after the next version's activation.
	WrittenAt Time `cbor:"30,keyasint,omitempty" level:"5"`
	// DestroyIfFinished reports that the destruction is held as soon as the version is no longer finished.
	DestroyIfFinished bool `cbor:"31,keyasint,omitempty" level:"5"`
	// Spared reports that a destruction of the version was cancelled, so that only a later sign-off finishes it.
	// Kept replaces it from KeptLevel.
	Spared bool `cbor:"32,keyasint,omitempty" level:"5"`
	// PublishFor is how long relying parties must be able to fetch a pre-active version before it is activated.
	PublishFor time.Duration `cbor:"33,keyasint,omitempty" level:"5"`
	// IssuedUntil is when the last token or certificate of an issuer's withdrawn version expires.
	IssuedUntil Time `cbor:"34,keyasint,omitempty" level:"5"`
	// NotBefore is the time to which the schedule has postponed the version's next automatic step.
	NotBefore Time `cbor:"35,keyasint,omitempty" level:"5"`
	// Kept is the evidence that the version is needed. Schedule.Kept says whether it holds in the key's class.
	Kept *Keep `cbor:"36,keyasint,omitempty" level:"6"`
	// NamedAt is when a person last signed off this very version. That answers all earlier calls, even if they are reported later.
	NamedAt Time `cbor:"37,keyasint,omitempty" level:"6"`
	// DestroyUnlessKept reports that the destruction is held as soon as the version is kept.
	DestroyUnlessKept bool `cbor:"38,keyasint,omitempty" level:"6"`
	// AgreementStopped reports that an ECDH version was deactivated below feature level 6, and has not been reopened.
	AgreementStopped bool `cbor:"39,keyasint,omitempty" level:"6"`
	// DestroyUnlessAsked reports that a person has ordered the destruction, and that a later call or keep holds it. Objection is the cause
	// of the first such call or keep. See personalorder.go.
	DestroyUnlessAsked bool      `cbor:"40,keyasint,omitempty" level:"7"`
	Objection          FateCause `cbor:"41,keyasint,omitempty" level:"7"`
	// DeclaredUnneeded reports that the destruction was ordered with ChangeKey.Unneeded.
	DeclaredUnneeded bool `cbor:"42,keyasint,omitempty" level:"7"`
	// TrustedUntil is until when servers trust a deactivated version of an SSH CA, for the certificates that the state has no record of.
	TrustedUntil Time `cbor:"50,keyasint,omitempty" level:"7"`

	// Proof is set if the version was moved from another vault. Witness is a public value from that proof, by which a later run of the move
	// can tell whether the source still has the same version.
	Proof   Proof  `cbor:"100,keyasint,omitempty" level:"7"`
	Witness string `cbor:"101,keyasint,omitempty" level:"7"`
}

// Suspension is the order that suspended a version. It keeps a deactivated one from decrypting until its key is resumed. NIST SP 800-57 has no way from deactivated to suspended, so it stands beside the state.
type Suspension struct {
	Index  uint64 `cbor:"1,keyasint,omitempty"`
	Reason string `cbor:"2,keyasint,omitempty"`
}

// BarrierState tells whether a restriction is in force on every node.
type BarrierState uint8

const (
	BarrierNone BarrierState = iota
	BarrierPending
	BarrierDone
)

// Barrier is the restriction that a key underwent last.
type Barrier struct {
	State  BarrierState `cbor:"1,keyasint,omitempty"`
	Index  uint64       `cbor:"2,keyasint,omitempty"` // of the restricting entry
	Waited []NodeID     `cbor:"3,keyasint,omitempty"` // nodes that were waited for because they had not applied it when it was proposed, when done
}

// Event is a leaf of the lifecycle log.
type Event struct {
	Leaf      uint64 // place in the tree, from 0
	Index     uint64 // of the entry that caused it
	Time      Time
	Actor     Actor
	Action    Action // that its command is; else what follows from one
	Subject   string // for example "key/payments/eu"
	SubjectID string // for example the key's UUID
	Version   Version
	From, To  string // states
	Reason    string
	RequestID RequestID
	Detail    string
	// Command is, of the first event of a restriction, the command itself as the log has it (EncodeCommand): whoever restores an older state applies again what
	// was taken away since.
	Command []byte
}

// Tree is the RFC 6962 Merkle tree over all events.
type Tree struct {
	Size uint64
	Root [32]byte
}
