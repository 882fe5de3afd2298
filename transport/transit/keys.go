package transit

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"encoding/pem"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/textfile"
)

// catalog answers the requests that make and change keys.
type catalog struct{ *request }

// Labels keep the settings that only this door knows.
const (
	derivedLabel  = "transit-derived"
	deletionLabel = "transit-deletion-allowed"
)

// retired is the reason for which min_decryption_version suspends versions. It resumes no others.
const retired = "min_decryption_version"

// Vault's types, where they are not the names of algorithms. Those of Conclave count as types, too.
var (
	algorithms = map[string]string{"aes256-gcm96": "aes-256-gcm", "aes128-gcm96": "aes-128-gcm"}
	types      = map[string]string{"aes-256-gcm": "aes256-gcm96", "aes-128-gcm": "aes128-gcm96", "hmac-sha256": "hmac", "hmac-sha384": "hmac", "hmac-sha512": "hmac"}
	macSizes   = map[uint32]string{32: "hmac-sha256", 48: "hmac-sha384", 64: "hmac-sha512"}
)

func labelled(k *vaultpb.Key, name string) bool {
	return slices.ContainsFunc(k.GetLabels(), func(l *vaultpb.Label) bool { return l.GetName() == name && l.GetValue() == "true" })
}

func stateOf(v *vaultpb.KeyVersion) fsm.KeyState { return fsm.StateNamed(v.GetState()) }

// What a version's state means to Vault's clients.
func doomed(v *vaultpb.KeyVersion) bool   { return stateOf(v).Doomed() }
func ended(v *vaultpb.KeyVersion) bool    { return stateOf(v).Ended() }
func below(v *vaultpb.KeyVersion) bool    { return v.GetSuspendedFor() == retired || doomed(v) }
func useless(v *vaultpb.KeyVersion) bool  { return below(v) || stateOf(v) == fsm.StateCompromised }
func byOthers(v *vaultpb.KeyVersion) bool { return v.GetSuspendedFor() != "" && !below(v) }
func stopped(v *vaultpb.KeyVersion) bool {
	return !stateOf(v).Accepts(fsm.ActionSuspend) || v.GetSuspendedFor() != ""
}

// after is the first version after those at the beginning that are so; none if the first one is not.
func after(k *vaultpb.Key, so func(*vaultpb.KeyVersion) bool, none uint32) uint32 {
	n := 0
	for n < len(k.GetVersions()) && so(k.GetVersions()[n]) && uint32(n+1) < k.GetPrimaryVersion() {
		n++
	}
	if n == 0 {
		return none
	}
	return uint32(n + 1)
}

// getKey is answered by the node itself while it has its lease.
func (r *request) getKey(ctx context.Context) (*vaultpb.Key, error) {
	reply, err := r.keys.GetKey(ctx, &vaultpb.GetKeyRequest{Name: r.key()})
	return reply.GetKey(), err
}

func deleted(k *vaultpb.Key) bool {
	return !slices.ContainsFunc(k.GetVersions(), func(v *vaultpb.KeyVersion) bool { return !doomed(v) })
}

func (r catalog) readKey(ctx context.Context) (any, error) {
	k, err := r.getKey(ctx)
	if err == nil && deleted(k) {
		err = kind.New(kind.NotFound, fmt.Sprintf("key %s is %s", k.GetName(), k.GetState()), nil)
	}
	return r.describe(ctx, k, err)
}

