package p11

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/hex"
	"encoding/pem"
	"math/big"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

var message = []byte("release 1.0")

func digestOf(hash crypto.Hash) []byte {
	h := hash.New()
	h.Write(message)
	return h.Sum(nil)
}

// public asks the cluster, not the token.
func (w *world) public(name string, version uint32) crypto.PublicKey {
	w.t.Helper()
	reply, err := w.admin.GetPublicKey(w.t.Context(), &vaultpb.GetPublicKeyRequest{Name: name, Version: version})
	must(w.t, err)
	block, _ := pem.Decode([]byte(reply.GetPem()))
	public, err := x509.ParsePKIXPublicKey(block.Bytes)
	must(w.t, err)
	return public
}

func (w *world) verifiesECDSA(name string, version uint32, hash crypto.Hash, signature []byte) {
	w.t.Helper()
	public, half := w.public(name, version).(*ecdsa.PublicKey), len(signature)/2
	if half != (public.Params().BitSize+7)/8 || !ecdsa.Verify(public, digestOf(hash), new(big.Int).SetBytes(signature[:half]), new(big.Int).SetBytes(signature[half:])) {
		w.t.Errorf("%s@%d with %v: %x does not verify", name, version, hash, signature)
	}
}

func TestMechanisms(t *testing.T) {
	w := start(t, nil)
	curves := []string{"ecdsa-p256", "ecdsa-p384", "ecdsa-p521"}
	for _, algorithm := range append(curves, "rsa-2048") {
		w.create(algorithm, algorithm, "")
	}
	p := w.open()
	key, public := p.one(ckoPrivateKey, "rsa-2048@1"), w.public("rsa-2048", 1).(*rsa.PublicKey)
	for i, hash := range []crypto.Hash{crypto.SHA256, crypto.SHA384, crypto.SHA512} {
		digest, n := digestOf(hash), uint32(i)
		info, err := asn1.Marshal(struct {
			Hash   pkix.AlgorithmIdentifier
			Digest []byte
		}{pkix.AlgorithmIdentifier{Algorithm: asn1.ObjectIdentifier{2, 16, 840, 1, 101, 3, 4, 2, 1 + i}, Parameters: asn1.NullRawValue}, digest})
		must(t, err)
		must(t, rsa.VerifyPKCS1v15(public, hash, digest, p.sign(ckrOK, rsaPKCS, key, info)))
		p.sign(ckrDataInvalid, rsaPKCS, key, append(info, 0))
		must(t, rsa.VerifyPKCS1v15(public, hash, digest, p.sign(ckrOK, wire(0x40+n, uint32(absent)), key, message)))

		pss, salt := wire(0x250+0x10*i, 2+i, hash.Size()), &rsa.PSSOptions{SaltLength: hash.Size()}
		must(t, rsa.VerifyPSS(public, hash, digest, p.sign(ckrOK, wire(uint32(0xd), pss), key, digest), salt))
		must(t, rsa.VerifyPSS(public, hash, digest, p.sign(ckrOK, wire(0x43+n, true, pss), key, message), salt)) // as the newest p11-kit writes it
		for _, curve := range curves {
			key := p.one(ckoPrivateKey, curve+"@1")
			w.verifiesECDSA(curve, 1, hash, p.sign(ckrOK, ecdsaRaw, key, digest))
			w.verifiesECDSA(curve, 1, hash, p.sign(ckrOK, wire(0x1044+n), key, message)) // likewise
		}
	}

	ec := p.one(ckoPrivateKey, "ecdsa-p256@1")
	p.sign(ckrDataLenRange, ecdsaRaw, ec, make([]byte, 20))
	p.sign(ckrDataLenRange, rsaPKCS, key, make([]byte, maxUnhashed+1))
	p.sign(ckrDataInvalid, rsaPKCS, key, digestOf(crypto.SHA256))
	p.sign(ckrDataLenRange, wire(uint32(0xd), 0x250, 2, 32), key, make([]byte, 48))
	for _, mechanism := range [][]byte{
		wire(uint32(0xd), 0x250, 2, 20), wire(uint32(0xd), 0x250, 1, 32), wire(uint32(0xd), 0x220, 1, 20), wire(uint32(0xd), uint32(absent)),
		wire(uint32(0x43), 0x260, 3, 48), wire(uint32(0x40), counted([]byte("x"))),
	} {
		p.call(ckrMechanismParamInvalid, "C_SignInit", p.session, mechanism, key)
	}
	p.call(ckrMechanismInvalid, "C_SignInit", p.session, uint32(0x6), uint32(absent), key) // CKM_SHA1_RSA_PKCS
	p.call(ckrKeyTypeInconsistent, "C_SignInit", p.session, rsaPKCS, ec)
	p.call(ckrKeyHandleInvalid, "C_SignInit", p.session, rsaPKCS, p.one(ckoPublicKey, "rsa-2048@1"))
	p.call(ckrKeyHandleInvalid, "C_SignInit", p.session, rsaPKCS, 0)
}

