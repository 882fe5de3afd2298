package transit

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/vaulttext"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// catalog answers the requests that make and change keys.
type catalog struct{ *request }

// Labels keep the settings that only this door knows.
const (
	deletionLabel     = "transit-deletion-allowed"
	firstVersionLabel = vaulttext.FirstVersionLabel
	// byMountLabel marks a key that is exportable only by its mount's option, until a write of its configuration confirms or ends that.
	byMountLabel = "transit-exportable-by-mount"
)

// retired is the reason for which min_decryption_version suspends versions. It resumes no others.
const retired = vaulttext.MinDecryptionReason

// Vault's types, where they are not the names of algorithms. Those of Conclave count as types, too.
var (
	algorithms = map[string]string{
		"aes256-gcm96": "aes-256-gcm", "aes128-gcm96": "aes-128-gcm",
		"mldsa-44": "ml-dsa-44", "mldsa-65": "ml-dsa-65", "mldsa-87": "ml-dsa-87",
	}
	types = map[string]string{
		"aes-256-gcm": "aes256-gcm96", "aes-128-gcm": "aes128-gcm96",
		"hmac-sha256": "hmac", "hmac-sha384": "hmac", "hmac-sha512": "hmac",
	}
	macBytes = map[string]int{"hmac-sha256": 32, "hmac-sha384": 48, "hmac-sha512": 64}
	macSizes = map[uint32]string{32: "hmac-sha256", 48: "hmac-sha384", 64: "hmac-sha512"}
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
	return r.askForKey(ctx, &vaultpb.GetKeyRequest{Name: r.key()})
}

// getBriefKey is for the uses of a key, which read it at every request. The result may lack what GetKeyRequest.brief does not name.
func (r *request) getBriefKey(ctx context.Context) (*vaultpb.Key, error) {
	return r.askForKey(ctx, &vaultpb.GetKeyRequest{Name: r.key(), Brief: true})
}

// getStoredKey is enough to describe a key. See GetKeyRequest.stored.
func (r *request) getStoredKey(ctx context.Context) (*vaultpb.Key, error) {
	return r.askForKey(ctx, &vaultpb.GetKeyRequest{Name: r.key(), Stored: true})
}

func (r *request) askForKey(ctx context.Context, asked *vaultpb.GetKeyRequest) (*vaultpb.Key, error) {
	asked.Checks = r.unchecked
	reply, err := r.keys.GetKey(ctx, asked)
	err = r.confirm(reply, err)
	if is := advice.KindOf(reply.GetKey()); err == nil && !is.IsVisibleTo(fsm.ProtocolVault) {
		return nil, invalid("key %s is %s, and Vault's API cannot use such a key", r.key(), is.Noun)
	}
	return reply.GetKey(), err
}

func deleted(k *vaultpb.Key) bool {
	return !slices.ContainsFunc(k.GetVersions(), func(v *vaultpb.KeyVersion) bool { return !doomed(v) })
}

// existing is getKey for a key that Vault's clients must not find once it is deleted.
func (r *request) existing(ctx context.Context) (*vaultpb.Key, error) {
	return unlessDeleted(r.getKey(ctx))
}

func unlessDeleted(k *vaultpb.Key, err error) (*vaultpb.Key, error) {
	if err == nil && deleted(k) {
		err = kind.New(kind.NotFound, fmt.Sprintf("key %s is %s", k.GetName(), k.GetState()), nil)
	}
	return k, err
}

func (r catalog) readKey(ctx context.Context) (any, error) {
	r.accept("context") // it selects the public key of a derived signing key, and there are none
	k, err := unlessDeleted(r.getStoredKey(ctx))
	if slices.ContainsFunc(k.GetVersions(), func(v *vaultpb.KeyVersion) bool { return v.GetOrigin() == "imported" }) {
		r.noteMACHash(k) // an import's reply has no body, and few clients show its header
	}
	return r.describe(ctx, k, err)
}

func typeOf(k *vaultpb.Key) string { return cmp.Or(types[k.GetAlgorithm()], k.GetAlgorithm()) }

