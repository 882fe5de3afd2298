package ceremony

import (
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"slices"

	"filippo.io/age"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
)

const (
	// maxPins and maxShares bound an identity file: a person is custodian of few clusters, and each has few generations and
	// aborted ceremonies. The file stays below maxIdentityBytes.
	maxPins   = 64
	maxShares = 64
)

// Identity is a custodian's private half: an age X25519 key that opens shares, an Ed25519 key that signs, the roster hashes that
// it trusts, and its shares, each still encrypted to its own recipient. It is not safe for concurrent use.
type Identity struct {
	hsm.Redacted
	name fsm.CustodianName
	keys *identityKeys // a pointer, so that fmt does not reach them where Format is not asked

	pins     []Pin
	shares   []StoredShare
	declared fsm.Declaration
	contacts []Contact
}

type identityKeys struct {
	age  *age.X25519Identity
	sign ed25519.PrivateKey
}

// Pin is what a custodian knows of a cluster's roster chain: the hash of the genesis roster, from which the chain is followed, and the newest one so far. An older one is what a
// machine shows that has left the cluster.
type Pin struct {
	ClusterID string
	Roster    [32]byte
	Version   uint32 // of the newest, from 1; 0 in a file of release f15aee9, which pinned only the first
	Newest    [32]byte
	Dealing   fsm.CeremonyID // of the newest
	Nodes     []fsm.NodeID   // of the newest; none while that is the first
	// Agreed is the roster with which this custodian let the cluster begin a new epoch, on the node AgreedOn. A chain that has it is good, although it may lack the newest one seen before.
	Agreed   [32]byte
	AgreedOn fsm.NodeID
}

// lacks reports whether a chain ends before the newest roster, or is another one there.
func (p Pin) lacks(chain []fsm.Roster) bool {
	return p.Version > 0 && (len(chain) < int(p.Version) || fsm.RosterHash(chain[p.Version-1]) != p.Newest)
}

func (p Pin) agreed(chain []fsm.Roster) bool {
	return slices.ContainsFunc(chain, func(r fsm.Roster) bool { return fsm.RosterHash(r) == p.Agreed })
}

// StoredShare is a share at rest in an identity, as SealShareToCustodian made it.
type StoredShare struct {
	ClusterID  string
	Generation uint32
	Ceremony   fsm.CeremonyID // that dealt it
	Version    uint32         // of that ceremony's roster; 0 for a genesis
	Roster     [32]byte       // hash of the roster it was dealt under
	Sealed     []byte
}

func (s StoredShare) info(who fsm.CustodianName) Info {
	return Info{ClusterID: s.ClusterID, Ceremony: s.Ceremony, Custodian: who}
}

// OpensFor reports whether the share may be that for a roster. A later roster names its ceremony; of a genesis it is the share that was stored last.
func (s StoredShare) OpensFor(r fsm.Roster) bool {
	return s.ClusterID == r.ClusterID && (s.Ceremony == r.Dealing || r.Dealing == "" && s.Version == 0)
}

// NewIdentity makes an identity with fresh keys of the system's generator.
func NewIdentity(name string) (*Identity, error) {
	if err := CheckName(fsm.CustodianName(name)); err != nil {
		return nil, err
	}
	//lint:ignore SA1019 shares of a classical master key are encrypted to this key; the others use HybridRecipient
	opener, err := age.GenerateX25519Identity()
	if err != nil {
		return nil, fmt.Errorf("generating the age key of custodian %s: %w", name, err)
	}
	_, signer, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("generating the signing key of custodian %s: %w", name, err)
	}
	return &Identity{name: fsm.CustodianName(name), keys: &identityKeys{age: opener, sign: signer}}, nil
}

// Name of the custodian.
func (i *Identity) Name() fsm.CustodianName { return i.name }

// Public returns the half that rosters list.
func (i *Identity) Public() fsm.Custodian {
	public := i.keys.sign.Public().(ed25519.PublicKey)
	return fsm.Custodian{Name: i.name, Recipient: i.keys.age.Recipient().String(), SigningKey: slices.Clone(public), Declared: i.declared}
}

