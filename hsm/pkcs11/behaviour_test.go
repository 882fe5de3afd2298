//go:build cgo && unix

package pkcs11_test

import (
	"bytes"
	"encoding/hex"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"
	p11 "github.com/miekg/pkcs11"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/hsmtest"
	"github.com/conclave-vault/conclave/hsm/keyuse"
	"github.com/conclave-vault/conclave/hsm/pkcs11"
	"github.com/conclave-vault/conclave/internal/testgate"
)

// initializedOn makes a token of the module, without node keys.
func initializedOn(t *testing.T, module string) pkcs11.Options {
	t.Helper()
	opt := unmade(t)
	opt.Module, opt.Sessions = module, 4 // each session needs room for its objects
	if err := pkcs11.Initialize(opt, soPIN, pin); err != nil {
		t.Fatal(err)
	}
	return opt
}

func createOn(t *testing.T, module string) (*pkcs11.Token, pkcs11.Options) {
	t.Helper()
	opt := initializedOn(t, module)
	token, err := pkcs11.Create(opt, pin)
	if err != nil {
		t.Fatal(err)
	}
	closeAtEnd(t, token)
	return token, opt
}

// TestConformanceOfSimulatedDevices runs the suite under every mode that a node can work with. Independent modes share a run.
func TestConformanceOfSimulatedDevices(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for _, modes := range [][]string{
		{"IV_IN_PARAMETERS", "ONLY_12_BYTE_IVS", "GCM_LIMIT=16000", "NO_ECDH", "STRICT_PUBLIC_KEYS"},
		{"IV_APPENDED=16", "SENSITIVE_DERIVED", "OAEP_SHA256"},
		{"IV_APPENDED=12", "OBJECTS=20"},
	} {
		t.Run(modes[0], func(t *testing.T) {
			module, traits := withManners(t, modes...), []hsmtest.Trait{hsmtest.DeviceParsesPKCS8}
			if slices.Contains(modes, "ONLY_12_BYTE_IVS") {
				traits = append(traits, hsmtest.NoLongNonces)
			}
			hsmtest.Run(t, func(t *testing.T) (hsm.Token, keyuse.Port) {
				token, _ := createOn(t, module)
				return token, token
			}, traits...)
			runTransport(t, module)
		})
	}
}

// TestFindings checks that each mode is recognised by itself, and that a rehearsal leaves the token as it was.
func TestFindings(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for mode, differs := range map[string]func(*pkcs11.Findings){
		"IV_IN_PARAMETERS":  func(f *pkcs11.Findings) { f.IV = "12 bytes, written to the parameters by the device" },
		"IV_APPENDED=12":    func(f *pkcs11.Findings) { f.IV = "12 bytes, appended by the device" },
		"IV_APPENDED=16":    func(f *pkcs11.Findings) { f.IV = "16 bytes, appended by the device" },
		"ONLY_12_BYTE_IVS":  func(f *pkcs11.Findings) { f.OpensLongIV = false },
		"GCM_LIMIT=16000":   func(f *pkcs11.Findings) { f.MaxBytes, f.MaxAADBytes = 16000, 16000 },
		"NO_ECDH":           func(f *pkcs11.Findings) { f.ExchangeKey = "software" },
		"SENSITIVE_DERIVED": func(f *pkcs11.Findings) { f.ExchangeKey = "software" },
		"OAEP_SHA256": func(f *pkcs11.Findings) {
			f.ImportForms, f.ExportForms = []string{"rsa-aes"}, []string{"rsa-aes", "rsa-oaep"}
		},
		"NO_OAEP":            func(f *pkcs11.Findings) { f.ImportForms, f.ExportForms = []string{}, []string{} },
		"STRICT_PUBLIC_KEYS": func(f *pkcs11.Findings) { f.StrictPublicKeys = true },
	} {
		t.Run(mode, func(t *testing.T) {
			token, _ := createOn(t, withManners(t, mode))
			importInto(t, token, 1, persistence(1))
			before, err := token.Objects()
			is(t, "listing objects", err, nil)
			got, err := token.Rehearse(t.Context(), true)
			is(t, "the rehearsal", errors.Join(err, got.Err()), nil)
			want := pkcs11.Findings{
				Firmware: got.Firmware, Checks: got.Checks, KeyWrap: "CKM_AES_KEY_WRAP_PAD", SecretImport: "C_CreateObject", ExchangeKey: "device",
				IV: "12 bytes, chosen by the caller", OpensLongIV: true, MaxBytes: hsm.MaxMessage + hsm.MaxAAD, MaxAADBytes: hsm.MaxAAD,
				ImportForms: []string{"rsa-aes-sha1"}, ExportForms: []string{"rsa-aes-sha1", "rsa-oaep-sha1"},
			}
			differs(&want)
			if diff := cmp.Diff(want, got); diff != "" {
				t.Error(diff)
			}
			wantObjects(t, token, "after the rehearsal", before)
		})
	}
}