// derived reports whether every use of a key needs a context, by either construction.
func derived(k *vaultpb.Key) bool { return k.GetDerived() || labelled(k, vaulttext.DerivedLabel) }

// reliable reports whether a version is shown to clients. They build lists of trusted keys from what they see, and know no states.
func reliable(k *vaultpb.Key, v *vaultpb.KeyVersion) bool {
	return !stopped(v) && k.GetLockdown() == "" && !k.GetHeld()
}

// describe is Vault's description of a key.
func (r catalog) describe(ctx context.Context, k *vaultpb.Key, err error) (any, error) {
	if err != nil {
		return nil, err
	}
	algorithm := k.GetAlgorithm()
	aes, mac, oaep := strings.HasPrefix(algorithm, "aes-"), strings.HasPrefix(algorithm, "hmac-"), strings.HasSuffix(algorithm, "-oaep")
	versions, err := r.describeVersions(ctx, k, aes || mac)
	if err != nil {
		return nil, err
	}
	if fsm.StateNamed(k.GetState()) != fsm.StateActive || k.GetLockdown() != "" || k.GetHeld() {
		r.warn("key %s cannot be used in its current state: see conclave key show", k.GetName())
	}
	imported := len(k.GetVersions()) > 0 && k.GetVersions()[0].GetOrigin() == "imported"
	answer := object{
		"name": r.name, "type": typeOf(k), "keys": versions, "latest_version": k.GetPrimaryVersion(),
		"min_decryption_version": after(k, useless, 1), "min_encryption_version": minEncryption(k), "min_available_version": after(k, doomed, 0),
		"deletion_allowed": labelled(k, deletionLabel), "soft_deleted": softDeleted(k), "derived": derived(k),
		"exportable": k.GetExportable() == "yes", "allow_plaintext_backup": false, "imported_key": imported,
		"auto_rotate_period":  int64(rotationPeriod(k) / time.Second),
		"supports_encryption": aes || oaep, "supports_decryption": aes || oaep, "supports_derivation": aes,
		"supports_signing": !aes && !mac && !oaep && !strings.HasPrefix(algorithm, "ecdh-") && !strings.HasPrefix(algorithm, "ml-kem-"),
	}
	if mac {
		answer["key_size"] = macBytes[algorithm]
	}
	if imported {
		answer["imported_key_allow_rotation"] = !k.GetNoRotation() && !k.GetPublicOnly()
	}
	if derived(k) {
		answer["convergent_encryption"] = k.GetConvergent()
	}
	if k.GetDerived() {
		answer["kdf"] = "hkdf_sha256"
	}
	if k.GetConvergent() {
		answer["convergent_encryption_version"] = -1 // Vault's value for its current construction
	}
	return answer, nil
}

// publicVersion describes a version of a key pair.
type publicVersion struct {
	CertificateChain string `json:"certificate_chain"`
	CreationTime     string `json:"creation_time"`
	Name             string `json:"name"`
	PublicKey        string `json:"public_key"`
}

// describeVersions maps each reliable version to its time of creation if the key is secret, and otherwise to a publicVersion.
func (r catalog) describeVersions(ctx context.Context, k *vaultpb.Key, secret bool) (json.RawMessage, error) {
	if !secret && !slices.ContainsFunc(k.GetVersions(), func(v *vaultpb.KeyVersion) bool { return len(v.GetPublicKey()) > 0 }) {
		var err error
		if k, err = r.getStoredKey(ctx); err != nil { // the reply to a change has no public keys
			return nil, err
		}
	}
	text := []byte{'{'}
	for _, v := range k.GetVersions() {
		if !reliable(k, v) {
			continue
		}
		if len(text) > 1 {
			text = append(text, ',')
		}
		text = append(strconv.AppendUint(append(text, '"'), uint64(v.GetVersion()), 10), `":`...)
		if secret {
			text = strconv.AppendInt(text, v.GetCreatedAt().GetSeconds(), 10)
			continue
		}
		public, err := formatPublicKey(k, v, "")
		if err != nil {
			return nil, err
		}
		described, _ := json.Marshal(publicVersion{ // strings always can be
			CreationTime: v.GetCreatedAt().AsTime().Format(time.RFC3339Nano), PublicKey: public,
			Name: strings.Replace(k.GetAlgorithm(), "ecdsa-p", "P-", 1),
		})
		text = append(text, described...)
	}
	return append(text, '}'), nil
}

