package minutes

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// Minutes are what is signed. Times are the log's, in UTC; hashes are lower-case hex.
type Minutes struct {
	Layout    int            `json:"conclave_minutes"`
	Cluster   string         `json:"cluster"`
	Ceremony  fsm.CeremonyID `json:"ceremony"`
	Purpose   fsm.Purpose    `json:"purpose"`
	Reason    string         `json:"reason,omitempty"`
	Outcome   fsm.Phase      `json:"outcome"` // done or aborted
	BegunBy   fsm.Actor      `json:"begun_by"`
	Authority string         `json:"authority"`       // by whose word it took effect
	Place     string         `json:"place,omitempty"` // by the word of who asked for the minutes
	Began     time.Time      `json:"began"`
	Ended     time.Time      `json:"ended"`

	Machines   []Machine   `json:"machines"` // as they were when it began
	People     []Person    `json:"people"`
	Steps      []Step      `json:"steps"`
	Facts      Facts       `json:"cryptography"`
	Shares     []Share     `json:"shares"`
	Exceptions []Exception `json:"exceptions"`
	// LogBefore and LogAfter are signed checkpoints of the lifecycle log. The ceremony's events lie between them.
	LogBefore string   `json:"log_before"`
	LogAfter  string   `json:"log_after"`
	PCI       []Answer `json:"pci_dss_3_7_6"`

	Written  time.Time  `json:"written"`
	AskedBy  fsm.Actor  `json:"asked_by"`
	Node     fsm.NodeID `json:"node"` // that wrote and signed them
	Software string     `json:"software"`
	// Rosters is the chain from the genesis, each in the log's encoding. It leads to the keys of the node and of the custodians.
	Rosters [][]byte `json:"rosters"`
}

// Machine is a member of the cluster.
type Machine struct {
	Node       fsm.NodeID `json:"node"`
	Role       string     `json:"role"`
	Datacenter string     `json:"datacenter"`
	Software   string     `json:"software"`
	HSM        string     `json:"hsm"`
	Library    string     `json:"hsm_library"`
	Hardware   bool       `json:"hardware"`
}

// Person is a custodian, before the ceremony or after it.
type Person struct {
	Name fsm.CustodianName `json:"name"`
	fsm.Declaration
	Role       string `json:"role"`
	Present    bool   `json:"took_part"`
	SigningKey string `json:"signing_key"` // Ed25519
	Recipient  string `json:"recipient"`   // age
	// Acknowledgement is his signature over the transcript: he has verified and stored his share.
	Acknowledgement []byte `json:"acknowledgement,omitempty"`
}

// Step is a line of the ceremony's course.
type Step struct {
	At     time.Time `json:"at"`
	Index  uint64    `json:"index"`
	Who    string    `json:"who"`
	Action string    `json:"action"`
	Detail string    `json:"detail,omitempty"`
}

// Facts are of the master and the roster that the ceremony made, or else of those in force then.
type Facts struct {
	Threshold        uint32   `json:"threshold"`
	Custodians       int      `json:"custodians"`
	RosterVersion    uint32   `json:"roster_version"`
	Roster           string   `json:"roster_sha256"`
	RosterWords      string   `json:"roster_words"`
	GenerationBefore uint32   `json:"generation_before"` // 0: there was no master
	Generation       uint32   `json:"generation"`
	Check            []string `json:"check_values"` // of wrap, wrap-export and bind
	Commitments      string   `json:"commitments_sha256,omitempty"`
	Transcript       string   `json:"transcript,omitempty"`
}

// Share is what a node said of a custodian's share.
type Share struct {
	Custodian fsm.CustodianName `json:"custodian"`
	Node      fsm.NodeID        `json:"node"`
	At        time.Time         `json:"at"`
	Accepted  bool              `json:"accepted"` // in the end
	Refused   uint32            `json:"times_refused"`
	Reason    string            `json:"reason,omitempty"` // of the last refusal
}

// Exception is something that went otherwise than it should, or was allowed to be.
type Exception struct {
	What   string `json:"what"`
	Reason string `json:"reason"`
}

// Answer is about one demand of a standard.
type Answer struct {
	Demand   string `json:"demand"`
	Verdict  string `json:"verdict"` // met, not met, or not checked
	Evidence string `json:"evidence"`
}

const layout = 1

// record is a ceremony with the rosters before and after it; they are the same where it made none.
type record struct {
	fsm.Ceremony
	before, after fsm.Roster
	dev           bool
	// postQuantumSince is that of the master key in force now.
	postQuantumSince fsm.Time
}

