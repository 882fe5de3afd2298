package fsm

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
)

// State is the whole state at one index. A published one is immutable: any goroutine may read it without a lock, for as long
// as it likes, while the Machine goes on. What its methods return is safe to keep; slices in it must not be modified.
//
// Maps are copy-on-write B-trees that share their nodes between states; slices and what pointers lead to are never modified
// in place, only replaced. States share four caches: the places of names (keyIndex), hashes (keyParts, lazySum),
// unpacked keys (storedKey), and whether any key is held (holdAnswer).
type State struct {
	applied     uint64
	now         Time
	cluster     Cluster
	lastBarrier uint64 // index of the last entry that opened one
	restriction uint64 // index of the last one that took a right away
	// leftAvailable is the index of the last entry by which keys ceased to be of LeaseAvailable, destroyed ones too; see Barriers.Lease.
	leftAvailable uint64
	drained       int    // derived: how many of nodes are not of the serving set
	wrapped       [2]int // derived: how many versions are wrapped under the even and the odd generation; there are never more than two

	silence          Silence // see LastSilence
	heldDestructions int     // derived: see Schedule.CountHeld

	latestReports LatestReports // derived: of keys and tombstones

	tree Frontier

	nodes        sorted[NodeID, *Node]
	tokens       sorted[string, *JoinToken]
	certificates sorted[string, *Certificate]
	identities   sorted[Actor, *Identity]
	foreign      sorted[string, *ForeignAuthority]
	keys         sorted[KeyName, *storedKey] // those that live
	tombstones   tombstones
	byName       *keyIndex              // derived: of keys
	names        sorted[KeyID, KeyName] // derived: of keys and tombstones
	barriers     sorted[uint64, *PendingBarrier]
	requests     requests
	classes      sorted[string, *Class]
	perClass     sorted[string, int]     // derived: how many of keys are of which class
	tainted      sorted[string, reports] // derived: by the hash of each material that is compromised
	schedule     sortedDues              // derived: dates of keys and tokens
	marks        sortedDues              // derived: see Shortlist
	uses         useTable
	worn         sorted[KeyID, Version] // derived: of uses, what nears its bound
	objects      sorted[string, *Key]   // derived: the index of KMIP objects
	ledger       useLedger

	grants         sorted[string, *Grant]
	grantChanges   sorted[uint64, *GrantChange]
	groups         sorted[string, *Group]
	access         *accessIndex // derived: of grants and groups
	changeRequests sorted[string, *ChangeRequest]
	factors        sorted[Actor, *Factor]
	people         sorted[string, *person]
	passkeys       sorted[string, *Passkey]

	credentialUses sorted[string, *CredentialUse]

	graces sorted[string, *Grace]
	held   sorted[uint64, *heldBarrier]
	former sorted[string, *formerSubject]

	lostTaints sorted[string, *Taint] // by hash: of compromised versions that a restore has lost

	issuers      sorted[KeyName, *Issuer]
	issued       sorted[string, *Issued]
	issuedEnds   sorted[string, *Issued] // derived: by the time at which they are forgotten
	issuedCounts sorted[string, int]     // derived: for each identity, and for each public key that was stolen

	wallets     sorted[KeyName, *Wallet]
	spends      sorted[string, *spend]
	withdrawals sorted[string, *withdrawal]
	allowances  sorted[string, *Allowance]
	windows     windowIndex // derived: of those three

	addressLists sorted[string, *AddressList]
	listed       sorted[string, *listed]

	mounts sorted[string, *Mount]

	uniqueFolders sorted[string, *uniqueFolder]

	misuses sorted[string, *Misuse]
	decoys  sorted[KeyName, *decoy]

	servingSince *atomic.Int64 // a Time, and not replicated: see Machine.NoteServingSince

	rosters    []Roster   // ascending
	master     *Master    // nil before genesis
	ceremonies []Ceremony // in the order they began, at most MaxCeremonies

	// These fields find damage in memory: see damage.go.
	damage       *atomic.Pointer[error] // shared with the other states of the machine
	masterSum    masterSum
	unsummed     []*storedKey // empty in a published state
	scratchFrame frame        // unused in a published state

	form       canonical                   // of the last event, kept for its room; only the machine's working copy has one
	parts      *keyParts                   // shared with the other states of the machine
	holding    *atomic.Pointer[holdAnswer] // see HeldSince
	sampled    bool                        // see Rehearse
	rehearsed  atomic.Pointer[State]       // see rehearseCreation
	digestOnce sync.Once
	copying    sync.Mutex // see copyPublished
	digest     [32]byte
}

// kinds lists them in the order of a snapshot: what an object refers to stands before it.
var kinds []kind

