package vault

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/protection"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

var importAction = fsm.ActionOf(fsm.ImportKey{})

// Kinds of calls between nodes.
const (
	kindImport    = "import"
	kindImportKey = "import-key"
	kindOpenKey   = "open-import-key"
	kindExport    = "export"
)

// importKeyQuery is what an import key is for.
type importKeyQuery struct {
	Caller    policy.Principal `cbor:"caller"`
	Name      fsm.KeyName      `cbor:"name"`
	Algorithm hsm.Algorithm    `cbor:"algorithm"`
	Form      hsm.Form         `cbor:"form"`
	// InDevice lets a PKCS #11 device make the import key. With AnyForm, the device chooses the form.
	InDevice bool `cbor:"in_device,omitempty"`
	AnyForm  bool `cbor:"any_form,omitempty"`

	ShortLived bool `cbor:"short_lived,omitempty"` // see shortImportKeyLife
}

// CreateImportKey makes a one-time import key, for a key that is to be called name: in this node's HSM, or, if that cannot or has no place, in that of the first
// other node that can. The answer's public key is what the client wraps the material to, in the form. hsm.ErrUnsupported, with node and mechanism, where
// no HSM can; hsm.ErrSealed; ErrImportKeys where there is no place.
//
// Without an algorithm it is an open one, for programs that ask before they say what they bring; name is a folder then. Those may ask often, and get the same one.
//
// An empty form is hsm.FormRSA, or what a device has. Soft tokens are asked before devices, because clients that were written for soft
// tokens neither follow the answer's form nor send a public key.
func (ks *Keys) CreateImportKey(ctx context.Context, c policy.Principal, name fsm.KeyName, alg hsm.Algorithm, form hsm.Form) (ImportKey, error) {
	q := importKeyQuery{Caller: c, Name: name, Algorithm: alg, Form: cmp.Or(form, hsm.FormRSA), AnyForm: form == ""}
	if alg == "" {
		if err := ks.mayImport(ctx, q); err != nil {
			return ImportKey{}, err
		}
		if k := ks.openKey(ctx, c); (k.Form == q.Form || k.InDevice && q.AnyForm) && k.ExpiresAt.Sub(ks.plane.Now()) > importKeyLife/2 {
			return k, nil
		}
	}
	return ks.importKeySoftFirst(ctx, q)
}

func (ks *Keys) importKeySoftFirst(ctx context.Context, q importKeyQuery) (ImportKey, error) {
	k, err := ks.importKeyAnywhere(ctx, q)
	if errors.Is(err, hsm.ErrUnsupported) { // of at least one node, as every device answers
		q.InDevice = true
		return ks.importKeyAnywhere(ctx, q)
	}
	return k, err
}

// CreateAnyImportKey is CreateImportKey for a client that can wrap for a device, so devices are asked before soft tokens. A device chooses
// the form if it is empty or hsm.FormECDH, which no device has.
func (ks *Keys) CreateAnyImportKey(
	ctx context.Context, c policy.Principal, name fsm.KeyName, alg hsm.Algorithm, form hsm.Form,
) (ImportKey, error) {
	return ks.importKeyAnywhere(ctx, anyImportKeyQuery(c, name, alg, form))
}

func anyImportKeyQuery(c policy.Principal, name fsm.KeyName, alg hsm.Algorithm, form hsm.Form) importKeyQuery {
	return importKeyQuery{
		Caller: c, Name: name, Algorithm: alg, Form: cmp.Or(form, hsm.FormRSA), InDevice: true, AnyForm: form == "" || form == hsm.FormECDH,
	}
}

// CreateShortLivedImportKey makes an import key that expires after a minute, like CreateAnyImportKey if anyForm is set, and otherwise like
// CreateImportKey.
func (ks *Keys) CreateShortLivedImportKey(
	ctx context.Context, c policy.Principal, name fsm.KeyName, alg hsm.Algorithm, form hsm.Form, anyForm bool,
) (ImportKey, error) {
	if alg == "" { // an import that names no import key takes the open one that expires last
		return ImportKey{}, fmt.Errorf("%w: a short-lived import key needs an algorithm", control.ErrInvalid)
	}
	q := anyImportKeyQuery(c, name, alg, form)
	if q.ShortLived = true; anyForm {
		return ks.importKeyAnywhere(ctx, q)
	}
	q.InDevice, q.AnyForm = false, form == ""
	return ks.importKeySoftFirst(ctx, q)
}

