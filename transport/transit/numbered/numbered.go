// Package numbered reads KMIP objects as MariaDB's keys, each of which has a number and versions. The KV routes of Vault's API and
// the commands that create and rotate these keys share it.
//
// A key is the object whose name is the number. That object is the latest version, and those that it has replaced are the earlier ones.
// A database stores version numbers in its pages, so a number must never come to mean other bytes. It is therefore counted only from
// the first object, or from one that has recorded its own number, and never from the oldest one that still exists.
package numbered

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/kmip/ttlv"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// maxObjects bounds the objects at and below a folder, because each request lists them.
const maxObjects, pageSize = 10_000, 1000

// SystemKey is the key that MariaDB needs to start, and that tables use unless they name another.
const SystemKey = "1"

// IsNumber reports whether a name is a key's number, as MariaDB writes it.
func IsNumber(name string) bool {
	n, err := strconv.ParseUint(name, 10, 32)
	return err == nil && strconv.FormatUint(n, 10) == name
}

// Folder has the objects that the caller may see directly in a folder.
type Folder struct {
	name    string
	objects map[string]*vaultpb.Key // by identifier
}

// Read lists a folder. It sees every change that was acknowledged before, so it needs a leader.
func Read(ctx context.Context, keys vaultpb.KeysClient, name string) (Folder, error) {
	f := Folder{name, map[string]*vaultpb.Key{}}
	q := &vaultpb.ListKeysRequest{Prefix: name + "/", Kinds: []string{"kmip-object"}, PageSize: pageSize}
	for listed := 0; listed <= maxObjects; {
		page, err := keys.ListKeys(ctx, q)
		for _, k := range page.GetItems() {
			if listed++; k.GetObject() != nil && fsm.KeyName(k.GetName()).Folder() == name {
				f.objects[k.GetId()] = k
			}
		}
		if q.PageToken = page.GetNextPageToken(); q.GetPageToken() == "" {
			return f, err
		}
	}
	return f, kind.New(kind.InvalidArgument,
		fmt.Sprintf("folder %s has more than %d objects: give the database a folder of its own", name, maxObjects), nil)
}

// Empty reports whether the folder has no object of any name.
func (f Folder) Empty() bool { return len(f.objects) == 0 }

// HasKeys reports whether an object is named by a number, even if it is scheduled for destruction.
func (f Folder) HasKeys() bool {
	return len(f.named(IsNumber, lasting))+len(f.named(IsNumber, scheduled)) > 0
}

// Scheduled returns the objects that Latest would find for a number if they were not scheduled for destruction, and their earlier
// versions that are scheduled too.
func (f Folder) Scheduled(number string) (all []*vaultpb.Key) {
	for _, k := range f.named(func(name string) bool { return name == number }, scheduled) {
		all = append(all, k)
		latest, _ := f.versionOf(k) // a key whose versions cannot be counted has none that a database could ask for
		for _, v := range f.Versions(latest) {
			if v.Key != k && scheduled(v.Key) {
				all = append(all, v.Key)
			}
		}
	}
	return all
}

// lasting reports whether clients can find an object.
func lasting(k *vaultpb.Key) bool {
	return k.GetObject().GetDestroyedAt() == nil && !fsm.StateNamed(k.GetState()).Doomed()
}

func scheduled(k *vaultpb.Key) bool { return fsm.StateNamed(k.GetState()) == fsm.StateDestroyScheduled }

// named returns the objects that have a wanted name, and that match.
func (f Folder) named(wanted func(string) bool, matches func(*vaultpb.Key) bool) (found []*vaultpb.Key) {
	is := func(a *vaultpb.ObjectAttribute) bool {
		return a.GetName() == fsm.AttributeName && wanted(string(a.GetValue()))
	}
	for _, k := range f.objects {
		if matches(k) && slices.ContainsFunc(k.GetObject().GetAttributes(), is) {
			found = append(found, k)
		}
	}
	return found
}

// Version is one version of a key.
type Version struct {
	Key    *vaultpb.Key // of its object
	Number uint32       // from 1
	first  string       // identifier of version 1
}

// Latest returns the latest version of the key with a number.
func (f Folder) Latest(number string) (Version, error) {
	found := f.named(func(name string) bool { return name == number }, lasting)
	switch {
	case len(found) == 0:
		return Version{}, f.refuse(kind.NotFound, "has no object named %s, or you have no access to it", number)
	case len(found) > 1:
		return Version{}, f.refuse(kind.Conflict, "has %d objects named %s, and only one of them can be the key", len(found), number)
	}
	v, known := f.versionOf(found[0])
	if !known {
		return Version{}, f.refuse(kind.KeyState, "lacks an earlier version of key %s, without which the later ones cannot be counted", number)
	}
	return v, nil
}