func init() { // not in the declaration: reading an object leads back to the list
	kinds = []kind{
		table(1, func(s *State) *sorted[NodeID, *Node] { return &s.nodes }, func(n *Node) NodeID { return n.ID }, (*restoration).restoreNode),
		table(2, func(s *State) *sorted[string, *JoinToken] { return &s.tokens }, func(t *JoinToken) string { return t.ID }, (*restoration).restoreToken),
		table(3, func(s *State) *sorted[string, *Certificate] { return &s.certificates }, func(c *Certificate) string { return c.Serial }, nil),
		list(4, func(s *State) *[]Roster { return &s.rosters }, nil),
		list(5, func(s *State) *[]Ceremony { return &s.ceremonies }, (*restoration).restoreCeremony),
		table(6, func(s *State) *sorted[string, *Class] { return &s.classes }, func(c *Class) string { return c.Name }, (*restoration).restoreClass),
		keyTable,
		tombstoneTable,
		newUseRecordsKind(useKind),
		table(9, func(s *State) *sorted[uint64, *PendingBarrier] { return &s.barriers }, func(b *PendingBarrier) uint64 { return b.Index }, nil),
		newOrdinaryRequestsKind(ordinaryRequestKind),
		table(11, func(s *State) *sorted[requestKey, *request] { return &s.requests.urgent }, func(r *request) requestKey { return r.Key }, (*restoration).restoreRequest),
		table(13, func(s *State) *sorted[Actor, *Identity] { return &s.identities }, func(i *Identity) Actor { return i.ID }, nil),
		table(14, func(s *State) *sorted[string, *ForeignAuthority] { return &s.foreign }, func(a *ForeignAuthority) string { return a.Name }, nil),
		table(15, func(s *State) *sorted[string, *Grant] { return &s.grants }, func(g *Grant) string { return g.ID() }, nil),
		table(16, func(s *State) *sorted[uint64, *GrantChange] { return &s.grantChanges }, func(c *GrantChange) uint64 { return c.Number }, nil),
		table(17, func(s *State) *sorted[string, *Group] { return &s.groups }, func(g *Group) string { return g.Name }, nil),
		table(18, func(s *State) *sorted[string, *ChangeRequest] { return &s.changeRequests }, func(r *ChangeRequest) string { return r.ID() }, nil),
		table(19, func(s *State) *sorted[Actor, *Factor] { return &s.factors }, func(f *Factor) Actor { return f.Holder }, nil),
		table(20, func(s *State) *sorted[string, *person] { return &s.people }, func(p *person) string { return p.Subject }, nil),
		table(70, func(s *State) *sorted[string, *Passkey] { return &s.passkeys }, (*Passkey).ID, nil),
		table(21, func(s *State) *sorted[string, *Grace] { return &s.graces }, func(g *Grace) string { return graceID(g.Node, g.Boot) }, nil),
		table(22, func(s *State) *sorted[uint64, *heldBarrier] { return &s.held }, func(b *heldBarrier) uint64 { return b.Index }, nil),
		table(23, func(s *State) *sorted[string, *formerSubject] { return &s.former }, func(f *formerSubject) string { return f.Subject }, nil),
		table(30, func(s *State) *sorted[KeyName, *Issuer] { return &s.issuers }, func(i *Issuer) KeyName { return i.Key }, nil),
		notKeptByReadBack[Issued](
			table(31, func(s *State) *sorted[string, *Issued] { return &s.issued }, (*Issued).ID, (*restoration).restoreIssued)),
		table(54, func(s *State) *sorted[KeyName, *Wallet] { return &s.wallets }, (*Wallet).id, (*restoration).restoreWallet),
		table(55, func(s *State) *sorted[string, *spend] { return &s.spends }, (*spend).id, (*restoration).restoreSpend),
		table(56, func(s *State) *sorted[string, *withdrawal] { return &s.withdrawals }, (*withdrawal).id, (*restoration).restoreWithdrawal),
		table(57, func(s *State) *sorted[string, *Allowance] { return &s.allowances }, (*Allowance).id, (*restoration).restoreAllowance),
		table(58, func(s *State) *sorted[string, *AddressList] { return &s.addressLists }, func(l *AddressList) string { return l.Name }, nil),
		table(59, func(s *State) *sorted[string, *listed] { return &s.listed }, func(l *listed) string { return l.ID }, nil),
		table(32, func(s *State) *sorted[string, *Taint] { return &s.lostTaints }, func(t *Taint) string { return string(t.Hash) }, nil),
		table(45, func(s *State) *sorted[string, *Mount] { return &s.mounts }, func(m *Mount) string { return m.Folder }, nil),
		table(72, func(s *State) *sorted[string, *uniqueFolder] { return &s.uniqueFolders },
			func(f *uniqueFolder) string { return f.Folder }, nil),
		table(80, func(s *State) *sorted[string, *CredentialUse] { return &s.credentialUses },
			func(u *CredentialUse) string { return u.ID }, nil),
		table(64, func(s *State) *sorted[string, *Misuse] { return &s.misuses }, (*Misuse).TableKey, nil),
		table(65, func(s *State) *sorted[KeyName, *decoy] { return &s.decoys }, func(d *decoy) KeyName { return d.Key }, nil),
	}
	numbers := map[byte]bool{}
	for _, k := range kinds {
		if numbers[k.number] {
			panic(fmt.Sprintf("fsm: two kinds of objects have the number %d", k.number))
		}
		numbers[k.number] = true
	}
}