// describe lists only the versions that can be relied on: clients build lists of trusted keys from them, and know no states.
func (r catalog) describe(ctx context.Context, k *vaultpb.Key, err error) (any, error) {
	if err != nil {
		return nil, err
	}
	algorithm := k.GetAlgorithm()
	aes, mac, oaep := strings.HasPrefix(algorithm, "aes-"), strings.HasPrefix(algorithm, "hmac-"), strings.HasSuffix(algorithm, "-oaep")
	versions := object{}
	for _, v := range k.GetVersions() {
		switch number := strconv.Itoa(int(v.GetVersion())); {
		case stopped(v) || k.GetLockdown() != "" || k.GetHeld():
		case aes || mac:
			versions[number] = v.GetCreatedAt().GetSeconds()
		default:
			if versions[number], err = r.publicHalf(ctx, v); err != nil {
				return nil, err
			}
		}
	}
	if fsm.StateNamed(k.GetState()) != fsm.StateActive || k.GetLockdown() != "" || k.GetHeld() {
		r.warn("key %s cannot be used as it is: see conclave key get", k.GetName())
	}
	return object{
		"name": r.name, "type": cmp.Or(types[algorithm], algorithm), "keys": versions, "latest_version": k.GetPrimaryVersion(),
		"min_decryption_version": after(k, useless, 1), "min_encryption_version": after(k, ended, 0), "min_available_version": after(k, doomed, 0),
		"deletion_allowed": labelled(k, deletionLabel), "derived": labelled(k, derivedLabel), "exportable": k.GetExportable() == "yes", "allow_plaintext_backup": false,
		"imported_key": len(k.GetVersions()) > 0 && k.GetVersions()[0].GetOrigin() == "imported", "auto_rotate_period": k.GetRotateEvery().GetSeconds(),
		"supports_encryption": aes || oaep, "supports_decryption": aes || oaep, "supports_derivation": aes,
		"supports_signing": !aes && !mac && !oaep && !strings.HasPrefix(algorithm, "ecdh-") && !strings.HasPrefix(algorithm, "ml-kem-"),
	}, nil
}

func (r catalog) publicHalf(ctx context.Context, v *vaultpb.KeyVersion) (object, error) {
	reply, err := r.keys.GetPublicKey(ctx, &vaultpb.GetPublicKeyRequest{Name: r.key(), Version: v.GetVersion()})
	public := reply.GetPem()
	if block, _ := pem.Decode([]byte(public)); reply.GetAlgorithm() == "ed25519" && block != nil && len(block.Bytes) > ed25519.PublicKeySize {
		public = std.EncodeToString(block.Bytes[len(block.Bytes)-ed25519.PublicKeySize:]) // Vault shows these bare
	}
	return object{
		"name": strings.Replace(reply.GetAlgorithm(), "ecdsa-p", "P-", 1), "public_key": public, "certificate_chain": "", "creation_time": v.GetCreatedAt().AsTime().Format(time.RFC3339Nano),
	}, err
}

// maxListed bounds the keys that one request looks at.
const maxListed = 100_000

// names calls see with the names below a folder that the caller may read, in order and without the folder, until it returns false.
func (r *request) names(ctx context.Context, folder, after string, see func(string) bool) error {
	req := &vaultpb.ListKeysRequest{PageSize: 1000, Prefix: place{folder: folder}.key()}
	if after != "" {
		req.PageToken = "after:" + req.Prefix + after
	}
	for looked := 0; looked < maxListed; looked += int(req.PageSize) {
		page, err := r.keys.ListKeys(ctx, req)
		if err != nil {
			return err
		}
		for _, k := range page.GetItems() {
			if !deleted(k) && !see(strings.TrimPrefix(k.GetName(), req.Prefix)) {
				return nil
			}
		}
		if req.PageToken = page.GetNextPageToken(); req.PageToken == "" {
			return nil
		}
	}
	return invalid("there are more than %d keys to look at: list with limit and after, or with conclave key list", maxListed)
}

func (r catalog) listKeys(ctx context.Context) (any, error) {
	var all []string
	limit, after := r.number("limit"), r.text("after")
	if r.err != nil {
		return nil, r.err
	}
	err := r.names(ctx, r.folder, after, func(name string) bool {
		if !strings.Contains(name, "/") { // else it is another mount's
			all = append(all, name)
		}
		return limit == 0 || len(all) < int(limit)
	})
	if err == nil && all == nil {
		err = kind.New(kind.NotFound, "there is no key here that you may see", nil)
	}
	return object{"keys": all}, err
}