// importKeyAnywhere asks one node after another, until one makes the import key or gives a refusal that every node would give.
func (ks *Keys) importKeyAnywhere(ctx context.Context, q importKeyQuery) (ImportKey, error) {
	nodes, devices := ks.importers(q.InDevice)
	var failures []error
	for _, node := range nodes {
		k, err := ks.importKeyOn(ctx, node, q)
		if err == nil && !k.InDevice && len(devices) > 0 {
			k.Warning = fmt.Sprintf("node %s has a soft token, so it will unwrap the key in its memory", k.Node)
			if q.InDevice && len(failures) >= len(devices) {
				k.Warning += "; no device can import it: " + strings.ReplaceAll(errors.Join(failures[:len(devices)]...).Error(), "\n", "; ")
			}
		}
		if err == nil || !control.TryAnother(err) {
			return k, err
		}
		failures = append(failures, fmt.Errorf("node %s: %w", node, err))
	}
	return ImportKey{}, control.NoNodeCan(failures)
}

// importers returns this node and the other serving nodes in the order of asking, and those among them that have a PKCS #11 device.
func (ks *Keys) importers(devicesFirst bool) (nodes, devices []fsm.NodeID) {
	nodes = []fsm.NodeID{ks.plane.Node}
	if ks.token.Info().Opaque {
		devices = []fsm.NodeID{ks.plane.Node}
	}
	for _, n := range ks.plane.State().Nodes() {
		if n.ID == ks.plane.Node || n.DrainedAt != 0 {
			continue
		}
		nodes = append(nodes, n.ID)
		if protection.Of(n.Device.HSM) == protection.KeysInDevice {
			devices = append(devices, n.ID)
		}
	}
	if devicesFirst {
		nodes = slices.Concat(devices, slices.DeleteFunc(nodes, func(n fsm.NodeID) bool { return slices.Contains(devices, n) }))
	}
	return nodes, devices
}

func (ks *Keys) importKeyOn(ctx context.Context, node fsm.NodeID, q importKeyQuery) (ImportKey, error) {
	if node == ks.plane.Node {
		return ks.importKeyHere(ctx, q)
	}
	return control.AskPatiently[ImportKey](ctx, ks.plane, node, kindImportKey, q) // a device may search for primes for many seconds
}

// mayImport: whoever gets an open import key is asked again when he names the key.
func (ks *Keys) mayImport(ctx context.Context, q importKeyQuery) error {
	if q.Algorithm != "" {
		return ks.mayCreate(ctx, q.Caller, importAction, NewKey{Name: q.Name, Algorithm: q.Algorithm})
	}
	if err := fsm.ValidKeyName(string(q.Name)); err != nil && q.Name != "" {
		return fmt.Errorf("%w: %w", control.ErrInvalid, err)
	}
	return ks.plane.Authorize(ctx, q.Caller, importAction, fsm.Resource{Name: q.Name, Class: fsm.ClassStandard})
}

// openKey finds the caller's newest open import key among the nodes that answer; zero if there is none.
func (ks *Keys) openKey(ctx context.Context, c policy.Principal) (newest ImportKey) {
	for _, k := range control.AskAll(ctx, ks.plane, ks.plane.State(), func(ctx context.Context, n fsm.Node) ImportKey {
		k, _ := control.Ask[ImportKey](ctx, ks.plane, n.ID, kindOpenKey, c.ID) // a node that is away has none
		return k
	}) {
		if k.ExpiresAt.After(newest.ExpiresAt) {
			newest = k
		}
	}
	return newest
}