// maxListed bounds the keys that one request looks at.
const maxListed = 100_000

// outline calls see with the issuers below a folder that the caller may read, and with a key of each folder, in order.
func (r *request) outline(ctx context.Context, folder string, see func(*vaultpb.Key)) error {
	req := &vaultpb.ListKeysRequest{PageSize: 1000, Prefix: place{folder: folder}.key(), Stored: true, Outline: true}
	for looked := 0; looked < maxListed; looked += int(req.PageSize) {
		page, err := r.keys.ListKeys(ctx, req)
		if err != nil {
			return err
		}
		for _, k := range page.GetItems() {
			if !deleted(k) && advice.KindOf(k).IsVisibleTo(fsm.ProtocolVault) {
				see(k)
			}
		}
		if req.PageToken = page.GetNextPageToken(); req.PageToken == "" {
			return nil
		}
	}
	return errTooManyKeys
}

var errTooManyKeys = invalid("there are more than %d keys to look at: list with limit and after, or with conclave key list", maxListed)

// listKeys leaves out stopped keys, because clients such as SPIRE read the latest version of every listed key, and give up if one is
// missing. Such a key can still be read by its name, or Terraform would create it again.
func (r catalog) listKeys(ctx context.Context) (any, error) {
	var all []string
	var omitted int
	limit, after := uint32(0), r.text("after")
	if !strings.HasPrefix(r.text("limit"), "-") { // Vault takes a negative limit for none
		limit = r.number("limit")
	}
	if r.err != nil {
		return nil, r.err
	}
	for req := (&vaultpb.ListKeyNamesRequest{Folder: r.folder, After: after}); limit == 0 || len(all) < int(limit); {
		if len(all)+omitted >= maxListed {
			return nil, errTooManyKeys
		}
		if limit != 0 {
			req.Limit = limit - uint32(len(all))
		}
		page, err := r.keys.ListKeyNames(ctx, req)
		if err != nil {
			return nil, err
		}
		all, omitted = append(all, page.GetNames()...), omitted+int(page.GetStopped())
		if req.After = page.GetNextAfter(); req.GetAfter() == "" {
			break
		}
	}
	switch {
	case all == nil && omitted == 0:
		return nil, kind.New(kind.NotFound, "there is no key here that you may see", nil)
	case all == nil:
		return nil, kind.New(kind.NotFound, "every key that this list would show is stopped or not active yet: see conclave key list", nil)
	case omitted > 0:
		r.warn("this list leaves out %d stopped or not yet active key(s): see conclave key list", omitted)
	}
	return object{"keys": all}, nil
}

// listConfigFolder lists the keys of a mount whose last part is "config", which has the same path as the engine's config/keys.
func (r catalog) listConfigFolder(ctx context.Context) (any, error) {
	r.mountPath += "/config"
	r.folder = folderOf(r.namespace, split(r.mountPath))
	if err := r.checkMount(ctx, r.folder); err != nil {
		return nil, err
	}
	return r.listKeys(ctx)
}

