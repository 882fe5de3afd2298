package fsm

import "strings"

// ActorOf names an identity of the cluster.
func ActorOf(cluster string, role Role, name string) Actor {
	return Actor("spiffe://" + cluster + "/" + string(role) + "/" + name)
}

// Is reports whether a equals ActorOf(cluster, role, name). It allocates nothing, because every call asks several times.
func (a Actor) Is(cluster string, role Role, name string) bool {
	rest := string(a)
	for _, part := range [...]string{"spiffe://", cluster, "/", string(role), "/"} {
		if !strings.HasPrefix(rest, part) {
			return false
		}
		rest = rest[len(part):]
	}
	return rest == name
}

// parts are empty for an actor that is none of a cluster's.
func (a Actor) parts() (cluster, role, name string) {
	rest, ours := strings.CutPrefix(string(a), "spiffe://")
	if !ours {
		return "", "", ""
	}
	cluster, rest, _ = strings.Cut(rest, "/")
	role, name, _ = strings.Cut(rest, "/")
	return cluster, role, name
}

// Cluster is the id of the cluster that knows the actor. A node that has just started knows it from its caller sooner than from its state.
func (a Actor) Cluster() string { cluster, _, _ := a.parts(); return cluster }

// Role is what the actor is in the cluster.
func (a Actor) Role() Role { _, role, _ := a.parts(); return Role(role) }

// Name is what people call the actor.
func (a Actor) Name() string { _, _, name := a.parts(); return name }

// Resource is what an action is done to, as far as rights depend on it.
type Resource struct {
	Name    KeyName // of a key, also of one that is to be made
	Key     *Key    // nil: none, or there is none of that name
	Holder  Actor   // of a certificate
	Purpose Purpose // of a ceremony

	Class        string            // of a key that is to be made
	Governed     []Scope           // those of the denies that the key gets away from: the caller must be able to remove them
	Into         string            // the class that a key is to move to: no deny may keep the caller from making it there
	Scopes       []Scope           // of grants and lockdowns, which are about many keys
	Also         []Action          // that the command amounts to, and so takes the right to: ActionGrant where the label users gets a name
	Context      map[string]string // of a cipher
	Folder       bool              // Name is a folder, and the right to each of its keys is checked later
	EveryContext bool              // it amounts to a use in any context, so a deny of one context forbids it
}

// noteMove: holds and lockdowns choose keys by class, label and owner. To change these so that the key enters or leaves one takes the right to do that directly.
func (r *Resource) noteMove(s *State, change func(*Key)) {
	if r.Key == nil {
		return
	}
	next := *r.Key
	change(&next)
	if s.cluster.Hold.Holds(r.Key) && !s.cluster.Hold.Holds(&next) {
		r.Also = append(r.Also, ActionOf(ReleaseKeys{}))
	}
	if s.cluster.leavesLockdown(r.Key, &next) {
		r.Also = append(r.Also, ActionOf(LiftLockdown{}))
	}
	if s.cluster.leavesLockdown(&next, r.Key) {
		r.Also = append(r.Also, ActionSuspend)
	}
}

// Custodial reports whether custodians decide alone in ceremonies of this purpose, so that they need no administrator to appoint one.
func (p Purpose) Custodial() bool {
	return p == PurposeRoster || p == PurposeAppointment || p.Changes()
}

// OfKey is the resource that a key is.
func (s *State) OfKey(name KeyName) Resource { return Resource{Name: name, Key: s.KeyRecord(name)} }

// Concerned is what a command is done to.
func (s *State) Concerned(c Command) Resource {
	var r Resource
	if c, ok := c.(interface{ key() KeyName }); ok {
		r = s.OfKey(c.key())
	}
	if c, ok := c.(interface{ holder(*State) Actor }); ok {
		r.Holder = c.holder(s)
	}
	if c, ok := c.(interface{ purpose(*State) Purpose }); ok {
		r.Purpose = c.purpose(s)
	}
	if c, ok := c.(interface{ concerns(*State, *Resource) }); ok {
		c.concerns(s, &r)
	}
	return r
}

// MayReport reports whether a node may say of itself what a command says.
func (s *State) MayReport(from NodeID, c Command) bool {
	report, ok := c.(interface{ by(*State, NodeID) bool })
	return ok && report.by(s, from)
}

func (s *State) deals(n NodeID, id CeremonyID) bool {
	c, _ := s.Ceremonies().Get(id)
	return c.Dealer == n
}
