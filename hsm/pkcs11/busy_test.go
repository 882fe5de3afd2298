//go:build cgo && unix

package pkcs11_test

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	p11 "github.com/miekg/pkcs11"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/keywrap"
	"github.com/conclave-vault/conclave/hsm/pkcs11"
)

// load is how an overloaded device turns calls away: a percentage by chance, or every call whose number is a multiple of period.
type load struct{ percent, period uint64 }

// overload has the calls from the number first on answer with code. The code 0 ends it.
func (f *faults) overload(code, first uint64, l load) {
	atomic.StoreUint64(&f.load.answer, 0)
	atomic.StoreUint64(&f.load.first, first)
	atomic.StoreUint64(&f.load.percent, l.percent)
	atomic.StoreUint64(&f.load.period, l.period)
	atomic.StoreUint64(&f.load.answer, code)
}

func (f *faults) relieve() { f.overload(0, 0, load{}) }

// wantNoVerdict accepts success, and a busy device that blames nothing and has not sealed the token.
func wantNoVerdict(t *testing.T, what string, err error) {
	t.Helper()
	verdicts := []error{
		hsm.ErrVerify, hsm.ErrWrappedKey, hsm.ErrIntegrity, hsm.ErrInput, hsm.ErrTokenDamaged, hsm.ErrUnsupported, hsm.ErrLost, pkcs11.ErrModule,
	}
	blames := slices.ContainsFunc(verdicts, func(verdict error) bool { return errors.Is(err, verdict) })
	if blames || err != nil && !errors.Is(err, hsm.ErrBusy) {
		t.Fatalf("%s: %v", what, err)
	}
}

// work is an operation on good input, or on forged input that must be refused with the error refusal.
type work struct {
	name    string
	run     func() error
	refusal error
	slow    bool // it generates an RSA key
}

// everyOperation prepares the work on an idle device.
func everyOperation(t *testing.T, d *device) []work {
	t.Helper()
	ctx, r := t.Context(), d.open(t)
	var all []work
	for _, op := range []operation{opIdentity, opExchange, opRandom, opGenerate, opOpen, opSign, opEncrypt, opDecrypt} {
		all = append(all, work{name: op.name, run: func() error { return op.run(ctx, r) }})
	}
	changed := func(b []byte) []byte { return append(bytes.Clone(b[:len(b)-1]), b[len(b)-1]^1) }
	opens := func(k hsm.WrappedKey) error {
		key, err := d.Open(ctx, k)
		if err == nil {
			key.Release()
		}
		return err
	}
	secret, agreeing, rsa := generate(t, d, hsm.HMACSHA256), generate(t, d, hsm.ECDHP256), wrappedSample(t, hsm.RSA2048OAEP)
	macKey, agreeKey, rsaKey := openKey(t, d, secret), openKey(t, d, agreeing), openKey(t, d, rsa)
	mac := must(macKey.MAC(ctx, nil))
	peer := generate(t, d, hsm.ECDHP256).Binding.PublicKey
	oaep := must(hsm.EncryptOAEP(hsm.RSA2048OAEP, rsa.Binding.PublicKey, []byte("plain")))
	dataKey := must(d.Storage().WrapDataKey(ctx, 1, make([]byte, hsm.DataKeySize)))
	exportable, to := must(d.Generate(ctx, keyOf(hsm.AES256GCM), true)), recipient(t, hsm.FormRSASHA1)
	damaged := bound(t, r.cipher.Binding, changed(r.cipher.Blob))
	rewrapping := must(d.BeginRewrap(ctx, testMaster(t, 1), testMaster(t, 2)))
	t.Cleanup(rewrapping.End)
	der, spki := sampleOf(t, hsm.ECDSAP256)
	imports := func(alter func([]byte) []byte) error {
		code := atomic.SwapUint64(&d.load.answer, 0)
		k, wrapped := offer(t, d.Token, der)
		atomic.StoreUint64(&d.load.answer, code)
		return errorOf(k.Import(ctx, keyOf(hsm.ECDSAP256), hsm.AppendPublicKey(alter(wrapped), spki)))
	}
	return append(all, []work{
		{name: "open an AES key", run: func() error { return opens(r.cipher) }},
		{name: "open an HMAC key", run: func() error { return opens(secret) }},
		{name: "open an ECDH key", run: func() error { return opens(agreeing) }},
		{name: "open an OAEP key", run: func() error { return opens(rsa) }},
		{name: "generate a pair", run: func() error { return errorOf(d.Generate(ctx, keyOf(hsm.ECDSAP256), false)) }},
		{name: "verify a MAC", run: func() error { return macKey.VerifyMAC(ctx, nil, mac) }},
		{name: "agree", run: func() error { return errorOf(agreeKey.Agree(ctx, peer)) }},
		{name: "decrypt by OAEP", run: func() error { return errorOf(rsaKey.Decrypt(ctx, oaep, nil)) }},
		{name: "unwrap a data key", run: func() error { return errorOf(d.Storage().UnwrapDataKey(ctx, 1, dataKey)) }},
		{name: "export", run: func() error { return errorOf(d.Export(ctx, exportable, to)) }},
		{name: "rewrap a pair", run: func() error { return errorOf(rewrapping.Rewrap(ctx, r.signing)) }},
		{name: "rewrap an AES key", run: func() error { return errorOf(rewrapping.Rewrap(ctx, r.cipher)) }},
		{name: "import", run: func() error { return imports(bytes.Clone) }, slow: true},

		{"a forged ciphertext", func() error { return errorOf(r.aes.Decrypt(ctx, changed(r.sealed), nil)) }, hsm.ErrVerify, false},
		{"a forged OAEP ciphertext", func() error { return errorOf(rsaKey.Decrypt(ctx, changed(oaep), nil)) }, hsm.ErrVerify, false},
		{"a forged MAC", func() error { return macKey.VerifyMAC(ctx, nil, changed(mac)) }, hsm.ErrVerify, false},
		{"a forged data key", func() error { return errorOf(d.Storage().UnwrapDataKey(ctx, 1, changed(dataKey))) }, hsm.ErrVerify, false},
		{"opening a damaged key", func() error { return opens(damaged) }, hsm.ErrWrappedKey, false},
		{"rewrapping a damaged key", func() error { return errorOf(rewrapping.Rewrap(ctx, damaged)) }, hsm.ErrWrappedKey, false},
		{"a damaged import", func() error { return imports(changed) }, hsm.ErrInput, true},
	}...)
}