// Declare sets what the custodian's card says of him. ErrIdentity.
func (i *Identity) Declare(d fsm.Declaration) error {
	if err := d.Valid(); err != nil {
		return fmt.Errorf("%w: %w", ErrIdentity, err)
	}
	i.declared = d
	return nil
}

// Sign signs one of the framed messages of fsm or of this package (Ed25519).
func (i *Identity) Sign(message []byte) []byte { return ed25519.Sign(i.keys.sign, message) }

// OpenShare decrypts a share that was sealed to this identity under info. ErrOpen. The caller wipes it.
func (i *Identity) OpenShare(sealed []byte, info Info) (Share, error) {
	if !SealedPostQuantum(sealed) {
		return openShare(i.keys.age, sealed, info)
	}
	key, err := i.hybridIdentity()
	if err != nil {
		return Share{}, err
	}
	return openShare(key, sealed, info)
}

// PinRoster makes hash the root of the cluster's roster chain, for ever: another hash for the same cluster is refused, since it
// is what an impostor of the cluster would show. ErrPin.
func (i *Identity) PinRoster(clusterID string, hash [32]byte) error {
	if at := i.pinAt(clusterID); at >= 0 {
		if i.pins[at].Roster != hash {
			return fmt.Errorf("%w: cluster %s is pinned to %x, not %x", ErrPin, clusterID, i.pins[at].Roster, hash)
		}
		return nil
	}
	if clusterID == "" || len(i.pins) >= maxPins {
		return fmt.Errorf("%w: no cluster id, or more than %d clusters", ErrIdentity, maxPins)
	}
	i.pins = append(i.pins, Pin{ClusterID: clusterID, Roster: hash, Version: 1, Newest: hash})
	return nil
}

func (i *Identity) pinAt(clusterID string) int {
	return slices.IndexFunc(i.pins, func(p Pin) bool { return p.ClusterID == clusterID })
}

// Pinned returns the pinned hash of the cluster's genesis roster.
func (i *Identity) Pinned(clusterID string) ([32]byte, bool) {
	if at := i.pinAt(clusterID); at >= 0 {
		return i.pins[at].Roster, true
	}
	return [32]byte{}, false
}

// FollowRosters pins the first roster of a chain, and remembers the last: from then on CheckPin refuses a chain that ends before it. It reports whether the identity changed. ErrPin.
func (i *Identity) FollowRosters(chain []fsm.Roster) (changed bool, err error) {
	if len(chain) == 0 {
		return false, fmt.Errorf("%w: an empty chain", ErrPin)
	}
	id := chain[0].ClusterID
	if err := i.CheckPin(id, chain); err != nil {
		return false, err
	}
	_, known := i.Pinned(id)
	if err := i.PinRoster(id, fsm.RosterHash(chain[0])); err != nil {
		return false, err
	}
	pin := &i.pins[i.pinAt(id)]
	version, newest := uint32(len(chain)), fsm.RosterHash(chain[len(chain)-1])
	if pin.Version == version && pin.Newest == newest {
		return !known, nil
	}
	if pin.agreed(chain) {
		pin.Agreed, pin.AgreedOn = [32]byte{}, "" // from here on newer ones count again
	}
	pin.Version, pin.Newest, pin.Dealing, pin.Nodes = version, newest, chain[version-1].Dealing, nil
	for _, n := range chain[version-1].Nodes {
		pin.Nodes = append(pin.Nodes, n.ID)
	}
	return true, nil
}

// Agree notes a roster with which a cluster begins a new epoch on a node, whatever newer ones there were in the former. Genesis is the hash of its first. ErrPin.
func (i *Identity) Agree(clusterID string, genesis, roster [32]byte, node fsm.NodeID) error {
	if err := i.PinRoster(clusterID, genesis); err != nil {
		return err
	}
	pin := &i.pins[i.pinAt(clusterID)]
	pin.Agreed, pin.AgreedOn = roster, node
	return nil
}