// TestOneSignatureIsOneUse: questions for the size neither sign, nor hash the message twice.
func TestOneSignatureIsOneUse(t *testing.T) {
	w := start(t, nil)
	w.create("k", "ecdsa-p256", "")
	_, err := w.admin.SetBudget(t.Context(), &vaultpb.SetBudgetRequest{Name: "k", Limit: &vaultpb.UseLimit{Operations: 2, Exact: true}})
	must(t, err)
	p := w.open()
	key := p.one(ckoPrivateKey, "k@1")

	p.call(ckrOperationNotInitialized, "C_Sign", p.session, array(message), uint32(64))
	p.call(ckrOK, "C_SignInit", p.session, ecdsaSHA256, key)
	p.call(ckrOperationActive, "C_SignInit", p.session, ecdsaSHA256, key)
	for _, room := range []uint32{0, 63, absent} {
		if got := p.call(ckrOK, "C_Sign", p.session, array(message), room)[0]; got != needs(64) {
			t.Errorf("with room for %d bytes: %v", room, got)
		}
	}
	w.verifiesECDSA("k", 1, crypto.SHA256, p.call(ckrOK, "C_Sign", p.session, array(message), uint32(64))[0].([]byte))

	p.call(ckrOK, "C_SignInit", p.session, ecdsaSHA256, key)
	for _, part := range [][]byte{array(message[:3]), wire(false, uint32(0)), array(message[3:])} {
		p.call(ckrOK, "C_SignUpdate", p.session, part)
	}
	p.call(ckrOK, "C_SignFinal", p.session, uint32(0))
	w.verifiesECDSA("k", 1, crypto.SHA256, p.call(ckrOK, "C_SignFinal", p.session, uint32(64))[0].([]byte))
	p.call(ckrOperationNotInitialized, "C_SignFinal", p.session, uint32(64))

	p.sign(ckrFunctionRejected, ecdsaSHA256, key, message)
	w.says("k@1", "CKR_FUNCTION_REJECTED")
}

func TestAMessageThatLostAPartIsNotSigned(t *testing.T) {
	w := start(t, nil)
	w.create("k", "ecdsa-p256", "")
	p := w.open()
	key := p.one(ckoPrivateKey, "k@1")
	for want, part := range map[code][]byte{ckrDeviceMemory: array(make([]byte, maxMessage)), ckrArgumentsBad: wire(false, uint32(7))} {
		p.call(ckrOK, "C_SignInit", p.session, ecdsaSHA256, key)
		p.call(want, "C_SignUpdate", p.session, part)
		p.call(ckrOperationNotInitialized, "C_SignFinal", p.session, uint32(64))
	}
	p.call(ckrOK, "C_SignInit", p.session, ecdsaSHA256, key)
	p.call(ckrOK, "C_SignUpdate", p.session, array(message))
	p.call(ckrOperationActive, "C_Sign", p.session, array(message), uint32(64))
}

func TestAnObjectStaysItsVersion(t *testing.T) {
	w := start(t, nil)
	w.create("k", "ecdsa-p256", "")
	p := w.open()
	first := p.one(ckoPrivateKey, "k@1")
	_, err := w.admin.RotateKey(t.Context(), &vaultpb.RotateKeyRequest{Name: "k"})
	must(t, err)
	if got := p.labels(ckoPrivateKey); got != "k@1 k@2" || p.one(ckoPrivateKey, "k@1") != first {
		t.Errorf("after a rotation there are %s, or the handle is another", got)
	}
	w.verifiesECDSA("k", 1, crypto.SHA256, p.sign(ckrOK, ecdsaSHA256, first, message))
	w.verifiesECDSA("k", 2, crypto.SHA256, p.sign(ckrOK, ecdsaSHA256, p.one(ckoPrivateKey, "k@2"), message))
	if found := p.find(class(ckoPrivateKey), has(ckaLabel, []byte("k"))); len(found) != 0 {
		t.Error("a label without a version finds a key")
	}
	w.says("no such private key", "sought=k")

	// A restored cluster can have other material under the same number.
	w.Server("n1").Intercept(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		if r, signs := req.(*vaultpb.SignRequest); signs {
			r.Version = 2
		}
		return handle(ctx, req)
	})
	p.sign(ckrKeyChanged, ecdsaSHA256, first, message)
	w.Server("n1").Intercept(nil)

	w.change("k", 1, vaultpb.KeyAction_KEY_ACTION_DEACTIVATE)
	if got := p.labels(ckoPrivateKey); got != "k@2" {
		t.Errorf("after a deactivation there are %s", got)
	}
	w.says("taken off the token", "k@1")
	p.sign(ckrKeyFunctionNotPermitted, ecdsaSHA256, first, message)
}