// newKey reads what a key is to be.
func (r *request) newKey() *vaultpb.CreateKeyRequest {
	named := cmp.Or(r.text("type"), "aes256-gcm96")
	req := &vaultpb.CreateKeyRequest{RequestId: newID(), Name: r.key(), Algorithm: cmp.Or(algorithms[named], named), Class: r.text("class"), Exportable: r.flag("exportable")}
	if size := r.number("key_size"); named == "hmac" {
		if req.Algorithm = macSizes[cmp.Or(size, 32)]; req.Algorithm == "" {
			r.refuse("an HMAC key is as long as its hash: key_size is 32, 48 or 64")
		}
	}
	if every := r.period("auto_rotate_period"); every != 0 {
		req.RotateEvery = durationpb.New(every)
	}
	if r.flag("derived") {
		req.Labels = []*vaultpb.Label{{Name: derivedLabel, Value: "true"}}
	}
	switch {
	case r.flag("convergent_encryption"):
		r.refuse("Conclave has no convergent encryption: to find equal values, store their hmac beside the ciphertext")
	case req.Labels != nil && !strings.HasPrefix(req.Algorithm, "aes-"):
		r.refuse("only AES keys can be made with derived=true")
	case strings.HasSuffix(named, "chacha20-poly1305"):
		r.refuse("HSMs have no ChaCha20: take the type aes256-gcm96")
	}
	r.noBackup()
	return req
}

func (r *request) noBackup() {
	if r.flag("allow_plaintext_backup") {
		r.refuse("no key leaves Conclave in plain text: see conclave help backup")
	}
}

// createKey of one that exists changes nothing, so that programs may ask at each start. It fails if that key lacks a protection that was asked for.
func (r catalog) createKey(ctx context.Context) (any, error) {
	req := r.newKey()
	if r.err != nil {
		return nil, r.err
	}
	reply, err := r.keys.CreateKey(ctx, req)
	if !is(err, kind.AlreadyExists) {
		return r.describe(ctx, reply.GetKey(), err)
	}
	k, errGet := r.getKey(ctx)
	if errGet != nil || deleted(k) {
		return nil, err
	}
	if err := contradicts(r.request, k); err != nil {
		return nil, err
	}
	if mayBeOutside(k) && !req.GetExportable() {
		r.warn("key %s already existed, and is exportable or was exported", r.name)
	} else {
		r.warn("key %s already existed", r.name)
	}
	return r.describe(ctx, k, nil)
}

// mayBeOutside reports whether a key can be exported, or was.
func mayBeOutside(k *vaultpb.Key) bool {
	return k.GetExportable() == "yes" || slices.ContainsFunc(k.GetVersions(), func(v *vaultpb.KeyVersion) bool { return v.GetExportedAt() != nil })
}

// contradicts refuses a key that lacks a protection that the request names. Somebody else may have taken its name first.
func contradicts(r *request, k *vaultpb.Key) error {
	switch class := r.text("class"); {
	case class != "" && class != k.GetClass():
		return invalid("key %s exists in class %s; take another name, or have it moved: conclave key set-class", r.name, k.GetClass())
	case r.has("exportable") && !r.flag("exportable") && mayBeOutside(k):
		return invalid("key %s exists, and is exportable or was exported; take another name", r.name)
	}
	return nil
}

// asAsked refuses the key of the request if it exists and contradicts it. It costs a call only if the request names a protection.
func asAsked(ctx context.Context, r *request) error {
	if !r.has("class") && !r.has("exportable") {
		return nil
	}
	k, err := r.getKey(ctx)
	if is(err, kind.NotFound) {
		return nil
	} else if err != nil {
		return err
	}
	return contradicts(r, k)
}

func (r catalog) rotate(ctx context.Context) (any, error) {
	reply, err := r.keys.RotateKey(ctx, &vaultpb.RotateKeyRequest{RequestId: newID(), Name: r.key()})
	return r.describe(ctx, reply.GetKey(), err)
}