// NeededToStart reports whether an object is version 1 of the system key, which the server needs however often the key is rotated.
func (f Folder) NeededToStart(k *vaultpb.Key) bool {
	latest, err := f.Latest(SystemKey)
	return err == nil && latest.first == k.GetId()
}

// Earlier returns a version of the key whose latest version is given.
func (f Folder) Earlier(latest Version, number uint32) (Version, error) {
	v := latest
	for ; v.Key != nil && v.Number > number; v.Number-- {
		v.Key = f.objects[v.Key.GetObject().GetReplaces()]
	}
	if v.Key != nil && v.Number == number {
		return v, nil
	}
	var found []Version // a version between the two is erased, so the links end there
	for _, k := range f.objects {
		if v, known := f.versionOf(k); known && v.first == latest.first && v.Number == number && number < latest.Number {
			found = append(found, v)
		}
	}
	if len(found) != 1 {
		return Version{}, f.refuse(kind.NotFound, "has no version %d of this key, or you have no access to it", number)
	}
	return found[0], nil
}

// Versions returns, in ascending order, every version for which Earlier succeeds.
func (f Folder) Versions(latest Version) (all []Version) {
	// The numbers come from the objects, because a client can record any number in the latest one.
	numbers := map[uint32]bool{}
	for v := latest; v.Key != nil && v.Number > 0; v.Number-- {
		numbers[v.Number] = true
		v.Key = f.objects[v.Key.GetObject().GetReplaces()]
	}
	for _, k := range f.objects {
		if v, known := f.versionOf(k); known && v.first == latest.first {
			numbers[v.Number] = true
		}
	}
	for _, number := range slices.Sorted(maps.Keys(numbers)) {
		if v, err := f.Earlier(latest, number); err == nil {
			all = append(all, v)
		}
	}
	return all
}

func (f Folder) refuse(k kind.Kind, format string, args ...any) error { // any: as fmt takes them
	return kind.New(k, fmt.Sprintf("folder %.200q ", f.name)+fmt.Sprintf(format, args...),
		map[string]string{kind.MetaTry: "conclave kmip list"})
}

// versionOf follows the links back to the first object, or to one that has a record of its version.
func (f Folder) versionOf(k *vaultpb.Key) (Version, bool) {
	for at, steps := k, uint32(0); at != nil && int(steps) < len(f.objects); steps++ {
		o := at.GetObject()
		if o.GetReplaces() == "" {
			return Version{k, 1 + steps, at.GetId()}, true
		}
		if number, first, ok := recorded(o); ok {
			return Version{k, number + steps, first}, true
		}
		at = f.objects[o.GetReplaces()]
	}
	return Version{}, false
}

// versionAttribute has the text "VERSION FIRST REPLACED". KMIP's ReKey copies attributes, and the identifier of the replaced object
// tells such a copy from the original.
const versionAttribute = "x-conclave-version"

func recorded(o *vaultpb.Object) (number uint32, first string, ok bool) {
	for _, a := range o.GetAttributes() {
		if fields := strings.Fields(string(a.GetValue())); a.GetName() == versionAttribute && len(fields) == 3 && fields[2] == o.GetReplaces() {
			n, err := strconv.ParseUint(fields[0], 10, 31)
			return uint32(n), fields[1], err == nil && n > 1
		}
	}
	return 0, "", false
}

// Next returns the request that generates the version after this one. It is refused if the key has been rotated since it was read.
func (v Version) Next() *vaultpb.CreateObjectRequest {
	o := v.Key.GetObject()
	attributes := slices.DeleteFunc(slices.Clone(o.GetAttributes()), func(a *vaultpb.ObjectAttribute) bool {
		return a.GetName() == versionAttribute
	})
	record := fmt.Appendf(nil, "%d %s %s", v.Number+1, v.first, v.Key.GetId())
	return &vaultpb.CreateObjectRequest{
		Replaces: v.Key.GetId(), ReplacesRevision: o.GetRevision(), Content: o.GetContent(), ActivateAt: o.GetActivateAt(),
		Attributes: append(attributes, &vaultpb.ObjectAttribute{Name: versionAttribute, Type: uint32(ttlv.TypeText), Value: record}),
	}
}