func TestUnfitDevicesAreRefused(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for modes, want := range map[string]string{
		"NO_PRIVATE_WRAP":              "CKR_KEY_NOT_WRAPPABLE (0x69); use the device to seal",
		"UNKNOWN_ATTRIBUTE=0x40000212": "refuses CKA_UNWRAP_TEMPLATE",
		"UNKNOWN_ATTRIBUTE=0x40000600": "refuses CKA_ALLOWED_MECHANISMS",
		"UNKNOWN_ATTRIBUTE=0x171":      "refuses CKA_COPYABLE",
		"IV_IN_PARAMETERS IV_STUCK=0":  "did not generate an IV",
		"IV_APPENDED=16 IV_STUCK=7":    "repeats its IV",
		"NO_DATA_OBJECTS":              "seal: persistent needs data objects",
		"OBJECTS=8": "master rotation: rewrap: importing conclave-rewrap-target: " + hsm.ErrBusy.Error() +
			": it is out of memory",
	} {
		t.Run(modes, func(t *testing.T) {
			token, err := pkcs11.Create(initializedOn(t, withManners(t, strings.Fields(modes)...)), pin)
			if err == nil {
				closeAtEnd(t, token)
				found, failed := token.Rehearse(t.Context(), true)
				err = errors.Join(failed, found.Err())
			}
			if !errors.Is(err, pkcs11.ErrModule) || !strings.Contains(err.Error(), want) {
				t.Errorf("%v, want %q", err, want)
			}
		})
	}
}

func TestKeyCreationNamesTheDevicesRule(t *testing.T) {
	token, _ := createOn(t, withManners(t, "NO_RSA_WRAP", "GCM_LIMIT=512", "SENSITIVE_DERIVED"))
	importInto(t, token, 1, nil)
	for alg, want := range map[hsm.Algorithm]string{
		hsm.RSA2048: "CKR_KEY_NOT_WRAPPABLE", hsm.RSA3072: "CKR_KEY_NOT_WRAPPABLE", hsm.RSA4096: "CKR_KEY_NOT_WRAPPABLE",
		hsm.AES256GCM: "at most 512 bytes", hsm.ECDHP256: "C_DeriveKey: CKR_ATTRIBUTE_VALUE_INVALID",
	} {
		if _, err := token.Generate(t.Context(), keyOf(alg), false); !errors.Is(err, hsm.ErrUnsupported) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", alg, err, want)
		}
	}
}

