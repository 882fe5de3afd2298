package kmip

import (
	"context"
	"errors"
	"slices"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/kmip/ttlv"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// onlyIfNamed reports whether an attribute is left out of "all attributes", because PyKMIP cannot decode an answer that has it.
func (b *batch) onlyIfNamed(name string) bool {
	return name == attrLink || name == attrRevocation || name == attrDigest && b.minor == 0
}

// getAttributes leaves out what the object does not have (§4.12).
func (b *batch) getAttributes(ctx context.Context, payload ttlv.Item) ([]ttlv.Item, error) {
	k, err := b.describe(ctx, payload)
	if errors.Is(err, errNoObject) || fsm.StateNamed(k.GetState()) == fsm.StateDestroyScheduled {
		b.reportIfScheduled(ctx, payload)
	}
	if err != nil {
		return nil, err
	}
	place := map[string]int{} // in the request, from 1
	for name := range payload.All(ttlv.TagAttributeName) {
		if place[name.Text()] == 0 {
			place[name.Text()] = len(place) + 1
		}
	}
	if o := k.GetObject(); place[attrLink] != 0 && o.GetReplaces() != "" { // clients know an imported object by another identifier
		if replaced, err := b.objects.GetObject(ctx, &vaultpb.ObjectRequest{Key: o.GetReplaces()}); err == nil {
			o.Replaces = identifierOf(replaced.GetKey()).Text()
		}
	}
	all := slices.DeleteFunc(attributesOf(k, b.minor), func(a attribute) bool {
		return place[a.name] == 0 && (len(place) > 0 || b.onlyIfNamed(a.name))
	})
	slices.SortStableFunc(all, func(a, b attribute) int { return place[a.name] - place[b.name] })
	fields := []ttlv.Item{identifierOf(k)}
	for _, a := range all {
		fields = append(fields, a.item())
	}
	return fields, nil
}

// reportIfScheduled has a request count as a call for its object, if that awaits destruction. Some databases read the state first, and
// fetch only an active key. A search for the identifier misses such an object, and the vault reports that.
func (b *batch) reportIfScheduled(ctx context.Context, payload ttlv.Item) {
	if id, err := b.target(payload); err == nil {
		_, _ = b.objects.LocateObjects(ctx, &vaultpb.LocateObjectsRequest{Id: id}) // the client gets the answer to its own request
	}
}

func (b *batch) getAttributeList(ctx context.Context, payload ttlv.Item) ([]ttlv.Item, error) {
	k, err := b.describe(ctx, payload)
	if err != nil {
		return nil, err
	}
	fields, listed := []ttlv.Item{identifierOf(k)}, map[string]bool{}
	for _, a := range attributesOf(k, b.minor) {
		if !listed[a.name] {
			fields, listed[a.name] = append(fields, ttlv.Text(ttlv.TagAttributeName, a.name)), true
		}
	}
	return fields, nil
}

// maxConflicts bounds how often a change is made again because another client changed the object first.
const maxConflicts = 32

// onCurrent calls change with the object as it is now, and again if the object has changed meanwhile.
func (b *batch) onCurrent(ctx context.Context, payload ttlv.Item, change func(*vaultpb.Key) error) error {
	for try := 1; ; try++ {
		k, err := b.describe(ctx, payload)
		if err == nil {
			err = change(k)
		}
		if kind.Of(err) != kind.Conflict || try == maxConflicts {
			return err
		}
	}
}

// update lets edit change what clients can set of an object. The answer is the identifier, and the item that edit returns.
func (b *batch) update(
	ctx context.Context, payload ttlv.Item, edit func(*vaultpb.UpdateObjectRequest) (ttlv.Item, error),
) (fields []ttlv.Item, err error) {
	err = b.onCurrent(ctx, payload, func(k *vaultpb.Key) error {
		o := k.GetObject()
		u := &vaultpb.UpdateObjectRequest{
			RequestId: newRequestID(), Key: k.GetId(), Revision: o.GetRevision(),
			Attributes: o.GetAttributes(), ActivateAt: o.GetActivateAt(), DeactivateAt: o.GetDeactivateAt(),
		}
		echo, err := edit(u)
		if err == nil {
			_, err = b.objects.UpdateObject(ctx, u)
		}
		fields = []ttlv.Item{identifierOf(k), echo}
		return err
	})
	return fields, err
}

// dateIn returns the field of an update that holds an attribute; nil if the attribute is not one of the two dates.
func dateIn(u *vaultpb.UpdateObjectRequest, name string) **timestamppb.Timestamp {
	return map[string]**timestamppb.Timestamp{attrActivation: &u.ActivateAt, attrDeactivation: &u.DeactivateAt}[name]
}

// instance finds the stored instance of an attribute.
func instance(u *vaultpb.UpdateObjectRequest, a attribute) int {
	return slices.IndexFunc(u.GetAttributes(), func(have *vaultpb.ObjectAttribute) bool {
		return have.GetName() == a.name && have.GetIndex() == a.index
	})
}

func (b *batch) addAttribute(ctx context.Context, payload ttlv.Item) ([]ttlv.Item, error) {
	return b.update(ctx, payload, func(u *vaultpb.UpdateObjectRequest) (_ ttlv.Item, err error) {
		a := attributeOf(payload.Find(ttlv.TagAttribute))
		switch date := dateIn(u, a.name); {
		case date == nil:
			u.Attributes, a, err = added(u.GetAttributes(), a)
		case *date != nil:
			err = fail(ttlv.IllegalOperation, "attribute %q has a value already: modify it", a.name)
		default:
			*date, err = a.date()
		}
		return a.item(), err
	})
}

// modifyAttribute also sets an Activation Date or a Deactivation Date that had no value.
func (b *batch) modifyAttribute(ctx context.Context, payload ttlv.Item) ([]ttlv.Item, error) {
	a := attributeOf(payload.Find(ttlv.TagAttribute))
	return b.update(ctx, payload, func(u *vaultpb.UpdateObjectRequest) (_ ttlv.Item, err error) {
		if date := dateIn(u, a.name); date != nil {
			*date, err = a.date()
			return a.item(), err
		}
		pb, err := a.toPB()
		if err != nil {
			return ttlv.Item{}, err
		}
		i := instance(u, a)
		if i < 0 {
			return ttlv.Item{}, fail(ttlv.InvalidField, "the object has no attribute %.64q with index %d: add it", a.name, a.index)
		}
		u.Attributes[i] = pb
		return a.item(), nil
	})
}

// deleteAttribute leaves the indexes of the other instances as they are (§2.1.1).
func (b *batch) deleteAttribute(ctx context.Context, payload ttlv.Item) ([]ttlv.Item, error) {
	a := attributeOf(payload)
	return b.update(ctx, payload, func(u *vaultpb.UpdateObjectRequest) (ttlv.Item, error) {
		i := instance(u, a)
		switch {
		case a.isDerived():
			return ttlv.Item{}, fail(ttlv.PermissionDenied, "attribute %q cannot be deleted", a.name)
		case i < 0:
			return ttlv.Item{}, fail(ttlv.ItemNotFound, "the object has no attribute %.64q with index %d", a.name, a.index)
		}
		deleted := attributeFromPB(u.GetAttributes()[i])
		u.Attributes = slices.Delete(u.Attributes, i, i+1)
		return deleted.item(), nil
	})
}
