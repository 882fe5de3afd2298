package kmip_test

import (
	"bytes"
	"encoding/hex"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kmip/ttlv"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func parameters(mode uint32, more ...ttlv.Item) ttlv.Item {
	return ttlv.Structure(ttlv.TagCryptographicParameters, append([]ttlv.Item{ttlv.Enumeration(ttlv.TagBlockCipherMode, mode)}, more...)...)
}

var (
	pkcs5   = ttlv.Enumeration(ttlv.TagPaddingMethod, ttlv.PaddingPKCS5)
	withAES = ttlv.Enumeration(ttlv.TagCryptographicAlgorithm, ttlv.AlgorithmAES)
	cbc     = parameters(ttlv.ModeCBC, pkcs5, withAES)
	gcm     = parameters(ttlv.ModeGCM, withAES)
	hello   = data([]byte("hello"))
)

func data(b []byte) ttlv.Item { return ttlv.Bytes(ttlv.TagData, b) }
func iv(b []byte) ttlv.Item   { return ttlv.Bytes(ttlv.TagIV, b) }
func tag(b []byte) ttlv.Item  { return ttlv.Bytes(ttlv.TagAuthenticationTag, b) }

func unhex(s string) []byte {
	b, err := hex.DecodeString(s)
	if err != nil {
		panic(err)
	}
	return b
}

// delegating is a client that may use its objects, but not fetch them.
func (c cluster) delegating(name string) peer {
	c.t.Helper()
	certificate := c.Issue(fsm.RoleUser, name, time.Hour, 0)
	c.grant(name, "kmip/"+name, "kmip-encrypt", "kmip-decrypt", "kmip-create", "kmip-update", "kmip-destroy", "revoke")
	return c.dial("n1", certificate)
}

func (p peer) activated(id string) string {
	p.t.Helper()
	p.do(ttlv.OpActivate, uid(id))
	return id
}

func (p peer) registerAES(secret []byte, attributes ...ttlv.Item) string {
	p.t.Helper()
	key := ttlv.Structure(ttlv.TagSymmetricKey, block(ttlv.FormatRaw, ttlv.Item{}, secret, withAES))
	return p.activated(idOf(p.do(ttlv.OpRegister, ofType(ttlv.ObjectSymmetricKey), template(attributes...), key)))
}

// opening returns the payload that decrypts the answer of an Encrypt.
func opening(sealed, parameters ttlv.Item) []ttlv.Item {
	return append(slices.Clone(sealed.Items), parameters)
}

// ceph-csi brings its own IV. The vector is the first block of NIST SP 800-38A F.2.1.
func TestCephCSI(t *testing.T) {
	p := start(t).delegating("csi")
	id := p.registerAES(unhex("2b7e151628aed2a6abf7158809cf4f3c"))
	plain, own := unhex("6bc1bee22e409f96e93d7e117393172a"), iv(unhex("000102030405060708090a0b0c0d0e0f"))
	sealed := p.do(ttlv.OpEncrypt, uid(id), cbc, data(plain), own)
	wantTags(t, sealed, ttlv.TagUniqueIdentifier, ttlv.TagData)
	equal(t, len(sealed.Items[1].Value), 32)
	equal(t, sealed.Items[1].Value[:16], unhex("7649abac8119b246cee98e9b12e9197d"))
	opened := p.do(ttlv.OpDecrypt, uid(id), cbc, sealed.Items[1], own)
	wantTags(t, opened, ttlv.TagUniqueIdentifier, ttlv.TagData)
	equal(t, opened.Items[1].Value, plain)
}

func TestMongoDBDelegates(t *testing.T) {
	p := start(t).delegating("mongo").in(2)
	id, key := p.activated(p.create()), bytes.Repeat([]byte{7}, 96)
	random := parameters(ttlv.ModeCBC, pkcs5, withAES, ttlv.Boolean(ttlv.TagRandomIV, true))
	sealed, again := p.do(ttlv.OpEncrypt, uid(id), random, data(key)), p.do(ttlv.OpEncrypt, uid(id), random, data(key))
	wantTags(t, sealed, ttlv.TagUniqueIdentifier, ttlv.TagData, ttlv.TagIV)
	if first := sealed.Find(ttlv.TagIV).Value; len(first) != 16 || bytes.Equal(first, again.Find(ttlv.TagIV).Value) {
		t.Errorf("the IV %x is not a fresh one of 16 bytes", first)
	}
	equal(t, p.do(ttlv.OpDecrypt, opening(sealed, cbc)...).Find(ttlv.TagData).Value, key)
}