// Disagree forgets that: the cluster did not go on there, as people know.
func (i *Identity) Disagree(clusterID string) {
	if at := i.pinAt(clusterID); at >= 0 {
		i.pins[at].Agreed, i.pins[at].AgreedOn = [32]byte{}, ""
	}
}

// Later returns what this custodian knows of a cluster that a chain lacks: a newer roster. Nil: nothing.
func (i *Identity) Later(clusterID string, chain []fsm.Roster) *Pin {
	if at := i.pinAt(clusterID); at >= 0 && i.pins[at].lacks(chain) {
		return &i.pins[at]
	}
	return nil
}

// AgreedElsewhere warns of a cluster that could begin twice: it returns the node on which this custodian has already let it begin a new epoch, with another roster than this one. Empty if
// there is none, or if he has seen that epoch since.
func (i *Identity) AgreedElsewhere(clusterID string, roster [32]byte) fsm.NodeID {
	if at := i.pinAt(clusterID); at >= 0 && i.pins[at].Agreed != roster {
		return i.pins[at].AgreedOn
	}
	return ""
}

// Superseded returns the node on which this custodian has let a cluster begin a new epoch, if a chain is that of the former one. Empty: it is not, or there is none.
func (i *Identity) Superseded(chain []fsm.Roster) fsm.NodeID {
	if at := i.pinAt(chain[0].ClusterID); at >= 0 && i.pins[at].AgreedOn != "" && !i.pins[at].agreed(chain) {
		return i.pins[at].AgreedOn
	}
	return ""
}

// CheckPin tells whether a roster chain starts where this custodian knows it to start: at the pinned roster, or, when the genesis
// ended while this program was away, at the roster of a stored share; and whether it reaches the newest roster that this custodian has seen.
// The links of the chain are fsm.VerifyRosterChain's. ErrPin.
func (i *Identity) CheckPin(clusterID string, chain []fsm.Roster) error {
	if err := i.CheckRoot(clusterID, chain); err != nil {
		return err
	}
	if at := i.pinAt(clusterID); at >= 0 {
		pin := i.pins[at]
		if !pin.agreed(chain) && pin.lacks(chain) {
			return fmt.Errorf("%w: the node shows %d versions, and %s has seen version %d of cluster %s with hash %x: "+
				"it may be a machine that left the cluster, so call another node. "+
				"If you know from people that the cluster was restored without an answer of yours, "+
				"answer its request now (conclave custodian answer); if that has expired, "+
				"take a copy of your identity file from before version %[4]d",
				ErrPin, len(chain), i.name, pin.Version, clusterID, pin.Newest)
		}
	}
	return nil
}

// CheckRoot is the first half of CheckPin: where the chain starts. A backup's chain ends where it was when the backup was made. ErrPin.
func (i *Identity) CheckRoot(clusterID string, chain []fsm.Roster) error {
	if len(chain) == 0 || chain[0].ClusterID != clusterID {
		return fmt.Errorf("%w: the chain does not start with a roster of cluster %s", ErrPin, clusterID)
	}
	hash := fsm.RosterHash(chain[0])
	if pinned, known := i.Pinned(clusterID); known {
		if pinned != hash {
			return fmt.Errorf("%w: cluster %s shows genesis roster %x, pinned is %x", ErrPin, clusterID, hash, pinned)
		}
		return nil
	}
	if !slices.ContainsFunc(i.shares, func(s StoredShare) bool { return s.ClusterID == clusterID && s.Roster == hash }) {
		return fmt.Errorf("%w: this identity file of %s has no share of cluster %s. It may be a copy from before the ceremony: take the file with which %[2]s took part in it, or a later copy (roster %[4]x)", ErrPin, i.name, clusterID, hash)
	}
	return nil
}

