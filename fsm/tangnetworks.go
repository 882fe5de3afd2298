package fsm

import (
	"cmp"
	"slices"
	"strings"
)

// ActionSetNetworks changes the networks that a machine's Tang keys answer.
const ActionSetNetworks Action = "key.set-networks"

// SetTangNetworks replaces the networks of both keys of a machine. Their material stays, and so do the bindings of its disks.
type SetTangNetworks struct {
	Name     KeyName  `cbor:"1,keyasint,omitempty"` // of the exchange key
	Networks []string `cbor:"2,keyasint,omitempty"`
}

func (c SetTangNetworks) key() KeyName { return c.Name }

func (c SetTangNetworks) apply(x *execution) error {
	k, err := x.findKey(c.Name)
	if err != nil {
		return err
	}
	if err := k.changeable(); err != nil {
		return err
	}
	if !k.Kind().Allows(ActionSetNetworks) {
		return invalid("key %s is not a machine's Tang key, whose name is %sMACHINE: see conclave tang list", k.Name, TangKeys)
	}
	next := &Tang{Networks: c.Networks}
	if err := cmp.Or(next.check(), x.demand(k.Class, x.deed.Action)); err != nil {
		return err
	}
	keys := []Key{k}
	if signer, _ := x.state.Key(c.Name + TangSigner); signer.Tang != nil {
		if err := x.demand(signer.Class, x.deed.Action); err != nil {
			return err
		}
		keys = append(keys, signer)
	}
	if err := x.restrictAll(); err != nil { // it changes two keys
		return err
	}
	for _, k := range keys {
		detail := strings.TrimSpace(next.detail()) + " before=" + strings.Join(k.Tang.Networks, ",")
		k.Tang, k.Revision = next, x.index
		x.state.setKey(k)
		x.emit(Event{Subject: keySubject(k.Name), SubjectID: string(k.ID), Detail: detail})
	}
	x.result.KeyID = k.ID
	return nil
}

// replay only removes networks. Replicas compare networks as text, so if the change both added and removed
// networks, the restore puts the key on hold instead.
func (c SetTangNetworks) replay(r *restore) Taken {
	within := func(some, all []string) bool {
		return !slices.ContainsFunc(some, func(network string) bool { return !slices.Contains(all, network) })
	}
	switch k := r.livingKey(c.Name); {
	case k == nil || k.Tang == nil || within(k.Tang.Networks, c.Networks):
		return Taken{}
	case within(c.Networks, k.Tang.Networks):
		return r.repeat(keySubject(c.Name), c)
	}
	r.cannot("it replaced the key's networks by " + strings.Join(c.Networks, ",") + ": set them again (conclave tang update)")
	return r.finish(keySubject(c.Name))
}