func (ks *Keys) importKeyHere(ctx context.Context, q importKeyQuery) (ImportKey, error) {
	if err := ks.mayImport(ctx, q); err != nil {
		return ImportKey{}, err
	}
	if k, taken := ks.plane.State().Key(q.Name); taken && q.Algorithm != "" && !k.TakesImports() {
		return ImportKey{}, &control.Refused{Code: fsm.CodeExists, Message: fmt.Sprintf("key %s exists or existed: names are never reused", q.Name)}
	}
	if s := ks.plane.State(); ks.imports.checkRoom(q.Caller.ID) != nil { // a thief who is shut out keeps no places
		ks.forgetImportKeys() // otherwise only a change of the state removes the expired ones
		ks.imports.drop(func(h *heldImport) bool { return !h.used && policy.Identify(s, h.owner) != nil })
	}
	if err := ks.imports.checkRoom(q.Caller.ID); err != nil {
		return ImportKey{}, err
	}
	key, err := ks.newImportKey(ctx, q)
	if err != nil {
		return ImportKey{}, fmt.Errorf("making an import key: %w", err)
	}
	life := importKeyLife
	if q.ShortLived {
		life = shortImportKeyLife
	}
	h := &heldImport{
		ImportKey: ImportKey{
			ID: string(ks.plane.Node) + "/" + uuid.NewString(), Node: ks.plane.Node, Name: q.Name, Algorithm: q.Algorithm, Form: key.Form(),
			PublicKey: key.PublicKey(),
			ExpiresAt: ks.plane.Now().Add(life).UTC(), Index: ks.plane.Applied(), InDevice: ks.token.Info().Opaque,
		},
		owner: q.Caller, key: key, deadline: time.Now().Add(life),
	}
	if err = ctx.Err(); err == nil { // else nobody waits for it, and it would have a place for an hour
		err = ks.imports.put(h)
	}
	if err != nil {
		key.Destroy()
		return ImportKey{}, err
	}
	return h.ImportKey, nil
}

func (ks *Keys) newImportKey(ctx context.Context, q importKeyQuery) (hsm.ImportKey, error) {
	token, ok := ks.token.(hsm.Importer)
	if !ok {
		return nil, hsm.NoImport(ks.token)
	}
	if ks.token.Info().Opaque {
		if !q.InDevice {
			return nil, fmt.Errorf("%w: a soft token is asked for, and this is a PKCS #11 device", hsm.ErrUnsupported)
		}
		if err := hsm.Imports(ks.token, q.Algorithm); err != nil {
			return nil, err
		}
		if q.AnyForm {
			q.Form = ""
		}
	}
	return token.NewImportKey(ctx, q.Form)
}

// importQuery asks the node that holds an import key for the material of the key's first version, or of its next one.
type importQuery struct {
	Caller     policy.Principal `cbor:"caller"`
	RequestID  fsm.RequestID    `cbor:"request_id"`
	ImportKey  string           `cbor:"import_key"`
	Name       fsm.KeyName      `cbor:"name"`
	Algorithm  hsm.Algorithm    `cbor:"algorithm"`
	Wrapped    []byte           `cbor:"wrapped"`
	Exportable bool             `cbor:"exportable"` // what the key is to be
	Next       bool             `cbor:"next"`
	Form       hsm.Form         `cbor:"form,omitempty"`    // in which the client says that it wrapped
	Version    fsm.Version      `cbor:"version,omitempty"` // of a moved version; 0: the first or the next
}

// Wrapped is material on its way in.
type Wrapped struct {
	ImportKey string   // its id; empty: the caller's open one
	Bytes     []byte   // see hsm.ImportKey
	Form      hsm.Form // empty: the import key's
	// Source is set if the material is moved from another vault, in which it has the number Version. See fsm.Move.
	Source  string
	Version fsm.Version
	// Warnings, unless it is nil, receives a sentence for each node that could not try the key.
	Warnings *[]string
}

// asked is what identifies the request. A repetition through a node of the previous release must match, unless that node cannot serve it.
func (w Wrapped) asked(key any) []any { // any: a new key's settings, or an existing key's name
	all := []any{key, w.ImportKey, sha256.Sum256(w.Bytes)}
	if w.Source != "" {
		all = append(all, w.Source, w.Version)
	}
	return all
}

// digest is of what the holder makes the material of.
func (q importQuery) digest() [sha256.Size]byte {
	return sha256.Sum256(fmt.Appendf(nil, "%q %q %t %t %d %x", q.Name, q.Algorithm, q.Exportable, q.Next, q.Version, q.Wrapped))
}

// imported is the answer: under the master, and of use only as this version of the key with this id.
type imported struct {
	ID       fsm.KeyID    `cbor:"id"`
	Version  fsm.Version  `cbor:"version"`
	Material fsm.Material `cbor:"material"`
	From     string       `cbor:"from"` // the import key
}

// storedIn reports whether the key has this version.
func (m *imported) storedIn(s *fsm.State, name fsm.KeyName) bool {
	k := s.KeyRecord(name)
	return k != nil && k.VersionRecord(m.Version) != nil
}