func TestRestrictionsHoldAtOnce(t *testing.T) {
	w := start(t, nil, "n1", "n2", "n3")
	w.create("k", "ecdsa-p256", "")
	p := w.open()
	key := p.one(ckoPrivateKey, "k@1")

	p.call(ckrOK, "C_SignInit", p.session, ecdsaSHA256, key) // also for a signature that has begun
	w.change("k", 0, vaultpb.KeyAction_KEY_ACTION_SUSPEND)
	p.call(ckrKeyFunctionNotPermitted, "C_Sign", p.session, array(message), uint32(64))
	w.says("k@1", "CKR_KEY_FUNCTION_NOT_PERMITTED", "suspended", "pid=", "uid=")
	p.one(ckoPrivateKey, "k@1")
	w.change("k", 0, vaultpb.KeyAction_KEY_ACTION_RESUME)
	p.sign(ckrOK, ecdsaSHA256, key, message)

	w.Server("n1").Stop()
	w.verifiesECDSA("k", 1, crypto.SHA256, p.sign(ckrOK, ecdsaSHA256, key, message))

	_, err := w.admin.UpdateKey(t.Context(), &vaultpb.UpdateKeyRequest{Name: "k", RemoveLabels: []string{"users"}})
	must(t, err)
	p.sign(ckrFunctionRejected, ecdsaSHA256, key, message)
	w.says("k@1", "CKR_FUNCTION_REJECTED", "not permitted", "conclave why sign k")
	if got := p.labels(ckoPrivateKey); got != "" {
		t.Errorf("without a right the token has %s", got)
	}
}

func TestSessionsOutlastAnOutage(t *testing.T) {
	w := start(t, nil)
	w.create("k", "ecdsa-p256", "")
	p := w.open()
	key := p.one(ckoPrivateKey, "k@1")
	for refusal, want := range map[kind.Kind]code{kind.Sealed: ckrDeviceError, kind.Unauthenticated: ckrUserNotLoggedIn, kind.Internal: ckrFunctionFailed} {
		w.Server("n1").Intercept(func(context.Context, any, *grpc.UnaryServerInfo, grpc.UnaryHandler) (any, error) {
			return nil, kind.New(refusal, "the node says no", nil)
		})
		p.sign(want, ecdsaSHA256, key, message)
		p.call(want, "C_FindObjectsInit", p.session, uint32(0))
		w.says(want.Error(), "the node says no")
	}
	w.Server("n1").Intercept(nil)
	p.sign(ckrOK, ecdsaSHA256, p.one(ckoPrivateKey, "k@1"), message)
}

// guarded has a key k whose every use olga must approve.
func guarded(t *testing.T, wait time.Duration) (w *world, olga *client.Client) {
	w = start(t, func(c *Config) { c.ApprovalWait = wait })
	olga = w.as("olga")
	_, err := w.admin.ChangeGroup(t.Context(), &vaultpb.ChangeGroupRequest{Name: "officers", Add: []string{"olga"}})
	must(t, err)
	standard, err := w.admin.GetClass(t.Context(), &vaultpb.GetClassRequest{Name: "standard"})
	must(t, err)
	class := standard.GetClass()
	class.Name, class.BuiltIn, class.Approvals = "guarded", false, []*vaultpb.Approval{{Operation: "use", Quorum: 1, Groups: []string{"officers"}}}
	_, err = w.admin.CreateClass(t.Context(), &vaultpb.CreateClassRequest{Class: class})
	must(t, err)
	w.create("k", "ecdsa-p256", "guarded")
	return w, olga
}

var asked = regexp.MustCompile(`needs approval.* request=(\S+) digest=` + hex.EncodeToString(digestOf(crypto.SHA256)))

// requested waits for the nth request in the log.
func requested(t *testing.T, w *world, n int) *vaultpb.ChangeRequest {
	t.Helper()
	var all [][]string
	eventually(t, "a request", func() bool { all = asked.FindAllStringSubmatch(w.logged(), -1); return len(all) >= n })
	reply, err := w.admin.GetRequest(t.Context(), &vaultpb.GetRequestRequest{Id: all[n-1][1]})
	must(t, err)
	return reply.GetRequest()
}

