package fsm

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/internal/release"
)

// restoration is a state that is being read from a snapshot. Keys come in their tree's order and are appended to it. What follows
// from them has other orders, in which a million insertions would each look for their place in memory that no cache holds: it is
// collected, sorted once and appended too, before the first record that asks for it. A snapshot in any other order yields the same state, slower.
type restoration struct {
	state   *State
	ids     []nameOf
	dates   []dueEntry
	ofClass map[string]int

	// checksOnly leaves out of the state the kinds of which there may be millions. See readBack.
	checksOnly bool
}

// nameOf is an entry of the state's names, with the first bytes of the id: they decide nearly every comparison, without a look at
// the text.
type nameOf struct {
	head uint64
	id   KeyID
	name KeyName
}

func (n nameOf) compare(o nameOf) int {
	if n.head != o.head {
		return cmp.Compare(n.head, o.head)
	}
	return strings.Compare(string(n.id), string(o.id))
}

func newRestoration() *restoration {
	return &restoration{state: newState(), ofClass: map[string]int{}}
}

// restore adds one record of a snapshot. It checks what the rest of the package relies on, not every limit: the checksum says that a
// machine wrote it.
func (s *restoration) restore(number byte, record []byte, first bool) error {
	if first != (number == headerKind) {
		return invalid("the header must be the first record, and appear only once")
	}
	if first {
		return s.restoreHeader(record)
	}
	i := slices.IndexFunc(kinds, func(k kind) bool { return k.number == number })
	if i < 0 {
		return release.Newer(ErrInvalid, fmt.Sprintf("the snapshot has a record of kind %d, which this release does not know", number))
	}
	return kinds[i].read(s, record)
}

func (s *restoration) restoreHeader(record []byte) error {
	var h header
	switch unknown, err := decode(record, &h); {
	case err != nil:
		return invalid("it is malformed")
	case unknown:
		return release.Newer(ErrInvalid, "the snapshot has a field that this release does not know")
	}
	tree, err := NewFrontier(h.Leaves, h.Frontier)
	if err != nil {
		return err
	}
	if _, err := NewFrontier(h.Cluster.Floor.Leaf, h.Cluster.Floor.Frontier); err != nil || h.Cluster.Floor.Leaf > h.Leaves {
		return invalid("the retention point of its lifecycle log does not match the tree")
	}
	if h.Cluster.FeatureLevel > FeatureLevel {
		return release.Newer(ErrInvalid,
			fmt.Sprintf("the snapshot is at feature level %d, and this release understands up to %d", h.Cluster.FeatureLevel, FeatureLevel))
	}
	s.state.applied, s.state.now, s.state.restriction, s.state.lastBarrier, s.state.tree = h.Applied, h.Time, h.Restriction, h.LastBarrier, tree
	s.state.cluster, s.state.leftAvailable, s.state.master, s.state.ledger = h.Cluster, h.LeftAvailable, h.Master, h.Uses
	return nil
}

func (s *restoration) restoreNode(n *Node) error {
	if n.DrainedAt != 0 {
		s.state.drained++
	}
	return nil
}

func (s *restoration) restoreToken(t *JoinToken) error {
	s.state.schedule.Set(tokenDue(*t))
	return nil
}

func (s *restoration) restoreCeremony(c *Ceremony) error {
	if len(s.state.ceremonies) >= MaxCeremonies {
		return invalid("more than %d ceremonies", MaxCeremonies)
	}
	dealt := c.Phase == PhaseAcknowledge && c.Purpose.Deals()
	if c.Purpose.Changes() && s.state.master == nil {
		return invalid("ceremony %s replaces shares, but there is no master key", c.ID)
	}
	if dealt && (c.Deal == nil || len(c.Commitments) != len(c.Roster.Custodians)) {
		return invalid("ceremony %s waits for acknowledgements, but has no deal", c.ID)
	}
	return nil
}

func (s *restoration) restoreClass(c *Class) error {
	if c.Revision == 0 || s.state.Classes().Record(c.Name) != nil {
		return invalid("class %q is built in or appears twice", c.Name)
	}
	return nil
}

// whole checks what every record of a key has.
func (k *Key) whole() error {
	for i := range k.Versions {
		if k.Versions[i].Version != Version(i+1) {
			return invalid("key %s has no version %d", k.Name, i+1)
		}
		if k.Versions[i].State > StateDestroyedCompromised || k.Versions[i].Before > StateDestroyedCompromised {
			return invalid("version %d of key %s has no valid state", i+1, k.Name)
		}
	}
	if k.Primary == 0 || int(k.Primary) > len(k.Versions) {
		return invalid("key %s has no primary version", k.Name)
	}
	return nil
}

