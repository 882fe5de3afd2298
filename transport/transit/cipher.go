package transit

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/google/uuid"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/vaulttext"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

var std = base64.StdEncoding

// unbound is shared by the requests that have neither a context nor associated data. It must not be modified.
var unbound = &vaultpb.Bare{}

// binding is what a ciphertext is tied to. Without a context it is bare, and the same bytes as Vault's. With one it is Conclave's own, so that grants see the context.
func (p *params) binding() (map[string]string, *vaultpb.Bare) {
	if len(p.bytes("nonce")) > 0 {
		p.refuse("nonce is not supported, because the HSM chooses every nonce: leave it out")
	}
	if padding := p.text("padding_scheme"); padding != "" && padding != "oaep" {
		p.refuse("the only padding_scheme is oaep")
	}
	bound, associated := p.bytes("context"), p.bytes("associated_data")
	if len(bound)+len(associated) == 0 {
		return nil, unbound
	}
	if len(bound) == 0 {
		return nil, &vaultpb.Bare{AssociatedData: associated}
	}
	pairs := map[string]string{"context": std.EncodeToString(bound)}
	if len(associated) > 0 {
		pairs["associated_data"] = std.EncodeToString(associated)
	}
	return pairs, nil
}

// ciphertext reads a ciphertext and what it is tied to. Without Vault's prefix, it is the base64 of what Conclave's own API or
// AWS KMS's returned, and the version is 0. Such a ciphertext may have any context pairs, for which Vault has no parameter, so
// encryption_context is Conclave's own. Everywhere else it binds nothing: see refuseEncryptionContext.
func (p *params) ciphertext() (version uint32, b []byte, bound map[string]string, bare *vaultpb.Bare) {
	bound, bare = p.binding()
	text := p.text("ciphertext")
	if p.hasVaultCiphertext() {
		version, b = p.versioned("ciphertext", std)
		return version, b, bound, bare
	}
	if p.err != nil && text != "" {
		p.err = invalid("%s. %s", textOf(p.err), unprefixedAdvice)
	}
	b, err := decodeBase64(std, text)
	if err != nil || len(b) < hsm.NonceSize+hsm.TagSize {
		p.refuse("invalid ciphertext: it must have the form vault:vVERSION:BASE64, or be the base64 of one from Conclave's or AWS KMS's API")
	}
	if associated := bare.GetAssociatedData(); len(associated) > 0 {
		bound = map[string]string{"associated_data": std.EncodeToString(associated)}
	}
	if pairs := p.pairs(encryptionContext); len(pairs) > 0 {
		if bound != nil {
			p.refuse("encryption_context is the whole context: leave context and associated_data out")
		}
		bound = pairs
	}
	return 0, b, bound, nil
}

func (p *params) hasVaultCiphertext() bool {
	return strings.HasPrefix(p.text("ciphertext"), versionPrefix)
}

const unprefixedAdvice = "Without the prefix vault:v, a ciphertext counts as made by Conclave's own API or AWS KMS's. " +
	"If it has a context, pass its pairs as the object encryption_context"

// explain adds the likely cause to the error of a ciphertext that does not verify. A key may have got its label as derived after it had
// encrypted without a context, so a missing context is no reason to refuse beforehand.
func (r *request) explain(ctx context.Context, version uint32, bound map[string]string, err error) error {
	if version == 0 || bound != nil || !is(err, kind.NotVerified) {
		return explainUnprefixed(version, err)
	}
	if r.briefKey == nil { // once for a whole batch
		k, _ := r.getBriefKey(ctx) // it only adds a hint
		r.briefKey = cmp.Or(k, &vaultpb.Key{})
	}
	if derived(r.briefKey) {
		return kind.New(kind.NotVerified, "missing 'context' for key derivation: key "+r.key()+" was created with derived=true, and the "+
			"ciphertext does not verify without a context", nil)
	}
	return err
}

