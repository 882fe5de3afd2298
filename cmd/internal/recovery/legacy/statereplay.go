package legacy

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
)

// Types of the old release's log entries, as far as the replay tells them apart.
const (
	typeInitCluster  = 1
	typeIssueCert    = 4
	typeRevokeCerts  = 5
	typeStartGenesis = 6
	typeStartRoster  = 15
	typeCreateKey    = 18
	typeRotateKey    = 19
	typeChangeKey    = 20
	typeCreateClass  = 30
	typeUpdateClass  = 31
	typeDeleteClass  = 32
	typeSetKeyClass  = 33
	typeUpdateKey    = 34
	typeExecuteDue   = 35
	typeImportKey    = 60
	typeExportKey    = 61
	typeSetBudget    = 65
	typeReserveUse   = 66
	typeReturnUse    = 67
	typeRecordUse    = 68
)

// entry is a command in the raft log.
type entry struct {
	index   uint64
	kind    uint32
	time    fsm.Time
	payload []byte
}

func decodeEntry(index uint64, data []byte) (entry, error) {
	e := entry{index: index}
	err := fields{1: number(&e.kind), 6: number(&e.time), 7: blob(&e.payload)}.decode(data)
	return e, err
}

// Apply applies the log entry at an index. The events are those that the node's lifecycle log has for that index.
//
// It does not decide again whether a command was allowed: the events say what the old state machine did, and the entry supplies what
// they leave out, such as wrapped keys. A refused or repeated command has no events, and changes nothing. Only the accounting of
// uses writes no events, so only its rules are repeated here (stateuses.go).
func (s *State) Apply(index uint64, data []byte, events []fsm.Event) error {
	e, err := decodeEntry(index, data)
	if err != nil {
		return fmt.Errorf("log entry %d: %w", index, err)
	}
	s.applied, s.now = index, max(s.now, e.time)
	if err := s.account(e); err != nil {
		return fmt.Errorf("log entry %d: %w", index, err)
	}
	for _, event := range events {
		if err := s.follow(e, event); err != nil {
			return fmt.Errorf("log entry %d, event %d (%s of %s): %w", index, event.Leaf, event.Action, event.Subject, err)
		}
	}
	return nil
}

// errUnknownSubject means that the raft log and the lifecycle log do not belong together.
var errUnknownSubject = errors.New("the raft log does not contain the command for this event")

// follow makes the change that an event reports. Other events, such as those of an unseal, change nothing that is migrated.
func (s *State) follow(e entry, event fsm.Event) error {
	switch event.Action.On() {
	case "cluster":
		if event.Action == "cluster.init" {
			return s.initialise(e)
		}
	case "node":
		return s.followNode(e, event)
	case "certificate":
		return s.followCertificate(e, event)
	case "ceremony", "master":
		return s.followCeremony(e, event)
	case "class":
		return s.followClass(e, event)
	case "key":
		return s.followKey(e, event)
	case "barrier":
		return s.completeBarrier(e, event)
	}
	return nil
}

func (s *State) initialise(e entry) error {
	s.createdAt = s.now
	payload := fields{1: text(&s.clusterID), 2: flag(&s.dev), 3: number(&s.level), 4: blob(&s.nodeCA), 5: blob(&s.clientCA)}
	if err := payload.decode(e.payload); err != nil {
		return err
	}
	return s.checkLevel()
}

func (s *State) followNode(e entry, event fsm.Event) error {
	id := fsm.NodeID(strings.TrimPrefix(event.Subject, "node/"))
	n := s.nodes[id]
	switch event.Action {
	case "node.admit":
		admit := whole(nodeMessage, func(n *fsm.Node) { n.UnsealedBoot, s.nodes[n.ID] = "", n })
		if e.kind == typeInitCluster {
			return fields{6: admit}.decode(e.payload)
		}
		return fields{3: admit}.decode(e.payload)
	case "node.removed":
		delete(s.nodes, id)
	case "node.lapse-use":
		s.lapse(id, e.index)
	case "node.move", "node.unseal":
		if n == nil {
			return errUnknownSubject
		}
		if event.Action == "node.move" {
			return fields{2: text(&n.ClusterAddr), 3: text(&n.APIAddr)}.decode(e.payload)
		}
		n.UnsealedBoot = event.SubjectID
	}
	return nil
}