// bound gives a blob a binding that verifies, so that the device gets to see the blob.
func bound(t *testing.T, b hsm.Binding, blob []byte) hsm.WrappedKey {
	t.Helper()
	mac := hmac.New(sha256.New, testMaster(t, 1).Bind)
	mac.Write(hsm.BindingMessage(b, blob))
	return hsm.WrappedKey{Binding: b, Blob: blob, MAC: mac.Sum(nil)}
}

func wrappedSample(t *testing.T, alg hsm.Algorithm) hsm.WrappedKey {
	t.Helper()
	der, spki := sampleOf(t, alg)
	b := keyOf(alg)
	b.Generation, b.PublicKey = 1, spki
	return bound(t, b, must(keywrap.Wrap(testMaster(t, 1).Wrap, der)))
}

func errorOf[T any](_ T, err error) error { return err }

// busyDevices answer overload with a code, and a wrong tag with the same one or another.
var busyDevices = []struct {
	name                  string
	busy, first, wrongTag uint64
	serves                bool // the code asks for another try, so most operations must succeed
}{
	{"a code for each", p11.CKR_FUNCTION_FAILED, cGetTokenInfo, p11.CKR_ENCRYPTED_DATA_INVALID, true},
	{"two general codes", p11.CKR_FUNCTION_FAILED, cGetTokenInfo, p11.CKR_GENERAL_ERROR, true},
	{"CKR_FUNCTION_FAILED for both", p11.CKR_FUNCTION_FAILED, cGetTokenInfo, p11.CKR_FUNCTION_FAILED, true},
	{"CKR_GENERAL_ERROR for both", p11.CKR_GENERAL_ERROR, cEncryptInit, p11.CKR_GENERAL_ERROR, false},
	{"a vendor's code for both", p11.CKR_VENDOR_DEFINED + 1, cEncryptInit, p11.CKR_VENDOR_DEFINED + 1, false},
}

func TestABusyDeviceIsUnavailableAndNothingWorse(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for _, kind := range busyDevices {
		t.Run(kind.name, func(t *testing.T) {
			t.Cleanup(pkcs11.OAEPBySHA1())
			d := newDevice(t, func(f *faults, opt *pkcs11.Options) { f.wrongTag, opt.After = kind.wrongTag, time.After })
			defer d.relieve()
			for _, w := range everyOperation(t, d) {
				d.relieve()
				if err := w.run(); !errors.Is(err, w.refusal) || errors.Is(err, hsm.ErrDevice) {
					t.Fatalf("%s on an idle device: %v, want %v", w.name, err, w.refusal)
				}
				for _, l := range []load{{percent: 5}, {percent: 10}, {percent: 30}, {period: 5}} {
					d.overload(kind.busy, kind.first, l)
					checkUnderLoad(t, fmt.Sprintf("%s at %+v", w.name, l), w, kind.serves)
				}
			}
		})
	}
}