func newState() *State {
	s := &State{
		byName: newKeyIndex(), names: newSorted[KeyID, KeyName](), parts: new(keyParts), access: new(accessIndex),
		perClass: newSorted[string, int](), tainted: newSorted[string, reports](), schedule: newSchedule(), worn: newSorted[KeyID, Version](),
		issuedEnds: newSorted[string, *Issued](), issuedCounts: newSorted[string, int](), windows: newWindows(),
		requests: requests{perActor: newSorted[Actor, int](), urgentOrder: newSorted[uint64, requestKey]()},
	}
	s.marks, s.holding = newSchedule(), new(atomic.Pointer[holdAnswer])
	s.objects = newSorted[string, *Key]()
	s.damage, s.servingSince = new(atomic.Pointer[error]), new(atomic.Int64)
	for _, k := range kinds {
		k.init(s)
	}
	return s
}

// copy costs the same however much the state holds.
func (s *State) copy() *State {
	s.checksumNewRecords()
	c := &State{
		applied: s.applied, now: s.now, cluster: s.cluster, lastBarrier: s.lastBarrier, restriction: s.restriction, leftAvailable: s.leftAvailable, drained: s.drained, wrapped: s.wrapped, tree: s.tree,
		heldDestructions: s.heldDestructions, silence: s.silence, latestReports: s.latestReports,
		byName: s.byName.copy(), names: s.names.copy(), perClass: s.perClass.copy(), tainted: s.tainted.copy(), schedule: s.schedule.copy(),
		worn: s.worn.copy(), requests: s.requests.copyDerived(), ledger: s.ledger, master: s.master, parts: s.parts, access: s.access,
		issuedEnds: s.issuedEnds.copy(), issuedCounts: s.issuedCounts.copy(), windows: s.windows.copy(),
	}
	c.marks, c.holding = s.marks.copy(), s.holding
	c.objects, c.sampled = s.objects.copy(), s.sampled
	c.damage, c.masterSum, c.servingSince = s.damage, s.masterSum, s.servingSince
	for _, k := range kinds {
		k.copy(s, c)
	}
	return c
}

// copyPublished copies a state that other goroutines may copy too. A copy writes a mark to the trees of its original.
func (s *State) copyPublished() *State {
	s.copying.Lock()
	defer s.copying.Unlock()
	return s.copy()
}

// Applied is the index of the last entry that the state reflects.
func (s *State) Applied() uint64 { return s.applied }

// Time is the log's time: the greatest stamp so far. It never goes back.
func (s *State) Time() Time { return s.now }

// Initialised reports whether InitCluster was applied.
func (s *State) Initialised() bool { return s.cluster.ID != "" }

// Cluster is what InitCluster fixed and what became of it; zero before.
func (s *State) Cluster() Cluster { return s.cluster }

// ClusterID is Cluster().ID.
func (s *State) ClusterID() string { return s.cluster.ID }

// Tree is the head of the lifecycle log.
func (s *State) Tree() Tree { return Tree{Size: s.tree.Size(), Root: s.tree.Root()} }

// Frontier is what is needed to continue the lifecycle log's tree. It must not be modified.
func (s *State) Frontier() *Frontier { return &s.tree }

// Node finds a member.
func (s *State) Node(id NodeID) (Node, bool) { return deref(s.nodes.Get(id)) }

// Nodes lists the members by id.
func (s *State) Nodes() []Node {
	all := make([]Node, 0, s.nodes.Len())
	for _, n := range s.nodes.Values() {
		all = append(all, *n)
	}
	return all
}

// JoinToken finds a token by its id. Expired ones are forgotten when a new one is made.
func (s *State) JoinToken(id string) (JoinToken, bool) { return deref(s.tokens.Get(id)) }

// Certificate finds the client certificate that was issued with this serial number, for this key and until this date.
func (s *State) Certificate(c Credential) (Certificate, bool) {
	is, found := deref(s.certificates.Get(c.Serial))
	if !found || is.Credential != c {
		return Certificate{}, false
	}
	return is, true
}

