package fsm

import (
	"cmp"
	"slices"
	"strings"
)

// ActionSetNetworks changes the networks from which clients may use a machine's Tang keys.
const ActionSetNetworks Action = "key.set-networks"

// SetTangNetworks replaces the list of allowed networks in both of a machine's Tang keys. The key material does not change, so the
// machine's disks stay bound to the keys.
type SetTangNetworks struct {
	Name     KeyName  `cbor:"1,keyasint,omitempty"` // the name of the machine's exchange key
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
	// The command changes two keys, so it opens a barrier that is not tied to one key.
	if err := x.restrictAll(); err != nil {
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

// replay repeats the change in a restore, but only if the change does nothing but remove networks. Replicas compare networks as text, and
// cannot tell whether one contains another. If the change both added and removed networks, the restore therefore puts the key on hold
// instead.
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