// explainUnprefixed says why a ciphertext of another protocol, whose version is 0, may not open through this one.
func explainUnprefixed(version uint32, err error) error {
	if version != 0 || !is(err, kind.NotVerified) {
		return err
	}
	return kind.New(kind.NotVerified, "invalid ciphertext: "+textOf(err)+". "+unprefixedAdvice, nil)
}

// encrypt makes the key if there is none and the caller may, as Vault does.
func (r *request) encrypt(ctx context.Context) (any, error) {
	version, items, convergent := r.number("key_version"), r.items(), r.flag("convergent_encryption")
	if r.newKey(r.flag("derived") || convergent); r.err != nil { // the settings of a new key are checked even if the key exists
		return nil, r.err
	}
	r.demandContext(items)
	if err := asAsked(ctx, r); err != nil {
		return nil, err
	}
	key, tried, made := r.key(), false, false
	return operation[*vaultpb.EncryptRequest, *vaultpb.EncryptReply]{
		failed: http.StatusBadRequest, call: r.crypto.Encrypt, decoded: true,
		ask: func(p *params) *vaultpb.EncryptRequest {
			req := &vaultpb.EncryptRequest{Name: key, Plaintext: r.plaintextOf(p), Version: cmp.Or(p.number("key_version"), version)}
			req.Context, req.Bare = p.binding()
			req.Checks = r.unchecked
			return req
		},
		answer: func(_ *params, req *vaultpb.EncryptRequest, reply *vaultpb.EncryptReply, err error) (result, error) {
			if is(err, kind.NotFound) && !tried && req.Version == 0 {
				made, err = r.upsert(ctx, req, err)
				tried = !errors.Is(err, errUpsertNeedsContext) // a later item may have the context that this one lacks
			}
			if made && is(err, kind.NotFound) {
				r.unchecked = req.Checks // the first call's error has confirmed nothing
				reply, err = r.crypto.Encrypt(ctx, req)
				err = r.confirm(reply, err)
			}
			if is(err, kind.InvalidArgument) && strings.Contains(r.algorithmOf(ctx), "rsa-") {
				err = invalid("%s; an RSA key either signs or encrypts, and one that encrypts has a type such as rsa-2048-oaep", textOf(err))
			}
			return sealed(reply.GetVersion(), reply.GetCiphertext()), err
		},
	}.each(ctx, r)
}

var errUpsertNeedsContext = invalid("missing 'context' for key derivation: a derived or convergent key needs one, so no key was created")

// upsert creates the key that an encryption did not find. It returns the error notFound unless there is a better one.
func (r *request) upsert(ctx context.Context, req *vaultpb.EncryptRequest, notFound error) (made bool, _ error) {
	if err := r.checkMount(ctx, folderOf(r.namespace, split(r.mountPath))); err != nil {
		return false, err
	}
	convergent := r.flag("convergent_encryption")
	fresh := r.newKey(r.flag("derived") || convergent)
	switch {
	case r.mount.GetNoUpsert() || !strings.HasPrefix(fresh.GetAlgorithm(), "aes-"):
		return false, notFound
	case req.GetContext() == nil && (convergent || fresh.GetLabels() != nil):
		return false, errUpsertNeedsContext
	case req.GetContext() != nil && !convergent:
		fresh.Labels = []*vaultpb.Label{{Name: vaulttext.DerivedLabel, Value: "true"}}
	}
	created, refused := r.keys.CreateKey(ctx, fresh)
	r.warnings = append(r.warnings, created.GetWarnings()...)
	if is(refused, kind.AlreadyExists) { // somebody was faster
		refused = asAsked(ctx, r)
	}
	if refused == nil || is(refused, kind.Denied) {
		return refused == nil, notFound
	}
	return false, refused
}

func (r *request) algorithmOf(ctx context.Context) string {
	k, _ := r.getBriefKey(ctx) // it only adds a hint
	return k.GetAlgorithm()
}

func sealed(version uint32, ciphertext []byte) result {
	return result{member: ciphertextMember, value: ciphertext, encoding: std, version: version, keyVersion: true}
}

