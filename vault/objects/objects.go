// Package objects stores the secrets of KMIP clients and hands them out: see fsm.Object. Each secret is encrypted under a key of its
// own, so the guard checks and records a fetch like any other use of a key. The protocol is in transport/kmip.
package objects

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"net/netip"
	"sync"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/seal"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

// Config has the parts of a node that a Store works with. Every field is needed.
type Config struct {
	Control *control.Plane
	Seal    *seal.Keeper
	Guard   *guard.Guard
	Token   hsm.Token
	// NoteAddress is told from where each caller shows a certificate. It does not block.
	NoteAddress func(serial string, from netip.Addr)
	// NewKeyID returns the ID for a new key, and Generate makes its wrapped material in this node's token.
	NewKeyID func() fsm.KeyID
	Generate func(ctx context.Context, name fsm.KeyName, b hsm.Binding, exportable bool) (fsm.Material, error)
	// Written waits until a write is in force, and returns the key with the index of the state that it is from.
	Written func(ctx context.Context, name fsm.KeyName, r fsm.Result) (fsm.Key, uint64, error)
}

// Store creates, finds, changes and fetches objects. A ref is an object's identifier, or the name of its key.
//
// Only a node that serves keys answers, even where it would need no key. A database takes "not found" for the truth, and may then
// make a new key over its old data.
type Store struct {
	cfg         Config
	warnedOfCBC sync.Map // has the fsm.KeyID of each object that warnOfCBC has logged
}

// New returns the Store of a node.
func New(cfg Config) *Store { return &Store{cfg: cfg} }

// MaxLocated bounds the identifiers in one answer.
const MaxLocated = 100_000

// NewObject is what a caller asks for.
type NewObject struct {
	Folder string // empty: see homeFolder
	fsm.Content
	// Secret is empty if the node is to generate it. It stays out of the request's hash, which the state keeps: it may be a password.
	Secret                   []byte `json:"-"`
	Attributes               []fsm.Attribute
	ActivateAt, DeactivateAt fsm.Time
	// Replaces is the ref of the object that is rekeyed, at Revision; empty: none.
	Replaces string
	Revision uint64
}

func (n NewObject) validate() error {
	const leastBits, mostBits = 128, 1024
	switch {
	case len(n.Secret) > fsm.MaxObjectBytes:
		return fmt.Errorf("%w: the secret has %d bytes; the limit is %d", control.ErrInvalid, len(n.Secret), fsm.MaxObjectBytes)
	case len(n.Secret) == 0 && (n.Bits < leastBits || n.Bits > mostBits || n.Bits%8 != 0):
		return fmt.Errorf("%w: a generated key has %d to %d bits in whole bytes, not %d", control.ErrInvalid, leastBits, mostBits, n.Bits)
	}
	return nil
}

// Create generates or registers a secret, and returns its key once it is committed.
func (o *Store) Create(ctx context.Context, c policy.Principal, id fsm.RequestID, n NewObject) (fsm.Key, uint64, error) {
	plane := o.cfg.Control
	s, err := o.current(ctx, c)
	if err != nil {
		return fsm.Key{}, 0, err
	}
	create, old := fsm.CreateObject{ID: o.cfg.NewKeyID(), Folder: n.Folder}, fsm.Key{}
	if n.Replaces != "" {
		old, _, err = o.Get(ctx, c, n.Replaces)
		create.Folder = old.Name.Folder()
	} else if n.Folder == "" {
		create.Folder, err = homeFolder(s, c)
	}
	if err != nil {
		return fsm.Key{}, 0, err
	}
	command := func() fsm.Command {
		if n.Replaces != "" {
			return fsm.RekeyObject{Name: old.Name, Revision: n.Revision, Next: create}
		}
		return create
	}
	if err := plane.Authorize(ctx, c, fsm.ActionOf(command()), s.Concerned(command())); err != nil { // before the HSM works
		return fsm.Key{}, 0, err
	}
	if err := o.seal(ctx, &create, n); err != nil {
		return fsm.Key{}, 0, err
	}
	r, err := plane.Write(ctx, c, id, n, command())
	if err != nil {
		return fsm.Key{}, 0, err
	}
	k, _ := plane.State().KeyByID(r.KeyID) // of a repeated request, the first one's
	return o.cfg.Written(ctx, k.Name, r)
}