// inForce refuses while a change of the key is pending. A request that is repeated finds nothing left to order, and must not hear that it is done.
func inForce(k *vaultpb.Key, err error) error {
	if err != nil || k.GetBarrier().GetState() != "pending" {
		return err
	}
	text := "a change of key " + k.GetName() + " is recorded, and not yet in force on every node"
	for _, g := range k.GetBarrier().GetMayDecrypt() {
		text += fmt.Sprintf("; %s may decrypt until %s", g.GetNode(), g.GetUntil().AsTime().Format(time.RFC3339))
	}
	return kind.New(kind.BarrierPending, text, nil)
}

// change orders something for each version that needs it, one after the other. After an error the same request goes on where this one stopped.
func (r catalog) change(ctx context.Context, k *vaultpb.Key, action vaultpb.KeyAction, reason string, needs func(*vaultpb.KeyVersion) bool) (*vaultpb.Key, error) {
	for _, v := range k.GetVersions() {
		if !needs(v) {
			continue
		}
		var err error
		if k, err = r.order(ctx, v.GetVersion(), action, reason); err != nil {
			return nil, err
		}
	}
	return k, nil
}

func (r catalog) order(ctx context.Context, version uint32, action vaultpb.KeyAction, reason string) (*vaultpb.Key, error) {
	reply, err := r.keys.ChangeKey(ctx, &vaultpb.ChangeKeyRequest{RequestId: newID(), Name: r.key(), Version: version, Action: action, Reason: reason})
	return r.recorded(ctx, reply, err)
}

// recorded goes on after an order that waits for a lost node: the next ones cannot wait a day. In the end inForce says so.
func (r catalog) recorded(ctx context.Context, reply *vaultpb.KeyReply, err error) (*vaultpb.Key, error) {
	if kind.Metadata(err)[kind.MetaUntil] != "" {
		return r.getKey(ctx)
	}
	return reply.GetKey(), err
}

// update reads the settings that are no states.
func (r catalog) update(k *vaultpb.Key) *vaultpb.UpdateKeyRequest {
	req := &vaultpb.UpdateKeyRequest{RequestId: newID(), Name: r.key()}
	if allowed := r.flag("deletion_allowed"); allowed && !labelled(k, deletionLabel) {
		req.SetLabels = []*vaultpb.Label{{Name: deletionLabel, Value: "true"}}
	} else if !allowed && r.has("deletion_allowed") && labelled(k, deletionLabel) {
		req.RemoveLabels = []string{deletionLabel}
	}
	if every := r.period("auto_rotate_period"); r.has("auto_rotate_period") && every != k.GetRotateEvery().AsDuration() {
		req.RotateEvery = durationpb.New(every)
	}
	if r.flag("exportable") && k.GetExportable() != "yes" {
		r.refuse("key %s was made without exportable, and can never be exported", k.GetName())
	}
	if r.noBackup(); req.SetLabels == nil && req.RemoveLabels == nil && req.RotateEvery == nil {
		return nil
	}
	return req
}

