package fsm

// MaxDecoys is the most keys that may be marked as decoys. The number is limited because every request that names a key searches these
// marks.
const MaxDecoys = 1000

// decoy marks a key as a trap: no legitimate caller has a reason to use it. The mark is stored separately from the key's record, so that
// the key's revision, history, proofs and exports do not reveal it. A mark may remain after its key is gone. That is harmless, because key
// names are never reused.
type decoy struct {
	Key KeyName `cbor:"1,keyasint,omitempty" level:"3"`
}

// HasDecoys reports whether any key is marked as a decoy.
func (ms Misuses) HasDecoys() bool { return ms.state.decoys.Len() > 0 }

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

// apply sets or removes the decoy mark. Its result, its barrier and its event are the same in both cases, and none of them names the key.
// Otherwise they would reveal which keys are decoys.
func (c SetDecoy) apply(x *execution) error {
	switch {
	case x.state.KeyRecord(c.Name) == nil:
		return refuse(CodeNotFound, "there is no key %q", clip(string(c.Name)))
	case c.Decoy && !x.state.Misuses().Decoy(c.Name) && x.state.decoys.Len() >= MaxDecoys:
		return refuse(CodeLimit, "%d keys are marked as decoys, which is the limit", MaxDecoys)
	}
	// Each node reads the decoy marks from its own copy of the state, so the caller's reply must wait until the change is in force on all
	// nodes.
	if err := x.restrictAll(); err != nil {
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
