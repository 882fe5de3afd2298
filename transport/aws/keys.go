package aws

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/google/uuid"
	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// reference names a key by its name or by its id. The zero reference names none.
type reference struct{ name, id string }

func byName(name string) reference {
	if fsm.ValidKeyName(name) != nil {
		return reference{}
	}
	return reference{name: name}
}

func byID(id string) reference {
	const length = 36 // uuid accepts other forms too
	if len(id) != length || uuid.Validate(id) != nil {
		return reference{}
	}
	return reference{id: strings.ToLower(id)}
}

// key is what a protocol must know of a key before it calls the API.
type key struct {
	id, name  string
	algorithm hsm.Algorithm
	kind      *fsm.KeyKind
	// primary is only a guess, because this node may be behind.
	primary uint32
}

// catalog finds keys.
type catalog struct {
	keys  vaultpb.KeysClient
	state func() *fsm.State
}

func newCatalog(conn grpc.ClientConnInterface, state func() *fsm.State) catalog {
	return catalog{vaultpb.NewKeysClient(conn), state}
}

// local looks a key up in this node's state, for any caller. It returns nil if the node does not know it yet.
func (c catalog) local(ref reference) *fsm.Key {
	if ref.id != "" {
		return c.state().KeyRecordByID(fsm.KeyID(ref.id))
	}
	return c.state().KeyRecord(fsm.KeyName(ref.name))
}

// find returns a key without checking the caller's rights, if this node knows it. The use itself is then what the API refuses and logs.
func (c catalog) find(ctx context.Context, u use) (*key, error) {
	if k := c.local(u.key); k != nil && !k.Destroyed() {
		return &key{string(k.ID), string(k.Name), hsm.Algorithm(k.Algorithm), k.Kind(), uint32(k.Primary)}, nil
	}
	k, err := c.resolve(ctx, u.key, u.bound)
	if err != nil {
		return nil, err
	}
	return &key{k.GetId(), k.GetName(), hsm.Algorithm(k.GetAlgorithm()), fsm.KindNamed(k.GetKind()), k.GetPrimaryVersion()}, nil
}

// errNoKey is one answer for a key that does not exist, is destroyed, or is not the caller's to know.
var errNoKey = kind.New(kind.NotFound, "there is no such key, or you have no permission for it", nil)

// resolve asks about a key as the caller.
func (c catalog) resolve(ctx context.Context, ref reference, bound map[string]string) (*vaultpb.ResolveKeyReply, error) {
	if ref == (reference{}) {
		return nil, errNoKey
	}
	if k := c.local(ref); k != nil { // the usage log files a refusal under the key's name
		ref = reference{name: string(k.Name)}
	}
	found, err := c.keys.ResolveKey(ctx, &vaultpb.ResolveKeyRequest{Name: ref.name, Id: ref.id, Context: bound})
	if k := kind.Of(err); k == kind.Denied || k == kind.NotFound || err == nil && fsm.StateNamed(found.GetState()).Destroyed() {
		return nil, errNoKey
	}
	return found, err
}

// use is what a request wants to do with a key.
type use struct {
	key    reference
	action fsm.Action
	bound  map[string]string // its encryption context
	// explain names the refusal of a use that the key supports, given the key's present condition.
	explain func(err error, now *vaultpb.ResolveKeyReply, action fsm.Action) error
}

// with calls do with the key of a use. Finding it takes no right, so do must call the API before it succeeds. If it fails,
// the key is resolved as the caller: only a caller who may know the key hears more than errNoKey.
func (c catalog) with(ctx context.Context, u use, do func(*key) error) error {
	k, err := c.find(ctx, u)
	if err != nil {
		return err
	}
	err = do(k)
	if _, named := errors.AsType[*exception](err); !named && !slices.Contains(aboutTheKey, kind.Of(err)) {
		return err
	}
	now, hidden := c.resolve(ctx, u.key, u.bound)
	switch {
	case hidden != nil:
		return hidden
	case !slices.Contains(now.GetSupported(), string(u.action)):
		return raise(invalidKeyUsage, "key %s cannot be used for %s: its algorithm is %s, or it is reserved for another purpose",
			k.name, u.action, k.algorithm)
	}
	return u.explain(err, now, u.action)
}

// aboutTheKey are the kinds of error that depend on which key was named.
var aboutTheKey = []kind.Kind{kind.Denied, kind.NotFound, kind.KeyState, kind.InvalidArgument, kind.NotVerified, kind.Unsupported}