// homeFolder is where a caller's new objects go. It refuses to guess: a replica might not see the other folder.
func homeFolder(s *fsm.State, c policy.Principal) (string, error) {
	folders := policy.RankedFolders(s, c, fsm.ActionCreateObject)[0]
	if len(folders) > 1 {
		return "", fmt.Errorf("%w: your grants allow %s in several folders (%s and %s), and the request names none: "+
			"ask an administrator to leave one", control.ErrInvalid, fsm.ActionCreateObject, folders[0], folders[1])
	}
	return string(folders[0]), nil
}

// seal generates the key of a new object, and encrypts the secret with it.
func (o *Store) seal(ctx context.Context, c *fsm.CreateObject, n NewObject) (err error) {
	if err := n.validate(); err != nil {
		return err
	}
	token, secret := o.cfg.Token, n.Secret
	c.Object = fsm.Object{
		Content: n.Content, LongNonce: token.Info().GCM.LongNonce, Registered: len(secret) > 0,
		Attributes: n.Attributes, ActivateAt: n.ActivateAt, DeactivateAt: n.DeactivateAt,
	}
	if !c.Object.Registered {
		secret = make([]byte, n.Bits/8)
		defer clear(secret)
		if err := token.Random(secret); err != nil {
			return err
		}
		digest := sha256.Sum256(secret)
		c.Object.Digest = digest[:]
	}
	name := fsm.KeyName(c.Folder + "/" + cmp.Or(c.Object.Identifier, string(c.ID)))
	binding := hsm.Binding{KeyID: string(c.ID), Version: 1, Algorithm: fsm.ObjectAlgorithm}
	if c.Material, err = o.cfg.Generate(ctx, name, binding, false); err != nil {
		return err
	}
	c.Object.Sealed, err = o.cfg.Guard.EncryptUnborn(ctx, name, c.ID, fsm.ObjectAlgorithm, c.Material, secret, objectAAD)
	return err
}

// objectAAD needs no identifier, because each object has a key of its own. It is stored in every tag, and must not change.
var objectAAD = []byte("conclave kmip object 1")

// Fetched is an object's secret.
type Fetched struct {
	ID fsm.KeyID // see fsm.Key.ObjectIdentifier
	fsm.Content
	Secret []byte
	Index  uint64
}

// Fetch hands a secret out. It is a use of the object's key like any other.
func (o *Store) Fetch(ctx context.Context, c policy.Principal, ref string) (Fetched, error) {
	policy.Note(ctx, fsm.OpFetch)
	k, err := o.find(ctx, c, ref)
	if err != nil {
		return Fetched{}, err
	}
	req := guard.Request{Caller: c, Op: fsm.OpFetch, Name: k.Name}
	if k.PrimaryVersion().State == fsm.StateCompromised { // KMIP has no field for the reason of an exception; the right is still needed
		req.Reason = "KMIP Get of a compromised object"
	}
	var secret []byte
	sel, err := o.cfg.Guard.Use(ctx, req, func(ctx context.Context, key guard.Key, s guard.Selected) (err error) {
		open := key.Decrypt
		if s.Key.Object.LongNonce {
			open = key.DecryptLongNonce
		}
		clear(secret) // of an earlier try
		secret, err = open(ctx, s.Key.Object.Sealed, objectAAD)
		return err
	})
	if err != nil {
		clear(secret)
		return Fetched{}, err
	}
	return Fetched{ID: fsm.KeyID(sel.Key.ObjectIdentifier()), Content: sel.Key.Object.Content, Secret: secret, Index: sel.Index}, nil
}

// find returns the key of a ref, of any kind, without checking access. It asks the leader before it says that there is none.
func (o *Store) find(ctx context.Context, c policy.Principal, ref string) (*fsm.Key, error) {
	o.noteCaller(c)
	if k, _ := keyOf(o.cfg.Control.State(), c, ref); k != nil && k.Object != nil {
		return k, nil
	}
	s, err := o.current(ctx, c)
	if err != nil {
		return nil, err
	}
	if k, err := keyOf(s, c, ref); k != nil || err != nil {
		return k, err
	}
	return nil, cmp.Or(policy.Authorize(s, c, fsm.ReadKey, s.OfKey(fsm.KeyName(ref))), noObject(ref))
}