// of takes the minutes of a ceremony that has ended, but for what belongs to their writing.
func of(s *fsm.State, c fsm.Ceremony) Minutes {
	master, _ := s.Master()
	r := record{Ceremony: c, dev: s.Cluster().Dev, postQuantumSince: master.PostQuantumSince}
	if chain := s.Rosters(); c.Setting.Roster > 0 && int(c.Setting.Roster) <= len(chain) {
		r.before = chain[c.Setting.Roster-1]
	}
	if r.after = r.before; c.Purpose.Deals() || c.Purpose == fsm.PurposeRoster {
		r.after = c.Roster
	}
	m := Minutes{
		Layout: layout, Cluster: s.ClusterID(), Ceremony: c.ID, Purpose: c.Purpose, Reason: c.Motive, Outcome: c.Phase, BegunBy: c.StartedBy,
		Began: c.StartedAt.Time().UTC(), Ended: c.EndedAt.Time().UTC(), Machines: r.machines(), People: r.people(), Facts: r.facts(), Shares: r.shares(), Steps: []Step{},
	}
	for _, step := range c.Steps {
		m.Steps = append(m.Steps, Step{step.At.Time().UTC(), step.Index, strings.TrimPrefix(step.Who, "spiffe://"+m.Cluster+"/"), step.Action, step.Detail})
	}
	m.Authority, m.Exceptions = r.authority(), r.exceptions(m)
	m.PCI = r.pci(m)
	for _, other := range s.Ceremonies().All(c.Purpose) { // a card may have been swapped in it
		if c.Purpose.Deals() && other.ID != c.ID && other.Phase == fsm.PhaseAborted && other.Roster.Version == c.Roster.Version {
			m.Exceptions = append(m.Exceptions, Exception{fmt.Sprintf("another attempt, %s by %s, was aborted; it has minutes of its own", other.ID, other.StartedBy.Name()), other.Reason})
		}
	}
	return m
}

func (r record) machines() []Machine {
	all := []Machine{}
	for _, n := range r.Setting.Nodes {
		role := "member"
		switch {
		case n.ID == r.Dealer:
			role = "dealt the shares"
		case slices.Contains(r.Unsealed, n.ID):
			role = "was unsealed"
		case !slices.ContainsFunc(r.after.Nodes, func(in fsm.RosterNode) bool { return in.ID == n.ID }):
			role = "gets no shares"
		}
		all = append(all, Machine{n.ID, role, n.Datacenter, n.Device.Software, n.Device.HSM, n.Device.Library, n.Device.HardwareSafe})
	}
	return all
}

// deciders are the custodians by whose signatures or shares the ceremony went on.
func (r record) deciders() (names []fsm.CustodianName) {
	signatures := r.Roster.Signatures
	if r.Appointment != nil {
		signatures = r.Appointment.Signatures
	}
	for _, s := range signatures {
		names = append(names, s.Custodian)
	}
	for _, v := range r.Verdicts {
		if v.Accepted && !slices.Contains(names, v.Custodian) {
			names = append(names, v.Custodian)
		}
	}
	return names
}

func list[S ~string](names []S) string {
	texts := make([]string, len(names))
	for i, n := range names {
		texts[i] = string(n)
	}
	return cmp.Or(strings.Join(texts, ", "), "nobody")
}

func (r record) authority() string {
	switch {
	case r.Purpose == fsm.PurposeGenesis:
		return fmt.Sprintf("opened by an administrator; every custodian must sign the first roster, and these did: %s", list(r.deciders()))
	case r.Purpose == fsm.PurposeUnseal:
		return fmt.Sprintf("the shares of %d custodians of roster version %d are needed, and these were accepted: %s", r.before.Threshold, r.before.Version, list(r.deciders()))
	}
	return fmt.Sprintf("%d custodians of roster version %d must sign, and these did: %s", r.before.Threshold, r.before.Version, list(r.deciders()))
}

func (r record) people() (all []Person) {
	leaving := slices.DeleteFunc(slices.Clone(r.before.Custodians), func(c fsm.Custodian) bool { return slices.ContainsFunc(r.after.Custodians, c.Equal) })
	for i, c := range slices.Concat(r.after.Custodians, leaving) {
		p := Person{Name: c.Name, Declaration: c.Declared, Role: "custodian", SigningKey: hex.EncodeToString(c.SigningKey), Recipient: c.Recipient}
		decides := r.Purpose == fsm.PurposeGenesis || slices.ContainsFunc(r.before.Custodians, c.Equal)
		p.Present = decides && (slices.Contains(r.deciders(), c.Name) || slices.ContainsFunc(r.Verdicts, func(v fsm.ShareVerdict) bool { return v.Custodian == c.Name }))
		if at := slices.IndexFunc(r.Commitments, func(e fsm.EntropyCommitment) bool { return e.Custodian == c.Name }); at >= 0 && i < len(r.after.Custodians) {
			p.Acknowledgement = r.Commitments[at].Acknowledgement
			p.Present = p.Present || r.Commitments[at].Acknowledged || len(r.Commitments[at].Commitment) > 0
		}
		if i >= len(r.after.Custodians) {
			p.Role = "leaving custodian"
		} else if !decides {
			p.Role = "new custodian"
		}
		all = append(all, p)
	}
	return all
}