func decide(t *testing.T, by *client.Client, r *vaultpb.ChangeRequest, approve bool) {
	t.Helper()
	_, err := by.Decide(t.Context(), r, approve, "a test")
	must(t, err)
}

func TestAnApprovalIsForOneSignature(t *testing.T) {
	for _, wait := range []time.Duration{0, time.Millisecond} {
		w, olga := guarded(t, wait)
		p := w.open()
		key := p.one(ckoPrivateKey, "k@1")
		p.sign(ckrFunctionRejected, ecdsaSHA256, key, message)
		decide(t, olga, requested(t, w, 1), true)
		p.sign(ckrFunctionRejected, ecdsaSHA256, key, []byte("something else"))
		w.verifiesECDSA("k", 1, crypto.SHA256, p.sign(ckrOK, ecdsaSHA256, key, message))
		p.sign(ckrFunctionRejected, ecdsaSHA256, key, message)
	}
}

func TestASignatureWaitsForItsApproval(t *testing.T) {
	w, olga := guarded(t, time.Hour)
	p := w.open()
	key := p.one(ckoPrivateKey, "k@1")
	begin := func() {
		p.call(ckrOK, "C_SignInit", p.session, ecdsaSHA256, key)
		p.send(request("C_Sign", p.session, array(message), uint32(64)))
	}
	begin()
	r := requested(t, w, 1)
	w.open().one(ckoPrivateKey, "k@1") // other programs do not wait
	decide(t, olga, r, true)
	w.verifiesECDSA("k", 1, crypto.SHA256, p.receive(ckrOK)[0].([]byte))

	begin()
	decide(t, olga, requested(t, w, 2), false)
	p.receive(ckrFunctionRejected)
	w.says("is rejected: a test")
	p.sign(ckrFunctionRejected, ecdsaSHA256, key, message) // pkcs11-tool tries again in parts, and must not open another request

	begin()
	requested(t, w, 3)
	must(t, p.conn.Close())
	eventually(t, "the wait of a program that has ended to end", func() bool { return !strings.Contains(stacks(), "awaitApproval") })
}

func TestADryRunSignsNothing(t *testing.T) {
	w := start(t, func(c *Config) { c.DryRun = true })
	w.create("k", "ecdsa-p256", "") // which needs no approval
	p := w.open()
	p.sign(ckrFunctionRejected, ecdsaSHA256, p.one(ckoPrivateKey, "k@1"), message)
	w.says("would sign", "digest="+hex.EncodeToString(digestOf(crypto.SHA256)))
}

// TestALostAnswerNeedsAnotherApproval: the program goes on waiting, and the first approval gives no second signature.
func TestALostAnswerNeedsAnotherApproval(t *testing.T) {
	w, olga := guarded(t, time.Hour)
	p := w.open()
	p.call(ckrOK, "C_SignInit", p.session, ecdsaSHA256, p.one(ckoPrivateKey, "k@1"))
	p.send(request("C_Sign", p.session, array(message), uint32(64)))
	first := requested(t, w, 1)
	var lost atomic.Bool
	w.Server("n1").Intercept(func(ctx context.Context, in any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
		out, err := next(ctx, in)
		if _, signs := in.(*vaultpb.SignRequest); signs && err == nil && !lost.Swap(true) {
			return nil, kind.New(kind.Unavailable, "the node is gone", nil)
		}
		return out, err
	})
	decide(t, olga, first, true)
	decide(t, olga, requested(t, w, 2), true)
	w.verifiesECDSA("k", 1, crypto.SHA256, p.receive(ckrOK)[0].([]byte))
}

func TestAProgramHoldsTheDestructionOfTheKeyThatItAsksFor(t *testing.T) {
	w := start(t, func(cfg *Config) { cfg.Keys = []string{"found", "sought"} })
	for _, name := range []string{"found", "sought", "unoffered"} {
		w.create(name, "ecdsa-p256", "")
	}
	p := w.open()
	handle := p.one(ckoPrivateKey, "found@1")
	for _, name := range []fsm.KeyName{"found", "sought", "unoffered"} {
		w.ScheduleDestruction(name, 0)
	}
	seek := func(label string) {
		t.Helper()
		if found := p.find(class(ckoPrivateKey), has(ckaLabel, []byte(label))); len(found) != 0 {
			t.Errorf("%s is on the token", label)
		}
	}
	p.labels(ckoPrivateKey)
	seek("sought@2")
	seek("unoffered@1")
	w.WantDated("sought", 0)
	w.WantDated("unoffered", 0)

	p.sign(ckrKeyFunctionNotPermitted, ecdsaSHA256, handle, message)
	w.WantHeld("found", 0, "build")
	seek("sought@1")
	w.WantHeld("sought", 0, "build")
}