// configure makes states of the two least versions, so that they hold at every door.
func (r catalog) configure(ctx context.Context) (any, error) {
	k, err := r.getKey(ctx)
	if err != nil {
		return nil, err
	}
	decrypts, encrypts, update := max(r.number("min_decryption_version"), 1), r.number("min_encryption_version"), r.update(k)
	moves := r.has("min_decryption_version")
	comesBack := func(v *vaultpb.KeyVersion) bool {
		return v.GetVersion() >= decrypts && v.GetSuspendedFor() == retired && !doomed(v)
	}
	switch {
	case max(decrypts, encrypts) > k.GetPrimaryVersion():
		r.refuse("a least version cannot be above the latest one, which is %d", k.GetPrimaryVersion())
	case encrypts != 0 && encrypts < after(k, ended, 0):
		r.refuse("versions below %d are deactivated, and never encrypt again: min_encryption_version only rises", after(k, ended, 0))
	case slices.ContainsFunc(k.GetVersions(), func(v *vaultpb.KeyVersion) bool {
		return v.GetVersion() < encrypts && stateOf(v).Accepts(fsm.ActionActivate)
	}):
		r.refuse("a version below %d is not active yet, and would encrypt then: destroy it first", encrypts)
	case moves && decrypts < after(k, doomed, 0):
		r.refuse("versions below %d were trimmed", after(k, doomed, 0))
	case moves && slices.ContainsFunc(k.GetVersions(), comesBack) && slices.ContainsFunc(k.GetVersions(), func(v *vaultpb.KeyVersion) bool {
		return v.GetVersion() == k.GetPrimaryVersion() && stopped(v) || byOthers(v)
	}):
		r.refuse("somebody has stopped key %s, and older versions would work again: lower min_decryption_version when it is resumed", k.GetName())
	case slices.ContainsFunc(k.GetVersions(), func(v *vaultpb.KeyVersion) bool { return v.GetVersion() < decrypts && stopped(v) && !useless(v) }):
		r.refuse("a version below %d is suspended for another reason or not active yet, and would decrypt when that ends: set min_decryption_version then", decrypts)
	}
	if r.err != nil {
		return nil, r.err
	}
	before := k.GetRevision()
	k, err = r.change(ctx, k, vaultpb.KeyAction_KEY_ACTION_SUSPEND, retired, func(v *vaultpb.KeyVersion) bool { return v.GetVersion() < decrypts && !stopped(v) })
	if err == nil && moves {
		k, err = r.change(ctx, k, vaultpb.KeyAction_KEY_ACTION_RESUME, retired, comesBack)
	}
	if err == nil && update != nil {
		reply, refused := r.keys.UpdateKey(ctx, update)
		k, err = r.recorded(ctx, reply, refused)
	}
	if err == nil { // last, because it cannot be taken back
		k, err = r.change(ctx, k, vaultpb.KeyAction_KEY_ACTION_DEACTIVATE, "superseded", func(v *vaultpb.KeyVersion) bool {
			return v.GetVersion() < encrypts && stateOf(v).After(fsm.ActionDeactivate) == fsm.StateDeactivated
		})
	}
	if err != nil {
		if now, _ := r.getKey(ctx); now.GetRevision() > before {
			err = kind.New(kind.Of(err), kind.Received(err).Error()+"; a part of the settings is in force: read the key", kind.Metadata(err))
		}
	}
	if next := k.GetNextRotationAt(); next != nil && r.has("auto_rotate_period") && k.GetRotateEvery().AsDuration() == 0 {
		r.warn("the class %s rotates this key all the same, next on %s", k.GetClass(), next.AsTime().Format(time.DateOnly))
	}
	return r.describe(ctx, k, inForce(k, err))
}

// trim schedules the destruction of versions that decrypt no more.
func (r catalog) trim(ctx context.Context) (any, error) {
	k, err := r.getKey(ctx)
	if err != nil {
		return nil, err
	}
	least := r.number("min_available_version")
	if least == 0 || least > after(k, below, 1) {
		r.refuse("min_available_version is from 1 to %d: min_decryption_version has not retired that version. A compromised one goes by conclave key destroy", after(k, below, 1))
	}
	if r.err != nil {
		return nil, r.err
	}
	k, err = r.change(ctx, k, vaultpb.KeyAction_KEY_ACTION_DESTROY, "trimmed", func(v *vaultpb.KeyVersion) bool { return v.GetVersion() < least && !doomed(v) })
	return r.describe(ctx, k, inForce(k, err))
}

