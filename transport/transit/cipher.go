package transit

import (
	"cmp"
	"context"
	"encoding/base64"
	"net/http"
	"slices"
	"strings"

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

// demandContext refuses a request without a context for a key that was made with derived=true.
func (r *request) demandContext(ctx context.Context, items []*params) error {
	if !slices.ContainsFunc(items, func(p *params) bool { return len(p.bytes("context")) == 0 }) {
		return nil
	}
	k, err := r.getKey(ctx)
	if err == nil && derived(k) {
		return invalid("missing 'context' for key derivation: key %s was created with derived=true", r.key())
	}
	return err
}

// encrypt makes the key if there is none and the caller may, as Vault does.
func (r *request) encrypt(ctx context.Context) (any, error) {
	version, items, convergent := r.number("key_version"), r.items(), r.flag("convergent_encryption")
	fresh := r.newKey(r.flag("derived") || convergent)
	if r.err != nil {
		return nil, r.err
	}
	if r.mount.GetNoUpsert() {
		fresh = nil
	}
	if err := r.demandContext(ctx, items); err != nil && !is(err, kind.NotFound) {
		return nil, err
	}
	if err := asAsked(ctx, r); err != nil {
		return nil, err
	}
	key, made := r.key(), false
	return operation[*vaultpb.EncryptRequest, *vaultpb.EncryptReply]{
		failed: http.StatusBadRequest, call: r.crypto.Encrypt, decoded: true,
		ask: func(p *params) *vaultpb.EncryptRequest {
			req := &vaultpb.EncryptRequest{Name: key, Plaintext: r.plaintextOf(p), Version: cmp.Or(p.number("key_version"), version)}
			req.Context, req.Bare = p.binding()
			return req
		},
		answer: func(_ *params, req *vaultpb.EncryptRequest, reply *vaultpb.EncryptReply, err error) (result, error) {
			if is(err, kind.NotFound) && fresh != nil && req.Version == 0 && strings.HasPrefix(fresh.Algorithm, "aes-") {
				if req.Context == nil && (convergent || fresh.Labels != nil) {
					return result{}, invalid("missing 'context' for key derivation: a derived or convergent key needs one, so no key was created")
				}
				if req.Context != nil && !convergent {
					fresh.Labels = []*vaultpb.Label{{Name: derivedLabel, Value: "true"}}
				}
				_, refused := r.keys.CreateKey(ctx, fresh)
				if is(refused, kind.AlreadyExists) { // somebody was faster
					refused = asAsked(ctx, r)
				}
				if fresh, made = nil, refused == nil; !made && !is(refused, kind.Denied) {
					err = refused
				}
			}
			if made && is(err, kind.NotFound) {
				reply, err = r.crypto.Encrypt(ctx, req)
			}
			if is(err, kind.InvalidArgument) && strings.Contains(r.algorithmOf(ctx), "rsa-") {
				err = invalid("%s; an RSA key either signs or encrypts, and one that encrypts has a type such as rsa-2048-oaep", textOf(err))
			}
			return sealed(reply.GetVersion(), reply.GetCiphertext()), err
		},
	}.each(ctx, r)
}

func (r *request) algorithmOf(ctx context.Context) string {
	k, _ := r.getKey(ctx) // it only adds a hint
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
			req := &vaultpb.DecryptRequest{Name: key, Reason: reason}
			req.Version, req.Ciphertext = p.versioned("ciphertext", std)
			req.Context, req.Bare = p.binding()
			return req
		},
		answer: func(p *params, req *vaultpb.DecryptRequest, reply *vaultpb.DecryptReply, err error) (result, error) {
			if is(err, kind.NotVerified) && req.Context != nil && r.cameOver(ctx, req.Version) { // grants are asked again, and see no context
				req.Context, req.Bare = nil, &vaultpb.Bare{AssociatedData: p.bytes("associated_data")}
				reply, err = r.crypto.Decrypt(ctx, req)
			}
			return result{member: plaintextMember, value: reply.GetPlaintext(), encoding: std}, err
		},
	}.each(ctx, r)
}

// reason is Conclave's own parameter, which a compromised version needs. The usage log keeps it longer than the request's body lives.
func (r *request) reason() string { return strings.Clone(r.text("reason")) }

// cameOver reports whether Vault may have encrypted with a version. It ignores the context of a key that is not derived.
func (r *request) cameOver(ctx context.Context, version uint32) bool {
	k, _ := r.getKey(ctx) // else the first answer stands
	return !k.GetDerived() && slices.ContainsFunc(k.GetVersions(), func(v *vaultpb.KeyVersion) bool {
		return v.GetVersion() == version && v.GetOrigin() == "imported"
	})
}

func (r *request) rewrap(ctx context.Context) (any, error) {
	key, version, reason := r.key(), r.number("key_version"), r.reason()
	return operation[*vaultpb.RewrapRequest, *vaultpb.RewrapReply]{
		failed: http.StatusOK, call: r.crypto.Rewrap,
		ask: func(p *params) *vaultpb.RewrapRequest {
			req := &vaultpb.RewrapRequest{Name: key, ToVersion: cmp.Or(p.number("key_version"), version), Reason: reason}
			req.Version, req.Ciphertext = p.versioned("ciphertext", std)
			req.Context, req.Bare = p.binding()
			return req
		},
		answer: func(_ *params, _ *vaultpb.RewrapRequest, reply *vaultpb.RewrapReply, err error) (result, error) {
			return sealed(reply.GetVersion(), reply.GetCiphertext()), err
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
	if err := r.demandContext(ctx, []*params{r.params}); err != nil {
		return nil, err
	}
	reply, err := r.crypto.GenerateDataKey(ctx, req)
	answer := object{"ciphertext": versioned(reply.GetVersion(), reply.GetCiphertext(), std), "key_version": reply.GetVersion()}
	if r.parts[0] == "plaintext" {
		answer["plaintext"] = std.EncodeToString(reply.GetPlaintext())
	}
	return answer, err
}