// The vector is test case 2 of the specification of GCM.
func TestTheTagOfGCMInEachVersion(t *testing.T) {
	p := start(t).delegating("bao")
	id, zeros, nonce := p.registerAES(make([]byte, 16)), make([]byte, 16), iv(make([]byte, 12))
	text, mac := unhex("0388dace60b6a392f328c2b971b2fe78"), unhex("ab6e47d42cec13bdf53a67b21257bddf")
	for _, size := range []int{12, 16} {
		asked := parameters(ttlv.ModeGCM, ttlv.Integer(ttlv.TagIVLength, 12), ttlv.Integer(ttlv.TagTagLength, uint32(size)))
		for minor, want := range map[uint32][]ttlv.Item{
			2: {uid(id), data(slices.Concat(text, mac[:size]))}, 4: {uid(id), data(text), tag(mac[:size])},
		} {
			sealed := p.in(minor).do(ttlv.OpEncrypt, uid(id), asked, data(zeros), nonce)
			equal(t, sealed.Encode(), ttlv.Structure(ttlv.TagResponsePayload, want...).Encode())
			equal(t, p.in(minor).do(ttlv.OpDecrypt, append(opening(sealed, asked), nonce)...).Find(ttlv.TagData).Value, zeros)
		}
	}
	preset := p.activated(p.create(ttlv.Attribute("Cryptographic Parameters", gcm)))
	equal(t, p.do(ttlv.OpDecrypt, p.do(ttlv.OpEncrypt, uid(preset), hello).Items...).Find(ttlv.TagData).Value, hello.Value)
}

func TestEveryFailedDecryptionLooksTheSame(t *testing.T) {
	p := start(t).delegating("app")
	id, long, short := p.registerAES(make([]byte, 32)), make([]byte, 16), make([]byte, 12)
	padded := p.do(ttlv.OpEncrypt, uid(id), cbc, hello, iv(long)).Find(ttlv.TagData)
	sealed := p.do(ttlv.OpEncrypt, uid(id), gcm, hello, iv(short))
	text, mac := sealed.Find(ttlv.TagData), sealed.Find(ttlv.TagAuthenticationTag)
	flipped := func(b []byte, at int, by byte) []byte {
		b = slices.Clone(b)
		b[at] ^= by
		return b
	}
	messages := map[string]bool{}
	for _, bad := range [][]ttlv.Item{
		{cbc, padded, iv(flipped(long, 15, 11))}, // the padding's length becomes 0
		{cbc, padded, iv(flipped(long, 15, 11^17))},
		{cbc, padded, iv(flipped(long, 5, 1))}, // its first byte
		{cbc, padded, iv(short)}, {cbc, padded}, {cbc, iv(long)}, {cbc, data(padded.Value[:15]), iv(long)},
		{gcm, data(flipped(text.Value, 0, 1)), iv(short), mac}, {gcm, text, iv(short), tag(flipped(mac.Value, 0, 1))},
		{gcm, text, iv(short), tag(mac.Value[:12])}, {gcm, text, iv(short)}, {gcm, text, mac}, {gcm, text, iv(long), mac},
		{gcm, text, iv(short), mac, ttlv.Bytes(ttlv.TagAssociatedData, []byte("x"))},
	} {
		messages[p.fails(ttlv.CryptographicFailure, ttlv.OpDecrypt, append(bad, uid(id))...)] = true
	}
	equal(t, len(messages), 1)
}

func TestWhatEncryptRefuses(t *testing.T) {
	p := start(t).delegating("app")
	id := p.activated(p.create())
	secret := idOf(p.do(ttlv.OpRegister, ofType(ttlv.ObjectSecretData), template(), secretData(1, ttlv.FormatOpaque, make([]byte, 32))))
	tagOf := func(n uint32) ttlv.Item { return parameters(ttlv.ModeGCM, ttlv.Integer(ttlv.TagTagLength, n)) }
	for _, c := range []struct {
		says    string
		reason  ttlv.Reason
		payload []ttlv.Item
	}{
		{"Block Cipher Mode", ttlv.InvalidField, []ttlv.Item{uid(id)}},
		{"Mode 2 is not supported", ttlv.InvalidField, []ttlv.Item{uid(id), parameters(2)}},
		{"PKCS5", ttlv.FeatureNotSupported, []ttlv.Item{uid(id), parameters(ttlv.ModeCBC)}},
		{"use AES", ttlv.FeatureNotSupported, []ttlv.Item{uid(id), parameters(9, ttlv.Enumeration(ttlv.TagCryptographicAlgorithm, uint32(4)))}},
		{"several parts", ttlv.FeatureNotSupported, []ttlv.Item{uid(id), gcm, ttlv.Boolean(ttlv.TagInitIndicator, true)}},
		{"16 bytes, not 3", ttlv.InvalidField, []ttlv.Item{uid(id), cbc, iv(make([]byte, 3))}},
		{"64 bytes, not 8", ttlv.InvalidField, []ttlv.Item{uid(id), gcm, iv(make([]byte, 8))}},
		{"16 bytes, not 128", ttlv.InvalidField, []ttlv.Item{uid(id), tagOf(128)}},
		{"needs an IV of 12", ttlv.InvalidField, []ttlv.Item{uid(id), tagOf(12), iv(make([]byte, 16))}},
		{"Random IV", ttlv.InvalidField, []ttlv.Item{uid(id), parameters(9, ttlv.Boolean(ttlv.TagRandomIV, true)), iv(make([]byte, 12))}},
		{"authenticates nothing", ttlv.InvalidField, []ttlv.Item{uid(id), cbc, ttlv.Bytes(ttlv.TagAssociatedData, []byte("x"))}},
		{"must have type", ttlv.InvalidField, []ttlv.Item{uid(id), gcm, ttlv.Text(ttlv.TagAssociatedData, "x")}},
		{"needs an AES key", ttlv.InvalidField, []ttlv.Item{uid(p.activated(secret)), gcm}},
		{"has 5 bytes", ttlv.InvalidField, []ttlv.Item{uid(p.registerAES([]byte("short"))), gcm}},
		{"lacks Encrypt", ttlv.PermissionDenied, []ttlv.Item{uid(p.registerAES(make([]byte, 16), number("Cryptographic Usage Mask", 8))), gcm}},
		{"needs an active one", ttlv.PermissionDenied, []ttlv.Item{uid(p.create()), gcm}},
	} {
		if got := p.fails(c.reason, ttlv.OpEncrypt, append(c.payload, hello)...); !strings.Contains(got, c.says) {
			t.Errorf("%q is not in %q", c.says, got)
		}
	}
}