// newKey reads what a key is to be. A convergent key has Vault's construction. Any other derived key only demands a context, which
// works on every token.
func (r *request) newKey(derived bool) *vaultpb.CreateKeyRequest {
	named := cmp.Or(r.text("type"), "aes256-gcm96")
	req := &vaultpb.CreateKeyRequest{
		RequestId: newID(), Name: r.key(), Algorithm: cmp.Or(algorithms[named], named),
		Class:      cmp.Or(r.text("class"), r.option(fsm.MountClass)),
		Exportable: r.flag("exportable"), Convergent: r.flag("convergent_encryption"),
	}
	switch size, set := r.number("key_size"), r.text("parameter_set"); {
	case named == "ml-dsa" && slices.Contains([]string{"44", "65", "87"}, set):
		req.Algorithm = "ml-dsa-" + set
	case named == "ml-dsa" || set != "":
		r.refuse("parameter_set is 44, 65 or 87, and goes with the type ml-dsa")
	case named == "hmac":
		if req.Algorithm = macSizes[cmp.Or(size, 32)]; req.Algorithm == "" {
			r.refuse("key_size must be 32, 48 or 64: an HMAC key is as long as its hash")
		}
	case size != 0 && int(size) != macBytes[named]:
		r.refuse("key_size is not valid for algorithm %.40s", named)
	}
	if every := r.rotationAsked(); every != 0 {
		req.RotateEvery = durationpb.New(every)
	}
	if derived && !req.GetConvergent() {
		req.Labels = []*vaultpb.Label{{Name: vaulttext.DerivedLabel, Value: "true"}}
	}
	switch {
	case strings.HasSuffix(named, "chacha20-poly1305"):
		r.refuse("ChaCha20 is not supported, because HSMs lack it: use the type aes256-gcm96")
	case req.GetConvergent() && !derived:
		r.refuse("convergent encryption requires derivation to be enabled: set derived=true")
	case derived && !strings.HasPrefix(req.Algorithm, "aes-"):
		r.refuse("only AES keys can be derived or convergent")
	}
	r.noBackup()
	return req
}

func (r *request) noBackup() {
	if r.flag("allow_plaintext_backup") {
		r.refuse("allow_plaintext_backup is not supported, because no key leaves Conclave in plain text: see conclave help backup")
	}
}

