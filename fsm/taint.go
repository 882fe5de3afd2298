package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Taint is what the material of a compromised version is known by. The event of the compromise has it, and a restored cluster keeps those of the versions that it has lost.
// It tells nothing of a secret: it takes the master to test a guess. The wrapped key itself would outlive its destruction in the log.
type Taint struct {
	Version    Version `cbor:"1,keyasint,omitempty"`
	Hash       []byte  `cbor:"2,keyasint,omitempty"` // see materialHash; nil: the version was destroyed before
	Generation uint32  `cbor:"3,keyasint,omitempty"` // of the master under which a secret key has this hash; 0: it is that of a public half
	Partner    bool    `cbor:"4,keyasint,omitempty"` // only the public half was here, see Stolen
}

// logTaints puts them into the command of a compromise's event. Those of MaxVersions versions fit into maxRestriction.
func (c ChangeKey) logTaints(x *execution, k Key, fit []Version) {
	if c.meaning() != ActionCompromise {
		return
	}
	for _, n := range fit {
		v := k.Versions[n-1]
		t := Taint{Version: n, Hash: v.compromised(c, x.state.now).Tainted, Partner: k.PublicOnly}
		if c.onlyRefusesSignatures(v) { // its material may be gone
			t.Hash = v.Tainted
		}
		if len(v.PublicKey) == 0 {
			t.Generation = v.Generation
		}
		c.Taints = append(c.Taints, t)
	}
	x.command = must(EncodeCommand(c))
}

// replayCompromise replays a compromise for the versions that are here, and keeps the hashes of those that are lost.
func (c ChangeKey) replayCompromise(r *restore) Taken {
	s, k := r.state, r.state.KeyRecord(c.Name)
	c.OccurredAt = cmp.Or(c.OccurredAt, min(r.first, s.now))
	r.entry.Command = c // the next restore hears of the first date
	taken := c.replayTransition(r)
	var kept int
	for _, t := range c.Taints {
		_, tainted := s.tainted.Get(string(t.Hash))
		was, _ := s.lostTaints.Get(string(t.Hash))
		if len(t.Hash) == 0 || tainted && !k.lacks(t.Version) || was != nil && (t.Partner || !was.Partner) {
			continue
		}
		s.lostTaints.Set(string(t.Hash), &t)
		kept++
	}
	if kept > 0 {
		r.emit(Event{
			Action: "key.hold", Subject: keySubject(c.Name), Detail: fmt.Sprintf("versions=%d", kept), Command: r.encoded(),
			Reason: "versions that were compromised are lost: their hashes are kept against an import",
		})
	}
	if unknown := c.unrecognised(s, k); unknown != "" {
		taken.Applied = false
		taken.Why = strings.TrimPrefix(taken.Why+"; "+unknown+", so the cluster would not refuse it: do not import it again", "; ")
	} else if kept > 0 && taken.Held == "" {
		taken.Applied = true
	}
	return taken
}

// unrecognised says which lost versions an import would bring back, and why; empty: none. The key is nil if all of it is lost.
func (c ChangeKey) unrecognised(s *State, k *Key) string {
	if len(c.Taints) == 0 && (k == nil || c.Version != 0 && k.lacks(c.Version)) {
		return "what was compromised is not in the backup, and the log does not say what it is known by"
	}
	var all []string
	tell := func(why string, applies func(Taint) bool) {
		var versions []string
		for _, t := range c.Taints {
			if k.lacks(t.Version) && applies(t) {
				versions = append(versions, fmt.Sprint(t.Version))
			}
		}
		if len(versions) > 0 {
			all = append(all, "version "+strings.Join(versions, ", ")+" is not in the backup, and "+why)
		}
	}
	tell("was destroyed before its compromise was reported", func(t Taint) bool { return len(t.Hash) == 0 })
	tell("is a secret key that is known only under another master", func(t Taint) bool {
		return len(t.Hash) > 0 && !slices.Contains([]uint32{0, s.cluster.MasterGeneration}, t.Generation)
	})
	return strings.Join(all, "; ")
}

// lacks reports whether there is no such key, or it has no such version.
func (k *Key) lacks(n Version) bool { return k == nil || int(n) > len(k.Versions) }