// Import makes the key n of material wrapped to an import key, which any node may be given: the one that holds it unwraps and checks. The
// import key is spent by that, whatever comes of it; the same request id repeats the first outcome.
func (ks *Keys) Import(ctx context.Context, c policy.Principal, id fsm.RequestID, n NewKey, w Wrapped) (fsm.Key, uint64, error) {
	n.Labels = sorted(ks.plane.State().NormalLabels(n.Labels))
	if err := ks.mayCreate(ctx, c, importAction, n); err != nil {
		return fsm.Key{}, 0, err
	}
	made, err := ks.importKeyMaterial(ctx, importQuery{Caller: c, RequestID: id, Name: n.Name, Algorithm: n.Algorithm,
		Exportable: n.Exportable}, w)
	if err != nil {
		return fsm.Key{}, 0, err
	}
	r, err := ks.plane.Write(ctx, c, id, w.asked(n),
		fsm.ImportKey{Key: n.command(made.ID, made.Material), ImportKey: made.From, Source: w.Source, Version: w.Version})
	if err != nil {
		return fsm.Key{}, 0, err
	}
	return ks.written(ctx, n.Name, r)
}

// ImportVersion is Import for the next version of a key that was imported. alg may be empty.
func (ks *Keys) ImportVersion(ctx context.Context, c policy.Principal, id fsm.RequestID, name fsm.KeyName, alg hsm.Algorithm,
	w Wrapped) (fsm.Key, uint64, error) {
	cmd := fsm.ImportVersion{Next: fsm.RotateKey{Name: name}, Source: w.Source}
	if err := ks.plane.Authorize(ctx, c, fsm.ActionOf(cmd), ks.plane.State().Concerned(cmd)); err != nil {
		return fsm.Key{}, 0, err
	}
	k, _, err := ks.plane.Key(ctx, c, name)
	switch maker := cmp.Or(k.FirstOwner, k.Owner); {
	case err != nil:
		return fsm.Key{}, 0, err
	case k.CheckSource(w.Source) != nil: // Apply would say so after the import key was spent
		return fsm.Key{}, 0, fmt.Errorf("%w: %w", control.ErrInvalid, k.CheckSource(w.Source))
	case !k.TakesImports():
		return fsm.Key{}, 0, fmt.Errorf("%w: a key takes imported versions only while all of its versions were imported with their private "+
			"keys, and one of %s was not", control.ErrInvalid, name)
	case alg != "" && string(alg) != k.Algorithm:
		return fsm.Key{}, 0, fmt.Errorf("%w: key %s is for %s, not for %.40s", control.ErrInvalid, name, k.Algorithm, alg)
	case maker != c.ID && maker.Role() != fsm.RoleAdministrator && k.Exports(ks.plane.State().Classes().Record(k.Class)): // he may have taken the name to get this secret
		return fsm.Key{}, 0, fmt.Errorf("%w: key %s was made by %s, and is exportable; import under another name, "+
			"or forbid its export first (%s)",
			control.ErrInvalid, name, fsm.WhoOf(maker), suggest.Command("conclave key update %s --never-exportable", name))
	}
	made, err := ks.importKeyMaterial(ctx, importQuery{Caller: c, RequestID: id, Name: name, Algorithm: hsm.Algorithm(k.Algorithm),
		Next: true}, w)
	if err != nil {
		return fsm.Key{}, 0, err
	}
	cmd.Next.ID, cmd.Next.Version, cmd.Next.Material, cmd.ImportKey = made.ID, made.Version, made.Material, made.From
	r, err := ks.plane.Write(ctx, c, id, w.asked(name), cmd)
	if err != nil {
		return fsm.Key{}, 0, err
	}
	return ks.written(ctx, name, r)
}

func holderOf(importKey string) fsm.NodeID {
	name, _, _ := strings.Cut(importKey, "/")
	return fsm.NodeID(name)
}