// createKey of one that exists changes nothing, so that programs may ask at each start. It fails if that key lacks a protection that was asked for.
func (r catalog) createKey(ctx context.Context) (any, error) {
	r.accept("context")
	req := r.newKey(r.flag("derived"))
	if r.err != nil {
		return nil, r.err
	}
	byMount := !r.has("exportable") && r.option(fsm.MountExportable) == "true"
	if byMount {
		req.Exportable, req.Labels = true, append(req.Labels, &vaultpb.Label{Name: byMountLabel, Value: "true"})
	}
	reply, err := r.keys.CreateKey(ctx, req)
	if !is(err, kind.AlreadyExists) {
		if byMount {
			r.warn("key %s is exportable, because its mount has the option exportable", r.name)
		}
		r.warnOfRotation(reply.GetKey())
		r.warnings = append(r.warnings, reply.GetWarnings()...)
		return r.describe(ctx, reply.GetKey(), err)
	}
	k, errGet := r.getKey(ctx)
	if errGet != nil {
		return nil, err
	}
	if deleted(k) {
		text := fmt.Sprintf("key %s was deleted and is %s, and names are never reused: choose another name", k.GetName(), k.GetState())
		if fsm.StateNamed(k.GetState()) == fsm.StateDestroyScheduled {
			text += fmt.Sprintf(", or bring it back with %s and %s",
				suggest.Command("conclave key cancel-destroy %s", k.GetName()),
				suggest.Command("conclave key resume %s", k.GetName()))
		}
		return nil, kind.New(kind.AlreadyExists, text, nil)
	}
	if err := contradicts(r.request, k); err != nil {
		return nil, err
	}
	if mayBeOutside(k) && !req.GetExportable() {
		r.warn("key %s already existed, and is exportable or was exported", r.name)
	} else {
		r.warn("key %s already existed", r.name)
	}
	if req.GetAlgorithm() != k.GetAlgorithm() || r.flag("derived") != derived(k) || req.GetConvergent() != k.GetConvergent() {
		r.warn("the existing key differs from the request in type, derived or convergent_encryption, and was not changed")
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
		return invalid("key %s exists in class %s; use another name, or move it with: conclave key set-class", r.name, k.GetClass())
	case r.has("exportable") && !r.flag("exportable") && mayBeOutside(k):
		return invalid("key %s exists, and is exportable or was exported; use another name", r.name)
	case r.has("convergent_encryption") && r.flag("convergent_encryption") != k.GetConvergent(): // lookups would miss, or equal values show
		return invalid("key %s exists with convergent_encryption=%t, which cannot change; use another name", r.name, k.GetConvergent())
	case r.has("derived") && r.flag("derived") && !derived(k):
		return invalid("key %s exists and is not derived, so it does not demand a context; use another name", r.name)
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
	reply, err := r.keys.ChangeKey(ctx, &vaultpb.ChangeKeyRequest{
		RequestId: newID(), Name: r.key(), Version: version, Action: action, Reason: reason,
		Unneeded: action == vaultpb.KeyAction_KEY_ACTION_DESTROY, // the caller has said so by setting deletion_allowed
	})
	if action != vaultpb.KeyAction_KEY_ACTION_RESUME {
		r.restricted = append(r.restricted, version)
	}
	return r.recorded(ctx, reply, err)
}

// recorded goes on after an order that waits for a lost node: the next ones cannot wait a day. In the end inForce says so.
func (r catalog) recorded(ctx context.Context, reply *vaultpb.KeyReply, err error) (*vaultpb.Key, error) {
	if kind.Metadata(err)[kind.MetaUntil] != "" {
		return r.getKey(ctx)
	}
	return reply.GetKey(), err
}

// refuseInUse asks, before the first step of a deletion, whether the key's class protects a version (0: any). Vault's API has no override.
func (r catalog) refuseInUse(ctx context.Context, version uint32) error {
	destroy := &vaultpb.ChangeKeyRequest{Name: r.key(), Version: version, Action: vaultpb.KeyAction_KEY_ACTION_DESTROY, Unneeded: true}
	reply, err := r.keys.CheckKeyChange(ctx, destroy)
	if why := reply.GetNeedsOverride(); why != "" {
		return kind.New(kind.KeyState, why, nil)
	}
	if kind.Of(err) == kind.Denied { // a token may be limited to the steps themselves, and the destruction is checked in any case
		return nil
	}
	return err
}

// deleteKey suspends the key and schedules its destruction. Until its class's wait is over, both can be taken back.
func (r catalog) deleteKey(ctx context.Context) (any, error) {
	k, err := r.getKey(ctx)
	switch {
	case err == nil && deleted(k) && len(advice.HeldDestructions(k)) > 0: // a client that retries must not end the hold
		return nil, kind.New(kind.KeyState, "the key is not being deleted: "+strings.Join(advice.HeldDestructions(k), "; "), nil)
	case err != nil || deleted(k):
		return nil, inForce(k, err)
	case !labelled(k, deletionLabel):
		return nil, invalid("deletion is not allowed for this key: set deletion_allowed in its config first")
	}
	r.noteKeptVersions(k)
	may, err := r.access.Explain(ctx, &vaultpb.ExplainRequest{Action: "key.destroy", Path: r.key()})
	switch { // a refused deletion must not leave the key suspended
	case err != nil:
		return nil, err
	case !may.GetAllowed():
		return nil, kind.New(kind.Denied, "deleting a key requires the actions key.suspend and key.destroy", nil)
	case len(may.GetNeeds()) > 0:
		return nil, kind.New(kind.Denied, "destroying this key needs "+strings.Join(may.GetNeeds(), "; "),
			map[string]string{kind.MetaTry: suggest.Command("conclave key destroy %s", r.key())})
	}
	if err := r.refuseInUse(ctx, 0); err != nil {
		return nil, err
	}
	if slices.ContainsFunc(k.GetVersions(), func(v *vaultpb.KeyVersion) bool { return stateOf(v) == fsm.StateActive }) {
		if _, err := r.order(ctx, 0, vaultpb.KeyAction_KEY_ACTION_SUSPEND, "deleted"); err != nil {
			return nil, err
		}
	}
	return nil, inForce(r.order(ctx, 0, vaultpb.KeyAction_KEY_ACTION_DESTROY, "deleted"))
}
