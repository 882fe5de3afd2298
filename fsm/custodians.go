package fsm

import (
	"bytes"
	"cmp"
	"crypto/ed25519"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Custodians are changed, and the master is rotated, by one ceremony. A threshold of the present custodians sign the next roster and give their shares to a
// dealing node. From there on it goes as a genesis does, and the last acknowledgement puts roster and shares in force at once.

// Changes reports whether a ceremony of this purpose replaces the shares.
func (p Purpose) Changes() bool { return p == PurposeCustodians || p == PurposeRotation }

// Deals reports whether a ceremony of this purpose ends with new shares.
func (p Purpose) Deals() bool { return p == PurposeGenesis || p.Changes() }

// StartChange opens a ceremony that deals new shares: of the same master, or of a new one.
type StartChange struct {
	ID               CeremonyID    `cbor:"1,keyasint,omitempty"`
	Nonce            []byte        `cbor:"2,keyasint,omitempty"`
	Custodians       []Custodian   `cbor:"3,keyasint,omitempty"`
	Threshold        uint32        `cbor:"4,keyasint,omitempty"`
	NewMaster        bool          `cbor:"5,keyasint,omitempty"`
	Reason           string        `cbor:"6,keyasint,omitempty"`
	Dealer           NodeID        `cbor:"7,keyasint,omitempty"`
	DealerBoot       string        `cbor:"8,keyasint,omitempty"`
	DealerCommitment []byte        `cbor:"9,keyasint,omitempty"`
	TTL              time.Duration `cbor:"10,keyasint,omitempty"`
	Exception        string        `cbor:"11,keyasint,omitempty"` // see Roster
}

func (c StartChange) purpose(*State) Purpose {
	if c.NewMaster {
		return PurposeRotation
	}
	return PurposeCustodians
}

func (c StartChange) requested() Command {
	return StartChange{Custodians: c.Custodians, Threshold: c.Threshold, NewMaster: c.NewMaster, Reason: c.Reason, Exception: c.Exception}
}

// Next is the roster that follows r if a ceremony deals shares to these custodians. Its nodes are those of r that stay.
func (r Roster) Next(c StartChange, stays func(RosterNode) bool) Roster {
	next := r
	next.Version, next.Previous, next.Signatures = r.Version+1, RosterHash(r), nil
	next.Custodians, next.Threshold, next.Dealing, next.Generation = c.Custodians, c.Threshold, c.ID, max(r.Generation, 1)
	next.Exception = c.Exception
	next.Nodes = slices.DeleteFunc(slices.Clone(r.Nodes), func(n RosterNode) bool { return !stays(n) })
	if c.NewMaster {
		next.Generation++
	}
	return next
}

func (c StartChange) apply(x *execution) error {
	current, ok := x.state.Roster()
	if !ok {
		return refuse(CodeCeremony, "there are no custodians yet; they must first generate the master key: conclave ceremony generate")
	}
	next := current.Next(c, x.state.GetsShares)
	if err := c.check(x, next); err != nil {
		return err
	}
	if err := x.demandIf(true, x.deed.Approval); err != nil {
		return err
	}
	started, err := x.newCeremony(c.ID, c.purpose(x.state), x.entry.Actor, c.Nonce, c.TTL)
	if err != nil {
		return err
	}
	started.Phase, started.Roster, started.Motive = PhaseShares, next, c.Reason
	started.Dealer, started.DealerBoot, started.DealerCommitment = c.Dealer, c.DealerBoot, c.DealerCommitment
	names := make([]CustodianName, len(c.Custodians))
	for i, who := range c.Custodians {
		names[i] = who.Name
	}
	started.begin(x, fmt.Sprintf("dealer=%s threshold=%d custodians=%s", c.Dealer, c.Threshold, joined(names))+next.excused())
	return nil
}

func (c StartChange) check(x *execution, next Roster) error {
	switch r := x.state.master.Rotation; {
	case strings.TrimSpace(c.Reason) == "":
		return invalid("dealing new shares needs a reason, for the other custodians and the minutes (--reason)")
	case !x.state.enrolled(c.Dealer):
		return refuse(CodeConflict, "node %q is not in the roster, so it cannot deal shares: call another node", clip(string(c.Dealer)))
	case c.Threshold == 1 && !x.state.cluster.Dev:
		return invalid("a threshold of 1 would let one custodian decrypt everything alone: use at least 2")
	case len(x.state.rosters) >= MaxRosters:
		return refuse(CodeLimit, "the roster chain has %d rosters, which is the limit", MaxRosters)
	case !c.NewMaster && len(x.state.master.Undone) >= MaxCeremonies:
		return refuse(CodeLimit, "%d changes were aborted after shares of this master key had been dealt: "+
			"generate a new one with conclave ceremony rotate-master", MaxCeremonies)
	case c.NewMaster && r.Step(x.state).Wraps(): // else there could be three generations
		return refuse(CodeConflict, "%d key versions are still wrapped under master key generation %d: that rotation must finish first; "+
			"see conclave status", r.Left(x.state), r.From)
	}
	for _, err := range []error{ValidRoster(next), ValidReason(c.Reason), validBoot(c.DealerBoot), next.independent()} {
		if err != nil {
			return err
		}
	}
	return validSize("the dealing node's commitment", c.DealerCommitment, hashSize, hashSize)
}

// RecordConsent is the dealing node's word that it has a custodian's present share, with his signature over the next roster.
type RecordConsent struct {
	Ceremony  CeremonyID    `cbor:"1,keyasint,omitempty"`
	Custodian CustodianName `cbor:"2,keyasint,omitempty"`
	Signature []byte        `cbor:"3,keyasint,omitempty"` // over RosterMessage(roster hash)
	Boot      string        `cbor:"4,keyasint,omitempty"` // must be the ceremony's DealerBoot
	Refused   string        `cbor:"5,keyasint,omitempty"` // why the share is no good; then the signature does not count
}

func (c RecordConsent) by(s *State, from NodeID) bool { return s.deals(from, c.Ceremony) }
func (c RecordConsent) purpose(s *State) Purpose      { return s.Ceremonies().dealing(c.Ceremony) }

// apply ends the phase with the last share that is needed. Entropy is drawn only for a new master.
func (c RecordConsent) apply(x *execution) error {
	open, err := x.inPhase(c.Ceremony, c.purpose(x.state), PhaseShares)
	if err != nil {
		return err
	}
	for _, err := range []error{checkDealer(open, c.Boot), ValidReason(c.Refused), open.Roster.checkSignature(x, c.Custodian, c.Signature)} {
		if err != nil {
			return err
		}
	}
	x.result.Ceremony = open.ID
	if hasSigned(open.Roster, c.Custodian) {
		return nil
	}
	if c.Refused != "" {
		open.judge(x, ShareVerdict{Custodian: c.Custodian, Node: open.Dealer, Reason: c.Refused})
		return nil
	}
	open.Roster.Signatures = append(slices.Clip(open.Roster.Signatures), RosterSignature{Custodian: c.Custodian, Signature: c.Signature})
	open.keep(x, ShareVerdict{Custodian: c.Custodian, Node: open.Dealer, Accepted: true})
	next := PhaseShares
	switch {
	case len(open.Roster.Signatures) < int(x.state.master.Threshold):
	case open.Purpose == PurposeRotation:
		next = PhaseCommit
	default:
		next = PhaseDeal
		for _, who := range open.Roster.Custodians { // places for their acknowledgements
			open.Commitments = append(slices.Clip(open.Commitments), EntropyCommitment{Custodian: who.Name, Recipient: x.state.knownRecipient(who)})
		}
	}
	open.note(x, string(c.Custodian), x.deed.Action, "custodian="+string(c.Custodian), next)
	return nil
}

// continues checks a deal against the master in force: other custodians get shares of the same secret, and a new master opens the one before it.
func (d Deal) continues(m *Master, p Purpose) error {
	if p == PurposeRotation {
		return cmp.Or(validSize("the previous master key", d.Former, 1, maxShare),
			validSize("the key that signs rewrappings", d.Rewrapper, ed25519.PublicKeySize, ed25519.PublicKeySize))
	}
	if len(d.Former)+len(d.Rewrapper) > 0 {
		return invalid("only a master key rotation may include the previous master key")
	}
	if p == PurposeCustodians && !(bytes.Equal(d.Commitments[0], m.Commitments[0]) && bytes.Equal(d.Backup, m.Backup) && slices.EqualFunc(d.Check, m.Check, bytes.Equal)) {
		return invalid("the shares do not belong to the current master key")
	}
	return nil
}

// undo takes the shares of an aborted change out of the state, and remembers who may have fetched them.
func (c *Ceremony) undo(x *execution) {
	if c.Deal == nil || !c.Purpose.Changes() {
		return
	}
	deal, m := *c.Deal, *x.state.master
	deal.Shares, deal.Former = nil, nil
	m.Undone = append(slices.Clip(m.Undone), Undone{Ceremony: c.ID, Threshold: c.Roster.Threshold, Custodians: c.Roster.Custodians})
	c.Deal, x.state.master = &deal, &m
}

// Exposure says who can open the master without as many custodians in force as the threshold: every such way, in one line. Empty: nobody is known to.
// What held for the former master is told until its rotation is done, unless the new one is exposed too.
func (cs Ceremonies) Exposure() string {
	now := joinWays(cs.exposure(), cs.sharesOutside(cs.state.cluster.MasterGeneration))
	if r := cs.state.Rotation(); now == "" && r.Step(cs.state) != StepDone {
		if former := joinWays(r.Exposure, cs.sharesOutside(r.From)); former != "" {
			return "of the former master, which is not erased yet: " + former
		}
	}
	return now
}

func joinWays(ways ...string) string {
	return strings.Join(slices.DeleteFunc(ways, func(way string) bool { return way == "" }), "; ")
}

// sharesOutside is SharesOutside for the last roster of a generation. It follows from the rosters, so it holds at every feature level.
func (cs Ceremonies) sharesOutside(generation uint32) string {
	for _, r := range slices.Backward(cs.state.rosters) {
		if max(r.Generation, 1) == generation {
			return SharesOutside(cs.state.rosters, r)
		}
	}
	return ""
}

// SharesOutside says which identities were once dealt a threshold of shares of a roster's master key, and are not in that roster.
// It is empty if there are too few of them. Shares of different dealings cannot be combined, so each earlier roster counts alone.
func SharesOutside(chain []Roster, of Roster) string {
	for _, r := range chain {
		if max(r.Generation, 1) != max(of.Generation, 1) {
			continue
		}
		if out := r.CustodiansNotIn(of); len(out) >= int(r.Threshold) {
			return fmt.Sprintf("the former identity files of %s can still recover the master key together", strings.Join(out, ", "))
		}
	}
	return ""
}

// CustodiansNotIn returns the names of the custodians whose identities another roster does not have.
func (r Roster) CustodiansNotIn(other Roster) (names []string) {
	for _, who := range r.Custodians {
		if !slices.ContainsFunc(other.Custodians, who.Equal) {
			names = append(names, string(who.Name))
		}
	}
	return names
}

// couldHaveMaster reports whether custodians have signed a roster that lets this node have the master key in force. The node's own
// report of an unseal does not decide, because an attacker could have withheld it.
func (s *State) couldHaveMaster(n Node) bool {
	return slices.ContainsFunc(s.rosters, func(r Roster) bool {
		return max(r.Generation, 1) == s.cluster.MasterGeneration && slices.ContainsFunc(r.Nodes, n.RosterNode().Equal)
	})
}

// noteStolenMaster records that a stolen node could have the master key in force.
func (x *execution) noteStolenMaster(id NodeID) {
	if m, exists := x.state.Master(); exists && x.state.FeatureLevel() >= stolenMasterLevel {
		m.Stolen = id
		x.state.master = &m
	}
}

// exposure has the ways that a rotation stores. Its text for a state of a released feature level must not change.
func (cs Ceremonies) exposure() string {
	roster, _ := cs.state.Roster()
	m, _ := cs.state.Master()
	var ways []string
	if m.Copied != "" {
		ways = append(ways, fmt.Sprintf("a second process got the master of node %s while that ran: somebody has a copy of its disk and its PIN (conclave help machine-stolen)", m.Copied))
	}
	if m.Stolen != "" {
		ways = append(ways, fmt.Sprintf("node %s was removed as stolen, and may have had the master key (conclave help machine-stolen)",
			m.Stolen))
	}
	for _, u := range m.Undone {
		var names []CustodianName
		outsiders := uint32(0)
		for _, who := range u.Custodians {
			name := who.Name
			if !slices.ContainsFunc(roster.Custodians, who.Equal) {
				if outsiders++; indexOfCustodian(roster.Custodians, name) >= 0 {
					name += " (another card of that name)"
				}
			}
			names = append(names, name)
		}
		if u.Threshold < roster.Threshold+outsiders {
			ways = append(ways, fmt.Sprintf("ceremony %s was aborted after it had dealt shares: any %d of %s can open the master with them", u.Ceremony, u.Threshold, joined(names)))
		}
	}
	return strings.Join(ways, "; ")
}

// sameShares reports that two rosters differ in nothing that would take new shares.
func (r Roster) sameShares(o Roster) bool {
	same := func(a, b Custodian) bool { return a.Equal(b) && a.Declared == b.Declared }
	return slices.EqualFunc(r.Custodians, o.Custodians, same) && r.Exception == o.Exception && r.Threshold == o.Threshold && r.Dealing == o.Dealing && r.Generation == o.Generation
}

// Equal reports whether name and keys are the same.
func (c Custodian) Equal(o Custodian) bool {
	return c.Name == o.Name && c.Recipient == o.Recipient && bytes.Equal(c.SigningKey, o.SigningKey)
}

// RoleCandidate is the role of somebody who is to become a custodian. He takes part in that ceremony, and may do nothing else.
const RoleCandidate Role = "candidate"

// Candidate reports whether a ceremony is to make a custodian of who has this name and key. He stays known until its time is over, so that he can hear of an abort.
func (cs Ceremonies) Candidate(who Actor, key Fingerprint) bool {
	is := func(c Custodian) bool {
		return signingKeyFingerprint(c.SigningKey) == key && who == ActorOf(cs.state.cluster.ID, RoleCustodian, string(c.Name))
	}
	return slices.ContainsFunc(cs.state.ceremonies, func(c Ceremony) bool {
		return c.Purpose.Changes() && c.Phase != PhaseDone && !c.expired(cs.state.now) && slices.ContainsFunc(c.Roster.Custodians, is)
	})
}

// DrillEvery is how long a custodian may go without showing that he has his share.
const DrillEvery = 180 * 24 * time.Hour

// Drill is when a custodian last showed that he has his share: by a drill, or by giving it.
type Drill struct {
	Custodian CustodianName `cbor:"1,keyasint,omitempty"`
	At        Time          `cbor:"2,keyasint,omitempty"`
}

// Overdue reports whether it is time for the next.
func (d Drill) Overdue(now Time) bool { return now.After(d.At.Add(DrillEvery)) }

// Drills has one for each custodian in force, in the roster's order.
func (cs Ceremonies) Drills() (all []Drill) {
	roster, _ := cs.state.Roster()
	for _, who := range roster.Custodians {
		d := Drill{Custodian: who.Name, At: cs.state.master.Since}
		if i := slices.IndexFunc(cs.state.master.Drills, func(d Drill) bool { return d.Custodian == who.Name }); i >= 0 {
			d = cs.state.master.Drills[i]
		}
		all = append(all, d)
	}
	return all
}

func (x *execution) noteDrill(who CustodianName) {
	m := *x.state.master
	m.Drills = append(slices.DeleteFunc(slices.Clone(m.Drills), func(d Drill) bool { return d.Custodian == who }), Drill{who, x.state.now})
	x.state.master = &m
}

// DrillMessage is what a custodian's proof is bound to, and what he signs. The request id has the time, so neither counts twice.
func DrillMessage(r Roster, who CustodianName, request RequestID) []byte {
	return domain("drill").text(r.ClusterID).text(string(r.Dealing)).text(string(who)).text(string(request))
}

// RecordDrill notes a drill. The node that was called has checked the proof; the signature keeps nodes from making one up.
type RecordDrill struct {
	Custodian CustodianName `cbor:"1,keyasint,omitempty"`
	Signature []byte        `cbor:"2,keyasint,omitempty"` // over DrillMessage
}

func (c RecordDrill) apply(x *execution) error {
	roster, _ := x.state.Roster()
	if err := checkSignature(roster, c.Custodian, DrillMessage(roster, c.Custodian, x.entry.RequestID), c.Signature); err != nil {
		return err
	}
	x.noteDrill(c.Custodian)
	x.emit(Event{Subject: custodianSubject(c.Custodian), Detail: fmt.Sprintf("generation=%d", x.state.master.Generation)})
	return nil
}