func (r record) facts() Facts {
	hash := fsm.Fingerprint(fsm.RosterHash(r.after))
	f := Facts{
		Threshold: r.after.Threshold, Custodians: len(r.after.Custodians), RosterVersion: r.after.Version, Roster: hash.String(), RosterWords: ceremony.Words(hash, " "),
		Generation: max(r.after.Generation, 1), Check: []string{},
	}
	if r.before.Version > 0 {
		f.GenerationBefore = max(r.before.Generation, 1)
	}
	check := r.Setting.Check
	if d := r.Deal; d != nil {
		sum := sha256.Sum256(slices.Concat(d.Commitments...))
		check, f.Commitments, f.Transcript = d.Check, hex.EncodeToString(sum[:]), hex.EncodeToString(d.Transcript[:])
	} else if r.Purpose == fsm.PurposeRotation {
		check = nil // of a master that was never made
	}
	for _, v := range check {
		f.Check = append(f.Check, hex.EncodeToString(v))
	}
	return f
}

func (r record) shares() []Share {
	all := []Share{}
	for _, v := range r.Verdicts {
		all = append(all, Share{v.Custodian, v.Node, v.At.Time().UTC(), v.Accepted, v.Refusals, v.Refusal})
	}
	return all
}

func (r record) exceptions(m Minutes) []Exception {
	all := []Exception{}
	add := func(is bool, what, reason string) {
		if is {
			all = append(all, Exception{what, reason})
		}
	}
	add(r.Phase == fsm.PhaseAborted, "the ceremony did not reach its end", r.Reason)
	add(r.Phase == fsm.PhaseAborted && r.Purpose.Changes() && r.Deal != nil,
		fmt.Sprintf("any %d of its shares open the master until that is rotated", r.Roster.Threshold), "they were dealt before it was aborted")
	// These are no fields of Facts, because release 0.3 refuses minutes with a field that it does not know.
	rotated := r.Purpose == fsm.PurposeRotation && r.Phase == fsm.PhaseDone && r.Deal != nil
	add(rotated && !r.Deal.IsPostQuantum(), "the new master key is not post-quantum",
		"the program of a custodian was too old, or the cluster's upgrade was not complete")
	add(rotated && r.Deal.IsPostQuantum() && !r.EndedAt.After(r.postQuantumSince),
		"older backups expose the existing keys to a quantum computer: rotate those keys, and export each node's log key again",
		"this is the cluster's first post-quantum master key")
	add(r.after.Exception != "", r.after.Dependence(), r.after.Exception)
	for _, s := range m.Shares {
		add(s.Refused > 0, fmt.Sprintf("node %s refused a share of %s", s.Node, s.Custodian), s.Reason)
	}
	add(int(r.after.Threshold) == len(r.after.Custodians), "all custodians are needed, so one lost share loses every key", "the threshold that the custodians signed")
	add(r.dev, "the cluster is one for trying", "it was founded with --dev")
	return all
}

// pci answers requirement 3.7.6 of PCI DSS v4.0.1, with its applicability notes and testing procedures. It says "met" only of what the state shows.
func (r record) pci(m Minutes) []Answer {
	verdict := func(met bool) string { return map[bool]string{true: "met", false: "not met"}[met] }
	need := cmp.Or(r.before.Threshold, uint32(len(r.after.Custodians)))
	control := Answer{"Dual control: no one person can perform the operation", verdict(need >= 2), m.Authority}
	independence := Answer{"No one person has, or commands, enough shares", "met", "by what the custodians declared and signed; nobody but they has checked it"}
	if why := r.after.Dependence(); why != "" {
		independence.Verdict, independence.Evidence = "not met", why+"; the reason given: "+r.after.Exception
	} else if slices.ContainsFunc(r.after.Custodians, func(c fsm.Custodian) bool { return c.Declared.Person == "" }) {
		independence.Verdict, independence.Evidence = "not checked", "not every custodian has declared a full name and a superior"
	}
	return []Answer{
		{
			"Split knowledge: no one person knows the key", verdict(r.after.Threshold >= 2),
			fmt.Sprintf("%d of %d shares are needed; each is encrypted to its custodian alone", r.after.Threshold, len(r.after.Custodians)),
		},
		control, independence,
		{"The key is not simply cut into parts", "met",
			"Shamir's scheme on P-384, with commitments that verify each share: fewer shares than the threshold give no bit of the key"},
		{
			"Shares are made inside a secure cryptographic device, or by ISO/IEC 19592 or an equivalent standard", "met",
			"by the second way: Shamir's scheme is that of ISO/IEC 19592-2. They are not made inside a device: the secret is in the memory of a node's host when it is dealt, and at each unseal",
		},
		{"People handle no key or share in clear", "not checked", "the ceremony shows none. A custodian can keep his identity file without a passphrase, or write it on paper: ask each"},
		{"3.7.6.a: written procedures demand split knowledge and dual control", "not checked", "show your own procedures"},
		{"3.7.6.b: the process is observed, or its people are interviewed", "not checked", "these minutes, with the signatures in ink, are evidence for that"},
	}
}