// TestAFullDeviceEvicts holds more keys open than the device has room for. Each must stay the key that it was.
func TestAFullDeviceEvicts(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	token, _ := createOn(t, withManners(t, "OBJECTS=20"))
	importInto(t, token, 1, nil)
	macs := make(map[keyuse.Key][]byte)
	for range 60 {
		key := openKey(t, token, generate(t, token, hsm.HMACSHA256))
		mac, err := key.MAC(t.Context(), []byte("m"))
		is(t, "the first use", err, nil)
		macs[key] = mac
	}
	var users sync.WaitGroup
	defer users.Wait()
	for range 16 {
		users.Go(func() {
			for key, mac := range macs {
				is(t, "a later use", key.VerifyMAC(t.Context(), []byte("m"), mac), nil)
			}
			_, err := token.Exchange().ECDH(token.Exchange().PublicKey())
			is(t, "the node's key agreement", err, nil)
		})
	}
	rewrap, err := token.BeginRewrap(t.Context(), testMaster(t, 1), testMaster(t, 2))
	if err != nil {
		t.Fatal(err)
	}
	_, err = rewrap.Rewrap(t.Context(), generate(t, token, hsm.ECDSAP256))
	is(t, "rewrapping", err, nil)
	rewrap.End()
	users.Wait()
	is(t, "sealing", token.Seal(t.Context(), false), nil)
	wantObjects(t, token, "after sealing", nodeObjects)
}

func TestOutOfMemoryNeverSeals(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	r := newDevice(t).open(t)
	for _, op := range []operation{opIdentity, opExchange, opRandom, opGenerate, opOpen, opSign, opEncrypt, opDecrypt} {
		r.fail(op.call, p11.CKR_DEVICE_MEMORY, 0, 1)
		is(t, op.name, op.run(t.Context(), r), nil)
	}
	r.fail(cOpenSession, p11.CKR_DEVICE_MEMORY, 0, 3)
	r.fail(cGenerateKey, p11.CKR_DEVICE_MEMORY, 0, 3)
	is(t, "a new storage key", r.Storage().BeginStorageEpoch(t.Context(), 2), nil)
	r.fail(cUnwrapKey, p11.CKR_DEVICE_MEMORY, 0, always)
	is(t, "an evicted key on a device that stays full", opDecrypt.run(t.Context(), r), hsm.ErrDevice)
	r.heal()
	is(t, "with room again", opDecrypt.run(t.Context(), r), nil)
}

// TestNewFirmware changes the length of the IV and adds ECDH. The node's disk and logs must still open.
func TestNewFirmware(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	before := withManners(t, "IV_APPENDED=16", "NO_ECDH")
	token, opt := createOn(t, before)
	key, public := bytes.Repeat([]byte{7}, hsm.DataKeySize), token.Exchange().PublicKey()
	for _, opt.Module = range []string{testgate.NeedFile(t, "softhsm2", softHSMPaths...), before} {
		wrapped, err := token.Storage().WrapDataKey(t.Context(), 1, key)
		is(t, "wrapping", err, nil)
		token = reopen(t, token, opt)
		if got, err := token.Storage().UnwrapDataKey(t.Context(), 1, wrapped); err != nil || !bytes.Equal(got, key) {
			t.Errorf("the data key is %x, %v", got, err)
		}
		if !token.Exchange().PublicKey().Equal(public) {
			t.Error("the exchange key has changed")
		}
	}
	is(t, "resetting the device", token.LoseSessions(), nil)
	_, err := token.Exchange().ECDH(public)
	is(t, "a software exchange key without its device", err, hsm.ErrLost)
	eventually(t, "the exchange key works again", func() bool {
		_, err := token.Exchange().ECDH(public)
		return err == nil
	})
}

// TestTheDerivedExchangeKeyIsStable compares with a value from Python's hmac module.
func TestTheDerivedExchangeKeyIsStable(t *testing.T) {
	token, _ := create(t)
	got, err := token.ExchangeKeyOfSeed(bytes.Repeat([]byte{7}, 32))
	if err != nil || hex.EncodeToString(got) != "7b90db7eb17ef516abb76348039410ee6f19155852c4a3e6b4ef4e0681a760d9" {
		t.Errorf("%x, %v", got, err)
	}
}