// askHolder finds the node in the import key's id. What is refused here does not spend the import key.
func (ks *Keys) askHolder(ctx context.Context, q importQuery) (imported, error) {
	switch {
	case q.RequestID == "":
		return imported{}, fmt.Errorf("%w: a write needs a request id (UUIDv7)", control.ErrInvalid)
	case len(q.Wrapped) == 0 || len(q.Wrapped) > hsm.MaxImport:
		return imported{}, fmt.Errorf("%w: the wrapped material has %d bytes; the range is 1 to %d", control.ErrInvalid, len(q.Wrapped), hsm.MaxImport)
	case q.ImportKey == "":
		if q.ImportKey = ks.openKey(ctx, q.Caller).ID; q.ImportKey == "" {
			return imported{}, fmt.Errorf("%w: no import key is named, and you have no open one. Each works once, and for an hour: ask for another, and wrap to that", control.ErrInvalid)
		}
	}
	node := holderOf(q.ImportKey)
	if node == ks.plane.Node {
		return ks.importHere(ctx, q)
	}
	if _, member := ks.plane.State().Node(node); !member {
		return imported{}, fmt.Errorf("%w: the import key %.100q names no node of this cluster; conclave key import-key create makes one", control.ErrInvalid, q.ImportKey)
	}
	made, err := control.Ask[imported](ctx, ks.plane, node, kindImport, q)
	if err != nil {
		return imported{}, fmt.Errorf("node %s, which holds the import key: %w", node, err)
	}
	return made, nil
}

// importHere is the holder's side. It authorises again: its state may know of a revocation that the other node's does not.
func (ks *Keys) importHere(ctx context.Context, q importQuery) (imported, error) {
	s := ks.plane.State()
	if err := policy.Authorize(s, q.Caller, importAction, s.OfKey(q.Name)); err != nil {
		return imported{}, err
	}
	if err := ks.seal.MayUse(s); err != nil {
		return imported{}, err
	}
	h, err := ks.imports.find(q, time.Now())
	if err != nil {
		return imported{}, err
	}
	if err := h.checkMaterial(q); err != nil {
		return imported{}, err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.request == "" {
		return ks.spend(ctx, h, q)
	}
	// A new request gets the outcome too while that is not in the catalog, so that an approval needs no second visit to an offline machine.
	if h.asked == q.digest() && h.outcome != nil && (h.request == q.RequestID || !h.outcome.storedIn(s, q.Name)) {
		return *h.outcome, nil
	}
	if h.request == q.RequestID && h.failure != "" { // the client repeats by itself what looked like a passing fault
		return imported{}, fmt.Errorf("%w: this import has failed (%s). An import key has one try, and does not outlast a rotation of the master; make a new one with: conclave key import-key create", control.ErrInvalid, h.failure)
	}
	return imported{}, fmt.Errorf("%w: another request has used this import key, and each works only once; make a new one with: conclave key import-key create", control.ErrInvalid)
}

// spend makes the one attempt; the lock of h is held. Imported material existed outside an HSM, so it never counts as made in hardware.
func (ks *Keys) spend(ctx context.Context, h *heldImport, q importQuery) (imported, error) {
	b := hsm.Binding{ClusterID: ks.plane.ClusterID(), KeyID: string(newKeyID()), Version: 1, Algorithm: q.Algorithm, Exportable: q.Exportable}
	if q.Next {
		s, err := ks.plane.Current(ctx)
		if err != nil {
			return imported{}, err
		}
		k := s.KeyRecord(q.Name)
		if k == nil || k.Destroyed() || k.Algorithm != string(q.Algorithm) {
			return imported{}, fmt.Errorf("%w: there is no key %q for %s", guard.ErrNotFound, q.Name, q.Algorithm)
		}
		b.KeyID, b.Version, b.Exportable = string(k.ID), uint32(k.Versions[len(k.Versions)-1].Version+1), k.Exports(s.Classes().Record(k.Class))
	}
	b.Version = cmp.Or(uint32(q.Version), b.Version)
	ks.imports.markUsed(h)
	h.request, h.asked = q.RequestID, q.digest()
	w, err := ks.guard.ProveNew(ctx, q.Name, func() (hsm.WrappedKey, error) { return h.key.Import(ctx, b, q.Wrapped) })
	h.key.Destroy()
	if err != nil {
		h.failure = err.Error()
		return imported{}, fmt.Errorf("importing on node %s (%s): %w; the import key is spent: make another with: conclave key import-key create", ks.plane.Node, ks.model, err)
	}
	h.outcome = &imported{ID: fsm.KeyID(b.KeyID), Version: fsm.Version(b.Version), From: h.ID, Material: fsm.Material{
		Generation: w.Binding.Generation, Exportable: w.Binding.Exportable, PublicKey: w.Binding.PublicKey, Blob: w.Blob, MAC: w.MAC, Alias: w.Alias,
	}}
	return *h.outcome, nil
}
