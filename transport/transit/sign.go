package transit

import (
	"cmp"
	"context"
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	_ "crypto/sha256" // hashes
	_ "crypto/sha3"
	_ "crypto/sha512"
	"crypto/x509"
	"encoding/asn1"
	"encoding/base64"
	"encoding/hex"
	"math/big"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

var hashes = map[string]crypto.Hash{
	"sha2-224": crypto.SHA224, "sha2-256": crypto.SHA256, "sha2-384": crypto.SHA384, "sha2-512": crypto.SHA512,
	"sha3-224": crypto.SHA3_224, "sha3-256": crypto.SHA3_256, "sha3-384": crypto.SHA3_384, "sha3-512": crypto.SHA3_512,
}

// strongHashes are those of keys, as Conclave's names end.
var strongHashes = map[string]string{"sha2-256": "sha256", "sha2-384": "sha384", "sha2-512": "sha512"}

// hashName may end the path, or stand under either of two names.
func (r *request) hashName() string {
	return cmp.Or(strings.Join(r.parts, ""), r.text("hash_algorithm"), r.text("algorithm"), "sha2-256")
}

func digest(h crypto.Hash, message []byte) []byte {
	sum := h.New()
	sum.Write(message)
	return sum.Sum(nil)
}

// curve has the size in bytes of a curve's numbers, and of the one hash with which Conclave signs on it.
type curve struct{ size, digest int }

var curves = map[string]curve{"ecdsa-p256": {32, 32}, "ecdsa-secp256k1": {32, 32}, "ecdsa-p384": {48, 48}, "ecdsa-p521": {66, 64}}

// signing is how the signatures of a request are made.
type signing struct {
	scheme    string
	hash      crypto.Hash // 0: the algorithm signs messages
	prehashed bool
	curve     curve // zero: no ECDSA
	salt      int   // of PSS, as rsa.PSSOptions has it
	jws       bool  // base64url, and r ‖ s for ECDSA (RFC 7518 §3.4)
}

func (r *request) signing(algorithm string) signing {
	name, padding, form := r.hashName(), cmp.Or(r.text("signature_algorithm"), "pss"), cmp.Or(r.text("marshaling_algorithm"), "asn1")
	s := signing{hash: hashes[name], prehashed: r.flag("prehashed"), curve: curves[algorithm], jws: form == "jws"}
	isRSA, salt := strings.HasPrefix(algorithm, "rsa-"), r.saltLength()
	switch {
	case form != "asn1" && !s.jws:
		r.refuse("invalid marshaling type: marshaling_algorithm must be asn1 or jws")
	case s.hash == 0 && name != "sha1" && name != "none":
		r.refuse("invalid hash algorithm: hash_algorithm must be sha2-256, sha2-384 or sha2-512")
	case r.text("signature_context") != "":
		r.refuse("signature_context is not supported")
	case !isRSA && s.curve == curve{}:
		s.hash, s.prehashed = 0, false // as in OpenBao, the input is the message even with prehashed=true; Vault refuses that for Ed25519
	case strongHashes[name] == "":
		r.refuse("this hash is not supported for signatures: hash_algorithm must be sha2-256, sha2-384 or sha2-512")
	case !isRSA:
	case padding == "pkcs1v15":
		s.scheme = "rsa-pkcs1-" + strongHashes[name]
	case padding != "pss":
		r.refuse("signature_algorithm must be pss or pkcs1v15")
	default:
		s.scheme, s.salt = "rsa-pss-"+strongHashes[name], salt
	}
	return s
}

// saltLength is in the form of rsa.PSSOptions, which Vault also takes as a number.
func (r *request) saltLength() int {
	switch text := strings.ToLower(r.text("salt_length")); text {
	case "", "auto":
		return rsa.PSSSaltLengthAuto
	case "hash":
		return rsa.PSSSaltLengthEqualsHash
	default:
		n, err := strconv.Atoi(text)
		if err != nil || n < rsa.PSSSaltLengthEqualsHash || n > maxSalt {
			r.refuse("salt_length must be auto, hash, or a number of bytes that fits the key")
		}
		return n
	}
}

// maxSalt is above what the largest RSA key has room for.
const maxSalt = 512

// input is what the key signs. Vault takes SHA-256 on every curve. ECDSA reads a digest as a number, cut to the curve's size (FIPS 186-5 §6.4.1),
// so that of another hash is the same number when it is padded or cut here.
func (s signing) input(p *params, data []byte) (_ []byte, prehashed bool) {
	if len(p.bytes("context")) > 0 {
		p.refuse("signing keys cannot be derived: leave context out")
	}
	if s.curve == (curve{}) || s.curve.digest == s.hash.Size() {
		return data, s.prehashed
	}
	if !s.prehashed {
		data = digest(s.hash, data)
	} else if len(data) != s.hash.Size() {
		p.refuse("a prehashed input must have %d bytes with this hash_algorithm, not %d", s.hash.Size(), len(data))
	}
	return append(make([]byte, max(0, s.curve.digest-len(data))), data...)[:s.curve.digest], true
}

func (s signing) encoding() *base64.Encoding {
	if s.jws {
		return base64.RawURLEncoding
	}
	return std
}

type ecdsaSignature struct{ R, S *big.Int }

func (s signing) format(reply *vaultpb.SignReply) (result, error) {
	signature := reply.GetSignature()
	if n := s.curve.size; s.jws && n != 0 {
		var parts ecdsaSignature
		if _, err := asn1.Unmarshal(signature, &parts); err != nil || parts.R.BitLen() > 8*n || parts.S.BitLen() > 8*n {
			return result{}, kind.New(kind.Internal, "the node's signature cannot be read", nil)
		}
		signature = append(parts.R.FillBytes(make([]byte, n)), parts.S.FillBytes(make([]byte, n))...)
	}
	return result{member: signatureMember, value: signature, encoding: s.encoding(), version: reply.GetVersion(), keyVersion: true}, nil
}

func (s signing) parse(p *params) (version uint32, signature []byte) {
	version, signature = p.versioned("signature", s.encoding())
	if n := s.curve.size; s.jws && n != 0 {
		if len(signature) != 2*n {
			p.refuse("a jws signature of this key must have %d bytes, not %d", 2*n, len(signature))
			return 0, nil
		}
		signature, _ = asn1.Marshal(ecdsaSignature{new(big.Int).SetBytes(signature[:n]), new(big.Int).SetBytes(signature[n:])}) // two numbers always can be
	} else if n != 0 {
		if rest, err := asn1.Unmarshal(signature, new(ecdsaSignature)); err != nil || len(rest) != 0 {
			p.refuse("supplied signature is invalid: it is not one ASN.1 sequence of two numbers; check marshaling_algorithm")
		}
	}
	return version, signature
}

func (r *request) sign(ctx context.Context) (any, error) {
	k, err := r.getBriefKey(ctx)
	if err != nil {
		return nil, err
	}
	how, version := r.signing(k.GetAlgorithm()), r.number("key_version")
	if how.salt > 0 && how.salt != how.hash.Size() {
		r.refuse("a PSS salt is as long as the hash: salt_length must be auto, hash or %d", how.hash.Size())
	} else if strings.HasPrefix(how.scheme, "rsa-pss") && how.salt == rsa.PSSSaltLengthAuto && r.text("salt_length") != "" {
		r.warn("the salt is as long as the hash, where Vault makes it as long as possible")
	}
	return operation[*vaultpb.SignRequest, *vaultpb.SignReply]{
		failed: http.StatusOK, call: r.crypto.Sign,
		ask: func(p *params) *vaultpb.SignRequest {
			req := &vaultpb.SignRequest{Name: k.GetName(), Scheme: how.scheme, Version: version}
			req.Data, req.Prehashed = how.input(p, p.message("input"))
			return req
		},
		answer: func(_ *params, _ *vaultpb.SignRequest, reply *vaultpb.SignReply, err error) (result, error) {
			if err != nil {
				return result{}, err
			}
			return how.format(reply)
		},
	}.each(ctx, r)
}

// checkMAC: a key has one use here, and an HMAC key one hash.
func (r *request) checkMAC(k *vaultpb.Key) {
	own, macs := strings.CutPrefix(k.GetAlgorithm(), "hmac-")
	if name := r.hashName(); !macs {
		r.refuse("key %s is for %s, and each key has only one use: create a key with type=hmac", k.GetName(), k.GetAlgorithm())
	} else if strongHashes[name] != own {
		r.refuse("key %s is for HMAC with sha2-%s only; key_size 32, 48 and 64 make keys for sha2-256, sha2-384 and sha2-512. "+
			"For an imported key, see conclave help move-from-vault", k.GetName(), own[len("sha"):])
	}
}

func (r *request) hmac(ctx context.Context) (any, error) {
	key, version := r.key(), r.number("key_version")
	r.unchecked.Algorithm = "hmac-" + strongHashes[r.hashName()]
	answer, err := operation[*vaultpb.MacRequest, *vaultpb.MacReply]{
		failed: http.StatusOK, call: r.crypto.Mac,
		ask: func(p *params) *vaultpb.MacRequest {
			return &vaultpb.MacRequest{Name: key, Data: p.message("input"), Version: version, Checks: r.unchecked}
		},
		answer: func(_ *params, _ *vaultpb.MacRequest, reply *vaultpb.MacReply, err error) (result, error) {
			return result{member: hmacMember, value: reply.GetMac(), encoding: std, version: reply.GetVersion()}, err
		},
	}.each(ctx, r)
	if algorithm := kind.Metadata(err)[kind.MetaAlgorithm]; algorithm != "" {
		r.checkMAC(&vaultpb.Key{Name: key, Algorithm: algorithm})
		return nil, cmp.Or(r.err, err)
	}
	return answer, err
}

func (r *request) verify(ctx context.Context) (any, error) {
	k, err := r.getBriefKey(ctx)
	if err != nil {
		return nil, err
	}
	how, field, reason := r.signing(k.GetAlgorithm()), "signature", r.reason()
	items := r.items()
	if len(items) > 0 && items[0].text("hmac") != "" {
		field = "hmac"
		r.checkMAC(k)
	}
	if slices.ContainsFunc(items, func(p *params) bool { return p.text(field) == "" || p.text("hmac") != "" && p.text("signature") != "" }) {
		r.refuse("provide one of 'signature' or 'hmac', and in a batch the same one in every item")
	}
	if field == "hmac" {
		return operation[*vaultpb.VerifyMacRequest, *vaultpb.VerifyReply]{
			failed: http.StatusOK, call: r.crypto.VerifyMac,
			ask: func(p *params) *vaultpb.VerifyMacRequest {
				req := &vaultpb.VerifyMacRequest{Name: k.GetName(), Data: p.needed("input"), Reason: reason}
				req.Version, req.Mac = p.versioned("hmac", std)
				return req
			},
			answer: func(_ *params, _ *vaultpb.VerifyMacRequest, reply *vaultpb.VerifyReply, err error) (result, error) {
				return verified(reply, reason, err)
			},
		}.each(ctx, r)
	}
	return operation[*vaultpb.VerifyRequest, *vaultpb.VerifyReply]{
		failed: http.StatusOK, call: r.crypto.Verify,
		ask: func(p *params) *vaultpb.VerifyRequest {
			req := &vaultpb.VerifyRequest{Name: k.GetName(), Scheme: how.scheme, Reason: reason}
			req.Version, req.Signature = how.parse(p)
			req.Data, req.Prehashed = how.input(p, p.needed("input"))
			return req
		},
		answer: func(_ *params, req *vaultpb.VerifyRequest, reply *vaultpb.VerifyReply, err error) (result, error) {
			if reply.GetValid() && how.salt != rsa.PSSSaltLengthAuto {
				reply.Valid, err = r.hasSalt(ctx, how, req)
			}
			return verified(reply, reason, err)
		},
	}.each(ctx, r)
}

func verified(reply *vaultpb.VerifyReply, reason string, err error) (result, error) {
	if reply.GetValid() && reply.GetWarning() != "" && strings.TrimSpace(reason) == "" { // Vault's clients read nothing but valid
		return result{}, kind.New(kind.KeyState, "it was made with this key, but "+reply.GetWarning(), nil)
	}
	return result{valid: reply.GetValid()}, err
}

// hasSalt reports whether a valid PSS signature has the salt length that the request demands. The cluster accepts any length.
func (r *request) hasSalt(ctx context.Context, how signing, req *vaultpb.VerifyRequest) (bool, error) {
	reply, err := r.keys.GetPublicKey(ctx, &vaultpb.GetPublicKeyRequest{Name: req.GetName(), Version: req.GetVersion()})
	blocks := blocksOf(reply.GetPem())
	if len(blocks) == 0 {
		return false, err
	}
	parsed, err := x509.ParsePKIXPublicKey(blocks[0].Bytes)
	key, isRSA := parsed.(*rsa.PublicKey)
	sum := req.GetData()
	if !req.GetPrehashed() {
		sum = digest(how.hash, sum)
	}
	return isRSA && rsa.VerifyPSS(key, how.hash, sum, req.GetSignature(), &rsa.PSSOptions{SaltLength: how.salt}) == nil, err
}

// maxRandom bytes of one request, as in Vault.
const maxRandom = 128 << 10

// random takes the bytes from the operating system. The path may name the source, the number of bytes, or both.
func (r *request) random(ctx context.Context) (any, error) {
	n, source := r.numberOr("bytes", 32), cmp.Or(r.text("source"), "platform")
	for _, part := range r.parts {
		if count, err := strconv.ParseUint(part, 10, 31); err == nil {
			n = uint32(count)
		} else {
			source = part
		}
	}
	if source != "platform" && source != "all" || n == 0 || n > maxRandom {
		r.refuse("bytes must be from 1 to %d, and source must be platform or all", maxRandom)
	}
	return r.computed(ctx, "random_bytes", "base64", func() []byte {
		b := make([]byte, n)
		_, _ = rand.Read(b) // never fails
		return b
	})
}

func (r *request) hash(ctx context.Context) (any, error) {
	h, input := hashes[r.hashName()], r.message("input")
	if h == 0 {
		r.refuse("unsupported algorithm: use sha2-N or sha3-N, with N of 224, 256, 384 or 512")
	}
	return r.computed(ctx, "sum", "hex", func() []byte { return digest(h, input) })
}

// computed answers with what takes no key, to callers whom the cluster knows.
func (r *request) computed(ctx context.Context, field, format string, compute func() []byte) (any, error) {
	encode := map[string]func([]byte) string{"hex": hex.EncodeToString, "base64": std.EncodeToString}[cmp.Or(r.text("format"), format)]
	if encode == nil {
		r.refuse("format must be hex or base64")
	}
	if _, err := r.self(ctx); err != nil || r.err != nil {
		return nil, cmp.Or(err, r.err)
	}
	return object{field: encode(compute())}, nil
}