func (s *restoration) restoreKey(k *Key) error {
	if err := k.whole(); err != nil {
		return err
	}
	s.ids = append(s.ids, nameOf{firstBytes(string(k.ID)), k.ID, k.Name})
	s.dates = s.state.Schedule().appendDues(s.dates, k)
	s.ofClass[k.Class]++
	k.share()
	k.tally(s.state, 1)
	return nil
}

// firstBytes orders as the texts do, as far as it goes.
func firstBytes(text string) uint64 {
	var b [8]byte
	copy(b[:], text)
	return binary.BigEndian.Uint64(b[:])
}

// index builds what follows from the keys so far: all of them, unless records are in another order than a machine's.
func (s *restoration) index() error {
	slices.SortFunc(s.ids, nameOf.compare)
	for _, n := range s.ids {
		if _, twice := s.state.names.Load(n.id, n.name); twice {
			return invalid("the key id %s appears twice", clip(string(n.id)))
		}
	}
	slices.SortFunc(s.dates, dueEntry.compare)
	for _, e := range s.dates {
		s.state.schedule.Load(e) // it finds the place of one that does not go to the end, for the dates of tokens are there already
	}
	for class, n := range s.ofClass {
		s.state.countKey(class, n)
	}
	s.ids, s.dates = nil, nil
	clear(s.ofClass)
	return nil
}

// finish returns the state if its records fit together.
func (s *restoration) finish() (*State, error) {
	if err := s.index(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrSnapshot, err)
	}
	s.state.checksumNewRecords()
	return s.state, s.coherent()
}

// restoreUse shares names with the records of key and nodes, which come before: a key used on three nodes would repeat seven of them.
func (s *restoration) restoreUse(u *Use) error {
	if s.ids != nil { // uses name keys by their ids
		if err := s.index(); err != nil {
			return err
		}
	}
	k := s.state.KeyRecordByID(u.Key)
	if k == nil || k.Destroyed() {
		return invalid("uses are recorded for a key that does not exist")
	}
	u.Key = k.ID
	s.shareNames(u.Limited.Blocks)
	for i := range u.Versions {
		if i > 0 && u.Versions[i].Version <= u.Versions[i-1].Version {
			return invalid("the versions of a key's uses are not in ascending order")
		}
		s.shareNames(u.Versions[i].Protected.Blocks)
	}
	u.noteWear(s.state)
	return nil
}

func (s *restoration) shareNames(blocks []UseBlock) {
	for i := range blocks {
		b := &blocks[i]
		if n, member := s.state.nodes.Get(b.Node); member {
			b.Node = n.ID
			if n.UnsealedBoot == b.Boot {
				b.Boot = n.UnsealedBoot
			}
		}
	}
}

func (s *restoration) restoreRequest(r *request) error {
	if len(r.Key) < requestIDLength {
		return invalid("a request without an id")
	}
	if _, ok := uuidTime(string(r.Key.id())); !ok {
		return invalid("a request without an id")
	}
	if r.Urgent == 0 {
		s.state.requests.count(r.Key.actor(), 1)
	} else {
		s.state.requests.urgentOrder.Set(r.Urgent, r.Key)
	}
	return nil
}

// coherent checks what no single record shows.
func (s *restoration) coherent() error {
	ascending := slices.IsSortedFunc(s.state.rosters, func(a, b Roster) int { return cmp.Compare(a.Version, b.Version) })
	generation := uint32(0)
	if s.state.master != nil {
		generation = s.state.master.Generation
	}
	if !ascending || generation != s.state.cluster.MasterGeneration || (s.state.master == nil) != (len(s.state.rosters) == 0) {
		return snapshotError("the master key and the rosters do not match")
	}
	subjects := s.state.former.Keys()
	for _, b := range s.state.barriers.Values() {
		subjects = append(subjects, b.Subject)
	}
	for _, b := range s.state.held.Values() {
		subjects = append(subjects, b.Subject)
	}
	for _, subject := range subjects {
		if name, isKey := cutKey(subject); isKey {
			if _, ok := s.state.Key(name); !ok {
				return snapshotError("a barrier names a key that does not exist")
			}
		}
	}
	return nil
}
