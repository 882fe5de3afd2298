package fsm

// MaxDecoys bounds the keys that are marked as decoys. Each request that names a key looks up that key's mark.
const MaxDecoys = 1000

// decoy marks a key that no caller has a reason to use. The mark is stored apart from the key's record, so that no revision, history,
// proof or export gives the decoy away. Names are never reused, so a mark may outlive its key.
type decoy struct {
	Key KeyName `cbor:"1,keyasint,omitempty" level:"3"`
}

// AnyDecoy reports whether any key is marked as a decoy.
func (ms Misuses) AnyDecoy() bool { return ms.state.decoys.Len() > 0 }

// Decoy reports whether a key is marked as a decoy.
func (ms Misuses) Decoy(name KeyName) bool {
	_, is := ms.state.decoys.Get(name)
	return is
}

// SetDecoy marks a key as a decoy, or removes the mark.
type SetDecoy struct {
	Name  KeyName `cbor:"1,keyasint,omitempty"`
	Decoy bool    `cbor:"2,keyasint,omitempty"`
}

func (c SetDecoy) key() KeyName { return c.Name }

// apply has the same result, barrier and event whether it sets or removes the mark, and none of them names the key. Otherwise they
// would reveal which keys are decoys.
func (c SetDecoy) apply(x *execution) error {
	switch {
	case x.state.KeyRecord(c.Name) == nil:
		return refuse(CodeNotFound, "there is no key %q", clip(string(c.Name)))
	case c.Decoy && !x.state.Misuses().Decoy(c.Name) && x.state.decoys.Len() >= MaxDecoys:
		return refuse(CodeLimit, "%d keys are marked as decoys, which is the limit", MaxDecoys)
	}
	if err := x.restrictAll(); err != nil { // each node reads the marks from its own state, so the answer waits for all of them
		return err
	}
	if c.Decoy {
		x.state.decoys.Set(c.Name, &decoy{c.Name})
	} else {
		x.state.decoys.Delete(c.Name)
	}
	x.emit(Event{Subject: clusterSubject})
	return nil
}