func checkUnderLoad(t *testing.T, what string, w work, serves bool) {
	t.Helper()
	tries, done := 30, 0
	if w.slow || w.refusal != nil {
		tries = 1
	}
	for range tries {
		switch err := w.run(); {
		case errors.Is(err, w.refusal):
			done++
		case err == nil:
			t.Fatalf("%s is accepted", what)
		default:
			wantNoVerdict(t, what, err)
		}
	}
	if serves && w.refusal == nil && done < (tries+1)/2 {
		t.Errorf("%s succeeded %d times of %d", what, done, tries)
	}
}

// A node starts, is unsealed and begins a rotation on a busy device, and finds out the same about it as on an idle one.
func TestABusyDeviceStarts(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	d := newSealedDevice(t)
	kept := &hsm.Persistence{ClusterID: "c1", Generation: 1, UnsealedAt: 1}
	importInto(t, d, 1, kept)
	info, can := d.Info(), d.Capabilities()
	is(t, "closing", d.Close(), nil)
	for _, percent := range []uint64{5, 10, 30} {
		d.overload(p11.CKR_FUNCTION_FAILED, cGetTokenInfo, load{percent: percent})
		token, err := pkcs11.Open(d.opt, pin)
		if err != nil {
			t.Fatalf("opening at %d %%: %v", percent, err)
		}
		closeAtEnd(t, token)
		if token.Info() != info || !slices.Equal(token.Capabilities(), can) {
			t.Errorf("at %d %%: %+v, %+v", percent, token.Info(), token.Capabilities())
		}
		is(t, "restoring the master", errorOf(token.RestoreMaster(t.Context())), nil)
		importInto(t, token, 1, kept)
		must(token.BeginRewrap(t.Context(), testMaster(t, 1), testMaster(t, 2))).End()
		d.relieve()
		is(t, "closing", token.Close(), nil)
	}
}

// A burst outlasts the repeats of a call. Wherever it falls, the token does not open with a wrong idea of its device.
func TestABurstDoesNotMisleadTheProbe(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	d := newSealedDevice(t)
	importInto(t, d, 1, &hsm.Persistence{ClusterID: "c1", Generation: 1, UnsealedAt: 1})
	info, can := d.Info(), d.Capabilities()
	is(t, "closing", d.Close(), nil)
	for _, call := range []int{cGetAttributeValue, cEncryptInit, cSignInit, cUnwrapKey} {
		for skip := uint64(0); skip < 100; skip += 19 {
			what := fmt.Sprintf("call %d, after %d", call, skip)
			d.fail(call, p11.CKR_FUNCTION_FAILED, skip, 25)
			token, err := pkcs11.Open(d.opt, pin)
			if wantNoVerdict(t, what, err); err != nil {
				continue
			}
			closeAtEnd(t, token)
			if token.Info() != info || !slices.Equal(token.Capabilities(), can) {
				t.Errorf("%s: %+v, %+v", what, token.Info(), token.Capabilities())
			}
			wantNoVerdict(t, what+": restoring the master", errorOf(token.RestoreMaster(t.Context())))
			d.heal()
			is(t, "closing", token.Close(), nil)
		}
		d.heal()
	}
}

func TestABusyDeviceIsLostOnlyAfterTwoMinutes(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	d := newDevice(t)
	d.fail(cGetTokenInfo, p11.CKR_FUNCTION_FAILED, 0, always)
	d.clock.tick(t, beat)
	for range hung / again {
		next := d.clock.next(t, again)
		if d.isLost() {
			t.Fatal("a busy device was taken for a lost one")
		}
		next.fire <- time.Time{}
	}
	eventually(t, "a device that stays so is lost", d.isLost)
	d.heal()
	d.fail(cUnwrapKey, p11.CKR_FUNCTION_FAILED, 0, always)
	d.clock.tick(t, try1)
	next := d.clock.next(t, 2*try1) // the failed probe is not final
	d.heal()
	next.fire <- time.Time{}
	eventually(t, "the token comes back", func() bool { return !d.isLost() })
}