// keyOf returns nil if a ref names no key. It refuses to choose between two imported objects, whose bytes differ.
func keyOf(s *fsm.State, c policy.Principal, ref string) (*fsm.Key, error) {
	if k := s.KeyRecordByID(fsm.KeyID(ref)); k != nil {
		return k, nil
	}
	switch imported := policy.ImportedObjects(s, c, ref); len(imported) {
	case 0:
		return s.KeyRecord(fsm.KeyName(ref)), nil
	case 1:
		return imported[0], nil
	default:
		return nil, fmt.Errorf("%w: your grants cover both %s and %s, which were imported under the same identifier: "+
			"ask an administrator to leave one", control.ErrInvalid, imported[0].Name, imported[1].Name)
	}
}

func noObject(ref string) error {
	return fmt.Errorf("%w: there is no KMIP object %.80q", guard.ErrNotFound, ref)
}

// current is the leader's present state, for a caller whom it knows, if this node serves keys.
func (o *Store) current(ctx context.Context, c policy.Principal) (*fsm.State, error) {
	s, err := o.cfg.Control.Current(ctx)
	if err != nil {
		return nil, err
	}
	o.noteCaller(c)
	return s, cmp.Or(policy.Identify(s, c), o.cfg.Seal.Ready(), o.cfg.Seal.MayUse(s))
}

// noteCaller keeps track of the machines that hold a certificate, for the alert before it expires.
func (o *Store) noteCaller(c policy.Principal) {
	if record := o.cfg.Control.State().CertificateRecord(c.Serial); record != nil && record.Credential == c.Credential {
		o.cfg.NoteAddress(c.Serial, c.Call.From)
	}
}

// Get returns the key of an object, also of one that a client has destroyed.
func (o *Store) Get(ctx context.Context, c policy.Principal, ref string) (fsm.Key, uint64, error) {
	policy.Note(ctx, fsm.ReadKey)
	found, err := o.find(ctx, c, ref)
	if err != nil {
		return fsm.Key{}, 0, err
	}
	k, index, err := o.cfg.Control.Key(ctx, c, found.Name)
	if err = cmp.Or(err, o.cfg.Seal.Ready()); err == nil && k.Object == nil {
		return fsm.Key{}, 0, noObject(ref)
	}
	return k, index, err
}

// Change carries out a command for the object of a ref, and returns its key when every node has the change.
func (o *Store) Change(
	ctx context.Context, c policy.Principal, id fsm.RequestID, ref string, command func(fsm.KeyName) fsm.Command,
) (fsm.Key, uint64, error) {
	k, err := o.find(ctx, c, ref)
	if err == nil { // a caller who may not see the key gets the same error as for a missing one
		_, _, err = o.cfg.Control.Key(ctx, c, k.Name)
	}
	if err != nil {
		return fsm.Key{}, 0, err
	}
	r, err := o.cfg.Control.Order(ctx, c, id, command(k.Name))
	if err != nil {
		return fsm.Key{}, 0, err
	}
	return o.cfg.Written(ctx, k.Name, r)
}

// Now is the time by which the states of objects are told. It is never before a change that this node has applied.
func (o *Store) Now() fsm.Time {
	return max(fsm.TimeOf(o.cfg.Control.Now()), o.cfg.Control.State().Time())
}

// Located is a part of the objects that a filter chooses.
type Located struct {
	IDs   []fsm.KeyID
	Total int
	Index uint64
}

// Locate finds objects in the caller's folders (see search); limit 0 is all. It sees every creation that was acknowledged before.
// A caller without a folder is refused, since an empty list would say that their keys do not exist.
func (o *Store) Locate(ctx context.Context, c policy.Principal, f fsm.ObjectFilter, offset, limit int) (Located, error) {
	policy.Note(ctx, fsm.ReadKey)
	if len(f.Attributes) > fsm.MaxAttributes {
		return Located{}, fmt.Errorf("%w: a filter may have at most %d attributes", control.ErrInvalid, fsm.MaxAttributes)
	}
	s, err := o.current(ctx, c)
	if err != nil {
		return Located{}, err
	}
	found, err := search(s, c, f, o.Now())
	if err != nil {
		return Located{}, err
	}
	o.reportScheduled(ctx, s, c, f, len(found) > 0)
	page := found[min(offset, len(found)):]
	if limit > 0 {
		page = page[:min(limit, len(page))]
	}
	if len(page) > MaxLocated {
		return Located{}, fmt.Errorf("%w: %d objects match, and an answer holds %d: ask in pages", control.ErrInvalid, len(page), MaxLocated)
	}
	out := Located{IDs: make([]fsm.KeyID, len(page)), Total: len(found), Index: s.Applied()}
	for i, k := range page {
		out.IDs[i] = fsm.KeyID(k.ObjectIdentifier())
	}
	return out, nil
}
