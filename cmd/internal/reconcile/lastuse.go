package reconcile

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/vault/keyinfo/dependence"
)

// unknownUse is the obstacle of a removal whose callers are not all recorded.
const unknownUse dependence.Obstacle = "unknown"

// lastUse is what the nodes have recorded of the access that a removal takes away.
type lastUse struct {
	Last      *call                 `json:"last"`          // through what is removed
	CutOff    []*call               `json:"cut_off"`       // each caller's latest call that the file no longer allows
	HandedOut string                `json:"handed_out"`    // a key or path that a client fetches, and may need at its next start
	Unknown   string                `json:"unknown"`       // why there may be other callers
	Gap       string                `json:"gap,omitempty"` // that may hide callers, also if it is accepted
	Obstacles []dependence.Obstacle `json:"obstacles"`

	cutOff   map[string]*call
	undenied *call // the latest call that is cut off although no deny rule forbids it
	loses    bool  // the file does not give all of the access in another way
	denied   bool  // a deny rule forbids some of what is lost, so gaps in its record do not matter
}

type call struct {
	Who    string    `json:"who"`
	Action string    `json:"action"`
	Key    string    `json:"key"`
	At     time.Time `json:"at"`
}

func (c *call) String() string {
	return fmt.Sprintf("%s (%s %s, %s)", fsm.Quoted(c.Who), fsm.Action(c.Action).Verb(), c.Key, plain.Date(c.At))
}

func later(a, b *call) *call {
	if a == nil || b.At.After(a.At) {
		return b
	}
	return a
}

func newLastUse(unknown string) *lastUse {
	return &lastUse{Unknown: unknown, loses: true, cutOff: map[string]*call{}}
}

func (u *lastUse) record(c *call, cutOff, denied bool) {
	if u == nil {
		return
	}
	if u.Last = later(u.Last, c); cutOff {
		u.cutOff[c.Who] = later(u.cutOff[c.Who], c)
	}
	if cutOff && !denied {
		u.undenied = later(u.undenied, c)
	}
}

// conclude counts calls after a time as obstacles.
func (u *lastUse) conclude(since time.Time) {
	u.CutOff, u.Obstacles = slices.AppendSeq([]*call{}, maps.Values(u.cutOff)), []dependence.Obstacle{}
	slices.SortFunc(u.CutOff, func(a, b *call) int { return cmp.Or(b.At.Compare(a.At), cmp.Compare(a.Who, b.Who)) })
	if u.undenied != nil && u.undenied.At.After(since) {
		u.Obstacles = append(u.Obstacles, dependence.Used)
	}
	if u.HandedOut != "" {
		u.Obstacles = append(u.Obstacles, dependence.ObjectClients)
	}
	if u.Unknown != "" {
		u.Obstacles = append(u.Obstacles, unknownUse)
	}
}

func (u *lastUse) String() string {
	var parts, callers []string
	for _, c := range u.CutOff {
		callers = append(callers, c.String())
	}
	switch {
	case len(callers) > 0 && u.undenied == nil:
		parts = []string{"cuts off " + someOf(callers) + ", as a deny rule does"}
	case len(callers) > 0:
		parts = []string{"cuts off " + someOf(callers)}
	case u.Last != nil:
		parts = []string{u.Last.String() + ", whom this does not cut off"}
	case !u.loses:
		parts = []string{"none found, and nobody loses access"}
	case u.Unknown == "" && u.denied:
		parts = []string{"none found that a deny rule does not forbid"}
	case u.Unknown == "":
		parts = []string{"none recorded"}
	}
	if u.HandedOut != "" {
		parts = append(parts, "it fetches "+u.HandedOut+", which a client such as a database may need at its next start")
	}
	if u.Unknown != "" {
		parts = append(parts, "unknown: "+u.Unknown)
	} else if u.Gap != "" {
		parts = append(parts, "accepted: "+u.Gap)
	}
	return strings.Join(parts, "; ")
}

// line is for a plan. It is empty for a change that removes nothing.
func (u *lastUse) line() string {
	if u == nil {
		return ""
	}
	return Difference{Field: "last use", Change: u.String()}.String()
}

// removal is a change or a key that takes access away.
type removal struct {
	name  string
	use   *lastUse
	edits []*edit
}

func (p *Plan) removals() (all []removal) {
	for _, c := range p.changes {
		if c.LastUse != nil {
			all = append(all, removal{c.String(), c.LastUse, c.edits})
		}
	}
	for _, s := range p.keys.Steps {
		if s.LastUse != nil {
			all = append(all, removal{subject(ofKey, s.Name), s.LastUse, s.removals})
		}
	}
	return all
}

// InUse returns an error if Options.IdleFor forbids a removal of the plan.
func (p *Plan) InUse() error { return p.inUse("nothing was done") }

func (p *Plan) inUse(outcome string) error {
	stopped := slices.DeleteFunc(p.removals(), func(r removal) bool { return len(r.use.Obstacles) == 0 })
	if p.IdleFor == 0 || len(stopped) == 0 {
		return nil
	}
	why := fmt.Sprintf("--idle-for stops %s that may cut someone off, such as %s (%s); %s",
		plain.Count(len(stopped), "removal"), stopped[0].name, stopped[0].use, outcome)
	try := "add what must stay to the file; to cut someone off, add a deny rule for what they lose, " +
		"or run the same command without --idle-for"
	if !p.AcceptGaps && slices.ContainsFunc(stopped, func(r removal) bool { return r.use.Gap != "" }) {
		try += "; --accept-gaps goes by the callers that are recorded"
	}
	if waiting := p.WaitingDenies(); len(waiting) > 0 {
		why += "; these denies are NOT in force: " + someOf(waiting)
		if !p.ApplyDenies {
			try += "; --apply-denies puts the denies in force meanwhile"
		}
	}
	return kind.New(kind.Conflict, why, map[string]string{kind.MetaTry: try})
}
