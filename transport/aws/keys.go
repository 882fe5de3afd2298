package aws

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/google/uuid"
	lru "github.com/hashicorp/golang-lru/v2"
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

// key is what never changes about a key, since names and ids are not reused.
type key struct {
	id, name  string
	algorithm hsm.Algorithm
	derived   bool
	// primary is the version that was seen last. It is only a guess.
	primary atomic.Uint32
}

// cachedKeys bounds a protocol's cache. A key beyond it costs one more call.
const cachedKeys = 8192

// catalog finds keys.
type catalog struct {
	keys  vaultpb.KeysClient
	cache *lru.Cache[reference, *key]
}

func newCatalog(conn grpc.ClientConnInterface) catalog {
	cache, err := lru.New[reference, *key](cachedKeys)
	if err != nil {
		panic(err) // of a constant size
	}
	return catalog{vaultpb.NewKeysClient(conn), cache}
}

// errNoKey is one answer for a key that does not exist, is destroyed, or is not the caller's to know.
var errNoKey = kind.New(kind.NotFound, "there is no such key, or you have no permission for it", nil)

// resolve asks about a key as the caller.
func (c catalog) resolve(ctx context.Context, ref reference, bound map[string]string) (*vaultpb.ResolveKeyReply, error) {
	if ref == (reference{}) {
		return nil, errNoKey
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

// with calls do with the key of a use. The cache is shared by all callers, so do must call the API before it succeeds. If it fails,
// the key is resolved again: only a caller who may know the key hears more than errNoKey.
func (c catalog) with(ctx context.Context, u use, do func(*key) error) error {
	k, cached := c.cache.Get(u.key)
	if !cached {
		found, err := c.resolve(ctx, u.key, u.bound)
		if err != nil {
			return err
		}
		k = &key{id: found.GetId(), name: found.GetName(), algorithm: hsm.Algorithm(found.GetAlgorithm()), derived: found.GetDerived()}
		k.primary.Store(found.GetPrimaryVersion())
		c.cache.Add(u.key, k)
	}
	err := do(k)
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