func TestEncryptAndDecryptAreRightsOfTheirOwn(t *testing.T) {
	c := start(t)
	owner := c.delegating("app")
	id := owner.activated(owner.create(name("k")))
	sealed := owner.do(ttlv.OpEncrypt, uid(id), gcm, hello)
	calls := map[string]struct {
		op      ttlv.Operation
		payload []ttlv.Item
	}{
		"kmip-get":     {ttlv.OpGet, []ttlv.Item{uid(id)}},
		"kmip-encrypt": {ttlv.OpEncrypt, []ttlv.Item{uid(id), gcm, hello}},
		"kmip-decrypt": {ttlv.OpDecrypt, opening(sealed, gcm)},
	}
	tenant := c.delegating("tenant")
	tenant.fails(ttlv.ItemNotFound, ttlv.OpEncrypt, uid(owner.create()), gcm, hello) // not told that it is pre-active
	for held, own := range calls {
		tenant.fails(ttlv.ItemNotFound, own.op, own.payload...)
		p := c.dial("n1", c.Issue(fsm.RoleUser, held, time.Hour, 0))
		c.grant(held, "kmip/app", held)
		equal(t, p.locate(name("k")), []string{id})
		for right, call := range calls {
			if right == held {
				p.do(call.op, call.payload...)
			} else {
				p.fails(ttlv.PermissionDenied, call.op, call.payload...)
			}
		}
	}
}

func TestTheStateStopsEncryptAndDecrypt(t *testing.T) {
	c := start(t)
	p := c.delegating("app")
	id := p.activated(p.create())
	sealed := opening(p.do(ttlv.OpEncrypt, uid(id), gcm, hello), gcm)
	change := func(action vaultpb.KeyAction) {
		c.ok(c.admin.ChangeKey(t.Context(), &vaultpb.ChangeKeyRequest{Name: "kmip/app/" + id, Action: action, Reason: "a test"}))
	}
	change(vaultpb.KeyAction_KEY_ACTION_SUSPEND)
	p.fails(ttlv.PermissionDenied, ttlv.OpEncrypt, uid(id), gcm, hello)
	p.fails(ttlv.PermissionDenied, ttlv.OpDecrypt, sealed...)
	change(vaultpb.KeyAction_KEY_ACTION_RESUME)
	p.do(ttlv.OpEncrypt, uid(id), gcm, hello)

	p.do(ttlv.OpRevoke, uid(id), because(5))
	p.fails(ttlv.PermissionDenied, ttlv.OpEncrypt, uid(id), gcm, hello)
	p.do(ttlv.OpDecrypt, sealed...)

	p.do(ttlv.OpRevoke, uid(id), because(2))
	p.fails(ttlv.PermissionDenied, ttlv.OpDecrypt, sealed...)
	c.grant("app", "kmip/app", "key.exception")
	p.do(ttlv.OpDecrypt, sealed...)
	p.fails(ttlv.PermissionDenied, ttlv.OpEncrypt, uid(id), gcm, hello)

	p.do(ttlv.OpDestroy, uid(id))
	p.fails(ttlv.ItemNotFound, ttlv.OpDecrypt, sealed...)

	c.ok(c.admin.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: "kmip/app/plain", Algorithm: "aes-256-gcm"}))
	p.fails(ttlv.ItemNotFound, ttlv.OpEncrypt, uid("kmip/app/plain"), cbc, hello)
}