// StoreShare keeps a share, after opening it once to see that it is this custodian's. Shares of an aborted genesis stay until the
// cluster is pinned; then another share of a genesis is refused. Later ones are added, since old backups need old shares. Storing the same one again is not an
// error. ErrOpen, ErrShareHeld.
func (i *Identity) StoreShare(s StoredShare) error {
	share, err := i.OpenShare(s.Sealed, s.info(i.name))
	if err != nil {
		return fmt.Errorf("storing the share of custodian %s: %w", i.name, err)
	}
	share.Wipe()
	kept := slices.DeleteFunc(slices.Clone(i.shares), func(old StoredShare) bool {
		return old.ClusterID == s.ClusterID && old.Ceremony == s.Ceremony
	})
	_, pinned := i.Pinned(s.ClusterID)
	if held, ok := i.latest(fsm.Roster{ClusterID: s.ClusterID}); ok && s.Version == 0 && pinned && held.Ceremony != s.Ceremony {
		return fmt.Errorf("%w: cluster %s, generation %d", ErrShareHeld, s.ClusterID, s.Generation)
	}
	if s.Generation == 0 || len(kept) >= maxShares {
		return fmt.Errorf("%w: generation 0, or more than %d shares; drop old ones with: conclave ceremony forget", ErrIdentity, maxShares)
	}
	s.Sealed = slices.Clone(s.Sealed)
	i.shares = append(kept, s)
	return nil
}

// Share opens the share that belongs to a roster. ErrNoShare, ErrOpen. The caller wipes it.
func (i *Identity) Share(r fsm.Roster) (Share, error) {
	s, ok := i.latest(r)
	if !ok {
		return Share{}, fmt.Errorf("%w: custodian %s, cluster %s, generation %d", ErrNoShare, i.name, r.ClusterID, max(r.Generation, 1))
	}
	return i.OpenShare(s.Sealed, s.info(i.name))
}

// PostQuantum reports whether the share for a roster is of a post-quantum master key. Such a share leaves only under hybrid encryption.
func (i *Identity) PostQuantum(r fsm.Roster) bool {
	s, _ := i.latest(r)
	return SealedPostQuantum(s.Sealed)
}

// Outdated are the cluster's shares that were stored before the one for a roster. Later ones are not: their ceremony may be open, or have ended after the backup
// from which the cluster was restored.
func (i *Identity) Outdated(r fsm.Roster) []StoredShare {
	kept, held := i.latest(r)
	if !held {
		return nil
	}
	before := i.Shares()[:slices.IndexFunc(i.shares, func(s StoredShare) bool { return s.ClusterID == kept.ClusterID && s.Ceremony == kept.Ceremony })]
	return slices.DeleteFunc(before, func(s StoredShare) bool { return s.ClusterID != r.ClusterID })
}

// Forget drops them.
func (i *Identity) Forget(r fsm.Roster) {
	for _, old := range i.Outdated(r) {
		i.Drop(old.ClusterID, old.Ceremony)
	}
}

// Drop removes the share of one ceremony.
func (i *Identity) Drop(clusterID string, c fsm.CeremonyID) {
	i.shares = slices.DeleteFunc(i.shares, func(s StoredShare) bool { return s.ClusterID == clusterID && s.Ceremony == c })
}

// Contribution is this custodian's entropy for a ceremony. It follows from the secret signing key, so a program that was interrupted finds it again, and no disk has it.
func (i *Identity) Contribution(c fsm.CeremonyID, nonce []byte) (entropy [EntropySize]byte) {
	seed := i.keys.sign.Seed()
	defer clear(seed)
	mac := hmac.New(sha256.New, seed)
	mac.Write(newFrame("conclave/v1/ceremony/contribution").text(string(c)).bytes(nonce))
	mac.Sum(entropy[:0])
	return entropy
}

func (i *Identity) latest(r fsm.Roster) (StoredShare, bool) {
	for _, s := range slices.Backward(i.shares) {
		if s.OpensFor(r) {
			return s, true
		}
	}
	return StoredShare{}, false
}

// Pins lists the clusters that the identity belongs to.
func (i *Identity) Pins() []Pin { return slices.Clone(i.pins) }

// Shares lists the stored shares, still encrypted.
func (i *Identity) Shares() []StoredShare { return slices.Clone(i.shares) }

// Wipe overwrites the signing key and drops the rest; best effort: age keeps its key out of reach. The identity is unusable then.
func (i *Identity) Wipe() {
	clear(i.keys.sign)
	i.keys.age = nil
}