// deleteKey suspends the key and schedules its destruction. Until its class's wait is over, both can be taken back.
func (r catalog) deleteKey(ctx context.Context) (any, error) {
	k, err := r.getKey(ctx)
	switch {
	case err != nil || deleted(k):
		return nil, inForce(k, err)
	case !labelled(k, deletionLabel):
		return nil, invalid("deletion is not allowed for this key: set deletion_allowed in its config first")
	}
	may, err := r.access.Explain(ctx, &vaultpb.ExplainRequest{Action: "key.destroy", Path: r.key()})
	switch { // a refused deletion must not leave the key suspended
	case err != nil:
		return nil, err
	case !may.GetAllowed():
		return nil, kind.New(kind.Denied, "deleting a key takes the actions key.suspend and key.destroy", nil)
	case len(may.GetNeeds()) > 0:
		return nil, kind.New(kind.Denied, "destroying this key needs "+strings.Join(may.GetNeeds(), "; "), map[string]string{kind.MetaTry: "conclave key destroy " + r.key()})
	}
	if slices.ContainsFunc(k.GetVersions(), func(v *vaultpb.KeyVersion) bool { return stateOf(v) == fsm.StateActive }) {
		if _, err := r.order(ctx, 0, vaultpb.KeyAction_KEY_ACTION_SUSPEND, "deleted"); err != nil {
			return nil, err
		}
	}
	return nil, inForce(r.order(ctx, 0, vaultpb.KeyAction_KEY_ACTION_DESTROY, "deleted"))
}

// wrappingKey is an open import key: the caller's own, and for one import.
func (r catalog) wrappingKey(ctx context.Context) (any, error) {
	reply, err := r.keys.CreateImportKey(ctx, &vaultpb.CreateImportKeyRequest{Name: r.folder})
	return object{"public_key": reply.GetPublicKey()}, err
}

// wrappingOverhead is what wrapping adds to a secret of whole blocks: RSA-3072, and the check value of RFC 5649.
const wrappingOverhead = 384 + 8

// material reads what an import brings: a wrapped key, or somebody's public one.
func (r catalog) material() (wrapped, public []byte) {
	r.accept("allow_rotation") // grants say who rotates
	if !strings.EqualFold(cmp.Or(r.text("hash_function"), "SHA256"), "SHA256") {
		r.refuse("the only hash_function is SHA256")
	}
	if r.flag("derived") || r.text("context") != "" {
		r.refuse("Conclave does not derive keys as Vault does, so it could not read this key's ciphertexts: decrypt them there, and encrypt them here")
	}
	if text := r.text("public_key"); r.text("ciphertext") == "" && text != "" {
		blocks, _ := textfile.PEM([]byte(text))
		if len(blocks) != 1 || blocks[0].Type != "PUBLIC KEY" {
			r.refuse("public_key is PEM of the type PUBLIC KEY")
			return nil, nil
		}
		return nil, blocks[0].Bytes
	}
	return r.needed("ciphertext"), nil
}

func (r catalog) importKey(ctx context.Context) (any, error) {
	req := &vaultpb.ImportKeyRequest{RequestId: newID(), Key: r.newKey()}
	req.Wrapped, req.PublicKey = r.material()
	if r.text("type") == "hmac" {
		if req.Key.Algorithm = macSizes[uint32(max(0, len(req.Wrapped)-wrappingOverhead))]; req.Key.Algorithm == "" {
			r.refuse("an HMAC key has 32, 48 or 64 bytes here: see conclave help import-export")
		}
	}
	if r.err != nil {
		return nil, r.err
	}
	_, err := r.keys.ImportKey(ctx, req)
	return nil, err
}

func (r catalog) importVersion(ctx context.Context) (_ any, err error) {
	wrapped, public := r.material()
	if r.number("version") != 0 {
		r.refuse("a version never changes: leave version out, and the import becomes the next one")
	}
	switch err = cmp.Or(asAsked(ctx, r.request), r.err); {
	case err != nil:
	case public != nil:
		_, err = r.keys.RotateKey(ctx, &vaultpb.RotateKeyRequest{RequestId: newID(), Name: r.key(), PublicKey: public})
	default:
		_, err = r.keys.ImportKey(ctx, &vaultpb.ImportKeyRequest{RequestId: newID(), Key: &vaultpb.CreateKeyRequest{Name: r.key()}, Wrapped: wrapped, NextVersion: true})
	}
	return nil, err
}