func (s *State) followCertificate(e entry, event fsm.Event) error {
	if event.Action == "certificate.revoke" {
		c := s.certificates[event.SubjectID]
		if c == nil {
			return errUnknownSubject
		}
		c.RevokedAt, c.Reason = e.index, event.Reason
		return nil
	}
	record := whole(certificateMessage, func(c *fsm.Certificate) {
		c.IssuedAt, c.RevokedAt, c.Reason = e.index, 0, ""
		s.certificates[c.Serial] = c
	})
	if e.kind == typeInitCluster {
		return fields{7: record}.decode(e.payload)
	}
	return fields{1: record}.decode(e.payload)
}

// followCeremony collects rosters with their signatures, and the deal of the genesis.
func (s *State) followCeremony(e entry, event fsm.Event) error {
	id := fsm.CeremonyID(event.SubjectID)
	if event.Action == "ceremony.start" && (e.kind == typeStartGenesis || e.kind == typeStartRoster) {
		s.ceremonies[id] = &ceremony{id: id}
		return fields{3: rosterMessage(&s.ceremonies[id].roster)}.decode(e.payload)
	}
	c := s.ceremonies[id]
	if c == nil || c.roster.Version == 0 { // an unseal
		return nil
	}
	var signed fsm.RosterSignature
	signature := fields{2: text(&signed.Custodian), 3: blob(&signed.Signature)}
	switch event.Action {
	case "ceremony.commit":
		signature = fields{2: text(&signed.Custodian), 5: blob(&signed.Signature)}
	case "ceremony.sign":
		if e.kind == typeStartRoster {
			signature = fields{5: text(&signed.Custodian), 6: blob(&signed.Signature)}
		}
	case "ceremony.deal":
		return fields{2: dealMessage(&c.deal)}.decode(e.payload)
	case "ceremony.done":
		s.rosters = append(s.rosters, c.roster)
		return nil
	case "master.activate":
		s.master = &fsm.Master{
			Generation: c.deal.Generation, Threshold: c.roster.Threshold, Commitments: c.deal.Commitments, Check: c.deal.Check,
			Since: s.now, Ceremony: id,
		}
		return nil
	default:
		return nil
	}
	err := signature.decode(e.payload)
	c.roster.Signatures = append(c.roster.Signatures, signed)
	return err
}

func (s *State) followClass(e entry, event fsm.Event) error {
	if event.Action == "class.delete" {
		delete(s.classes, strings.TrimPrefix(event.Subject, "class/"))
		return nil
	}
	return fields{1: whole(classMessage, func(c *fsm.Class) {
		c.CreatedAt, c.Revision = s.now, e.index
		if was := s.classes[c.Name]; was != nil {
			c.CreatedAt = was.CreatedAt
		}
		c.Algorithms = sortedSet(c.Algorithms)
		slices.SortFunc(c.Approvals, func(a, b fsm.Approval) int { return cmp.Compare(a.Operation, b.Operation) })
		for i, a := range c.Approvals {
			c.Approvals[i].Groups = sortedSet(a.Groups)
		}
		s.classes[c.Name] = c
	})}.decode(e.payload)
}

func sortedSet(all []string) []string { return slices.Compact(slices.Sorted(slices.Values(all))) }

// completeBarrier notes that a restriction is in force on every node.
func (s *State) completeBarrier(e entry, event fsm.Event) error {
	done := fsm.Barrier{State: fsm.BarrierDone}
	if err := (fields{1: number(&done.Index), 2: repeated(&done.Waited, text[fsm.NodeID])}).decode(e.payload); err != nil {
		return err
	}
	delete(s.pending, done.Index)
	for _, l := range s.lapses {
		if l.index == done.Index {
			l.done = s.now
		}
	}
	if k := s.keys[fsm.KeyID(event.SubjectID)]; k != nil && k.Barrier.Index <= done.Index {
		k.Barrier, k.Revision = done, e.index
	}
	return nil
}

// orders are the commands that a migration must not lose, by what an operator calls them.
var orders = map[uint32]string{
	typeIssueCert: "client-cert issue", typeRevokeCerts: "client-cert revoke", typeCreateKey: "key create", typeImportKey: "key import",
	typeRotateKey: "key rotate", typeChangeKey: "a change of a key's state", typeUpdateKey: "key update", typeSetKeyClass: "key set-class",
	typeExportKey: "key export", typeSetBudget: "key limit", typeExecuteDue: "a scheduled change of a key",
	typeCreateClass: "class create", typeUpdateClass: "class update", typeDeleteClass: "class delete",
}

// describeOrder names a log entry for an operator. It is empty for an entry whose loss would not matter.
func describeOrder(index uint64, data []byte) string {
	e, err := decodeEntry(index, data)
	if what := orders[e.kind]; err == nil && what != "" {
		return fmt.Sprintf("entry %d at %s: %s", index, e.time, what)
	}
	return ""
}