func (r *request) decrypt(ctx context.Context) (any, error) {
	key, reason := r.key(), r.reason()
	return operation[*vaultpb.DecryptRequest, *vaultpb.DecryptReply]{
		failed: http.StatusBadRequest, call: r.crypto.Decrypt, decoded: true,
		ask: func(p *params) *vaultpb.DecryptRequest {
			req := &vaultpb.DecryptRequest{Name: key, Reason: reason, Checks: r.unchecked}
			req.Version, req.Ciphertext, req.Context, req.Bare = p.ciphertext()
			return req
		},
		answer: func(p *params, req *vaultpb.DecryptRequest, reply *vaultpb.DecryptReply, err error) (result, error) {
			if is(err, kind.NotVerified) && req.Context != nil && r.cameOver(ctx, req) { // grants are asked again, and see no context
				req.Context, req.Bare = nil, &vaultpb.Bare{AssociatedData: p.bytes("associated_data")}
				reply, err = r.crypto.Decrypt(ctx, req)
			}
			return result{member: plaintextMember, value: reply.GetPlaintext(), encoding: std}, r.explain(ctx, req.Version, req.Context, err)
		},
	}.each(ctx, r)
}

// reason is Conclave's own parameter, which a compromised version needs. The usage log keeps it longer than the request's body lives.
func (r *request) reason() string { return strings.Clone(r.text("reason")) }

// cameOver reports whether Vault itself may have made a ciphertext: its version is imported, and it lacks the key's header.
// Vault ignores the context of a key that is not derived.
func (r *request) cameOver(ctx context.Context, req *vaultpb.DecryptRequest) bool {
	k, _ := r.getStoredKey(ctx) // else the first answer stands
	if b := req.GetCiphertext(); len(b) > 16 && uuid.UUID(b[1:17]).String() == k.GetId() {
		return false
	}
	return !k.GetDerived() && slices.ContainsFunc(k.GetVersions(), func(v *vaultpb.KeyVersion) bool {
		return v.GetVersion() == req.GetVersion() && v.GetOrigin() == "imported"
	})
}

func (r *request) rewrap(ctx context.Context) (any, error) {
	key, version, reason := r.key(), r.number("key_version"), r.reason()
	return operation[*vaultpb.RewrapRequest, *vaultpb.RewrapReply]{
		failed: http.StatusOK, call: r.crypto.Rewrap,
		ask: func(p *params) *vaultpb.RewrapRequest {
			req := &vaultpb.RewrapRequest{Name: key, ToVersion: cmp.Or(p.number("key_version"), version), Reason: reason, Checks: r.unchecked}
			req.Version, req.Ciphertext, req.Context, req.Bare = p.ciphertext()
			return req
		},
		answer: func(_ *params, req *vaultpb.RewrapRequest, reply *vaultpb.RewrapReply, err error) (result, error) {
			moved := sealed(reply.GetVersion(), reply.GetCiphertext())
			moved.unprefixed = req.Version == 0
			return moved, r.explain(ctx, req.Version, req.Context, err)
		},
	}.each(ctx, r)
}

func (r *request) dataKey(ctx context.Context) (any, error) {
	req := &vaultpb.GenerateDataKeyRequest{Name: r.key(), Version: r.number("key_version"), Bits: r.numberOr("bits", 256)}
	if req.GetBits() == 0 {
		r.refuse("invalid bit length: bits must be 128, 256 or 512")
	}
	if r.parts[0] != "plaintext" && r.parts[0] != "wrapped" {
		r.refuse("the path is datakey/plaintext/NAME or datakey/wrapped/NAME")
	}
	if req.Context, req.Bare = r.binding(); r.err != nil {
		return nil, r.err
	}
	r.demandContext([]*params{r.params})
	req.Checks = r.unchecked
	reply, err := r.crypto.GenerateDataKey(ctx, req)
	err = r.confirm(reply, err)
	answer := object{"ciphertext": versioned(reply.GetVersion(), reply.GetCiphertext(), std), "key_version": reply.GetVersion()}
	if r.parts[0] == "plaintext" {
		answer["plaintext"] = std.EncodeToString(reply.GetPlaintext())
	}
	return answer, err
}