// Certificates lists by serial number what comes after a serial ("": from the start), at most limit (0 or less: all).
func (s *State) Certificates(after string, limit int) []Certificate {
	var page []Certificate
	s.certificates.Ascend(after, func(serial string, c *Certificate) bool {
		if serial != after {
			page = append(page, *c)
		}
		return limit <= 0 || len(page) < limit
	})
	return page
}

// Roster is the one in force; false before genesis.
func (s *State) Roster() (Roster, bool) {
	if len(s.rosters) == 0 {
		return Roster{}, false
	}
	return s.rosters[len(s.rosters)-1], true
}

// Rosters is the chain from the genesis roster to the one in force.
func (s *State) Rosters() []Roster { return slices.Clone(s.rosters) }

// Master is the generation in force; false before genesis.
func (s *State) Master() (Master, bool) {
	if s.master == nil {
		return Master{}, false
	}
	return *s.master, true
}

// Ceremonies are the last MaxCeremonies.
type Ceremonies struct{ state *State }

// Ceremonies that are open, and the latest that have ended.
func (s *State) Ceremonies() Ceremonies { return Ceremonies{s} }

// Get finds one by its id.
func (cs Ceremonies) Get(id CeremonyID) (Ceremony, bool) {
	return lastCeremony(cs.state.ceremonies, func(c Ceremony) bool { return c.ID == id })
}

// All lists those of a purpose ("": of any), in the order they began.
func (cs Ceremonies) All(p Purpose) []Ceremony {
	return slices.DeleteFunc(slices.Clone(cs.state.ceremonies), func(c Ceremony) bool { return p != "" && c.Purpose != p })
}

// Latest is the one that began last, of a purpose or ("") of any.
func (cs Ceremonies) Latest(p Purpose) (Ceremony, bool) {
	return lastCeremony(cs.state.ceremonies, func(c Ceremony) bool { return p == "" || c.Purpose == p })
}

// Open is the one of a purpose ("": of any, the last begun) that is neither done nor aborted nor expired by log time.
func (cs Ceremonies) Open(p Purpose) (Ceremony, bool) {
	return lastCeremony(cs.state.ceremonies, func(c Ceremony) bool { return (p == "" || c.Purpose == p) && c.open() && !c.expired(cs.state.now) })
}

// Dealing are the open ones in which a node deals shares.
func (cs Ceremonies) Dealing(n NodeID) (all []Ceremony) {
	for _, c := range cs.state.ceremonies {
		if c.Dealer == n && c.open() && !c.expired(cs.state.now) {
			all = append(all, c)
		}
	}
	return all
}

func lastCeremony(all []Ceremony, match func(Ceremony) bool) (Ceremony, bool) {
	for _, c := range slices.Backward(all) {
		if match(c) {
			return c, true
		}
	}
	return Ceremony{}, false
}

// Key finds a key by name. Of a destroyed one it has what its tombstone knows (Key.Destroyed).
func (s *State) Key(name KeyName) (Key, bool) {
	k := s.KeyRecord(name)
	return deref(k, k != nil)
}

// KeyRecord is the record of a key, nil if there is none. It must not be modified. As long as it is the same pointer, in whatever
// state, nothing about the key has changed; that of a destroyed key is another one each time.
func (s *State) KeyRecord(name KeyName) *Key {
	if k := s.byName.get(name); k != nil {
		return k.record()
	}
	if k, living := s.keys.Get(name); living {
		return k.record()
	}
	s.checkMisnamedKey(name)
	return s.tombstones.key(name)
}

// CertificateRecord is for certificates what KeyRecord is for keys.
func (s *State) CertificateRecord(serial string) *Certificate {
	c, _ := s.certificates.Get(serial)
	return c
}

// KeyByID is Key by id.
func (s *State) KeyByID(id KeyID) (Key, bool) {
	name, ok := s.names.Get(id)
	if !ok {
		return Key{}, false
	}
	return s.Key(name)
}

// KeyRecordByID is KeyRecord by id.
func (s *State) KeyRecordByID(id KeyID) *Key {
	name, ok := s.names.Get(id)
	if !ok {
		return nil
	}
	return s.KeyRecord(name)
}

// Keys lists by name the keys that live, whose names begin with prefix and come after a name ("": from the start), at most limit (0 or
// less: all).
func (s *State) Keys(prefix string, after KeyName, limit int) []Key {
	var page []Key
	ascend(s.keys, prefix, after, limit, func(k *storedKey) { page = append(page, *k.unpack(new(Key))) })
	return page
}

func deref[T any](p *T, ok bool) (T, bool) {
	if !ok {
		var zero T
		return zero, false
	}
	return *p, true
}
