package bitflip_test

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"reflect"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"unsafe"
	"weak"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/soft"
	"github.com/conclave-vault/conclave/internal/seed"
	"github.com/conclave-vault/conclave/vault"
)

func startSoft(t *testing.T) *campaign {
	t.Helper()
	cheap := soft.Options{Argon2: soft.Argon2{Time: 1, MemoryKiB: 64, Threads: 1}}
	token, err := soft.Create(filepath.Join(t.TempDir(), "token"), []byte("123456"), cheap)
	noError(t, err)
	t.Cleanup(func() { noError(t, token.Close()) })
	return start(t, token)
}

// arraysIn returns every array of numbers that v leads to, apart from what all keys share. It is written apart from the token's own
// search, so that it also finds what that one misses.
func arraysIn(v reflect.Value) (all [][]byte) {
	if !v.IsValid() || slices.Contains([]string{"*soft.region", "elliptic.Curve", "ecdh.Curve"}, v.Type().String()) {
		return nil
	}
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		return arraysIn(v.Elem())
	case reflect.Struct:
		for i := range v.NumField() {
			all = append(all, arraysIn(v.Field(i))...)
		}
	case reflect.Array, reflect.Slice:
		if element := v.Type().Elem(); v.Len() > 0 && element.Kind() <= reflect.Uintptr {
			return [][]byte{unsafe.Slice((*byte)(v.Index(0).Addr().UnsafePointer()), v.Len()*int(element.Size()))}
		}
		for i := range v.Len() {
			all = append(all, arraysIn(v.Index(i))...)
		}
	default:
	}
	return all
}

// field follows a path of private fields through pointers.
func field(v reflect.Value, path ...string) reflect.Value {
	for _, name := range path {
		v = v.Elem().FieldByName(name)
	}
	return v
}

func (c *campaign) session() reflect.Value {
	return field(reflect.ValueOf(c.token.backend), "turns", "session")
}

// inCachedKey chooses the array first, so that short arrays are hit as often as long ones.
func (c *campaign) inCachedKey() fault {
	return fault{inject: func(_ *testing.T, r *rand.Rand) func() {
		arrays := arraysIn(field(reflect.ValueOf(c.token.opened), "material"))
		flipBit(r, arrays[r.IntN(len(arrays))])
		return nil
	}}
}

func TestAWrongBitInACachedKey(t *testing.T) {
	c := startSoft(t)
	kinds := map[string]vault.NewKey{
		"derived":    {Algorithm: hsm.AES256GCM, Derivation: fsm.DerivationHKDF},
		"convergent": {Algorithm: hsm.AES256GCM, Derivation: fsm.DerivationConvergent},
	}
	for _, alg := range hsm.Algorithms() {
		// Larger RSA keys have the same structure, and take seconds to generate. Only wallets have HD keys.
		if large := strings.HasPrefix(string(alg), "rsa-") && !strings.HasPrefix(string(alg), "rsa-2048"); !large && alg != hsm.BIP32Secp256k1 {
			kinds[string(alg)] = vault.NewKey{Algorithm: alg}
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(kinds)) {
		k := kinds[kind]
		uses := c.uses(c.create(t, k))
		for _, use := range slices.Sorted(maps.Keys(uses)) {
			if use != "sign-long" || k.Algorithm == hsm.Ed25519 { // only Ed25519 treats long messages differently
				c.run(t, kind+"/"+use, c.inCachedKey(), uses[use])
			}
		}
	}
	c.runSigners(t, c.inCachedKey())
}

func (c *campaign) runSigners(t *testing.T, f fault) {
	t.Helper()
	for name, kind := range map[string]walletKind{
		"ethereum": ethereum, "ethereum-hd": ethereumHD, "solana": solana, "bitcoin-hd": bitcoinHD, "taproot": taproot,
	} {
		c.run(t, "wallet/"+name, f, c.pays(t, kind))
	}
	for _, alg := range []hsm.Algorithm{hsm.ECDSAP256, hsm.Ed25519, hsm.RSA2048} {
		c.run(t, "issuer/"+string(alg), f, c.issues(t, alg))
	}
}

func TestAWrongBitInAResultThatHasLeftTheToken(t *testing.T) {
	c := startSoft(t)
	inResult := fault{inject: func(_ *testing.T, r *rand.Rand) func() {
		c.token.spoil = func(result []byte) { flipBit(r, result) }
		return nil
	}}
	c.runSigners(t, inResult)
	c.run(t, "object", inResult, c.createsObject())
}

func TestAWrongBitInTheMaster(t *testing.T) {
	c := startSoft(t)
	plain := vault.NewKey{Algorithm: hsm.AES256GCM}
	for part, k := range map[string]vault.NewKey{"wrap": plain, "bind": plain, "export": exportable} {
		inMaster := fault{cold: true, inject: func(_ *testing.T, r *rand.Rand) func() {
			return flipBit(r, field(c.session(), part).Bytes())
		}}
		c.run(t, part+"/use", inMaster, c.encrypts(c.create(t, k)))
		c.run(t, part+"/create", inMaster, c.creates(k))
		if part != "export" {
			c.run(t, part+"/rotate", inMaster, c.rotates(c.create(t, k).Name))
			c.run(t, part+"/create-wallet", inMaster, c.createsWallet(ethereumHD))
			c.run(t, part+"/create-object", inMaster, c.createsObject())
		}
	}

	// The token keeps the master's key schedules until the next collection.
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	other := c.encrypts(c.create(t, plain))
	c.run(t, "schedules/use", fault{cold: true, harmless: true, inject: func(t *testing.T, r *rand.Rand) func() {
		_, err := other(t)
		noError(t, err)
		last := field(c.session(), "spare").FieldByName("last")
		spare := (*weak.Pointer[byte])(last.Addr().UnsafePointer()).Value()
		arrays := arraysIn(reflect.NewAt(last.Type().Field(0).Type.Elem().Elem(), unsafe.Pointer(spare)))
		flipBit(r, bytes.TrimPrefix(arrays[r.IntN(len(arrays))], []byte("sha\x03"))) // crypto/hmac panics without this format tag
		return nil
	}}, c.encrypts(c.create(t, plain)))
}

// wantDamaged checks that the suspect node blames a stored key, and stops doing so once the record is right again.
func (c *campaign) wantDamaged(t *testing.T, alg hsm.Algorithm) {
	t.Helper()
	r, k := seed.Rand(t), c.create(t, vault.NewKey{Algorithm: alg})
	use, v := c.signs(k.Name, message), c.suspect.Replica.State().KeyRecord(k.Name).PrimaryVersion()
	for trial := range *flips {
		c.reload(t)
		repair := flipBit(r, [][]byte{v.Blob, v.MAC, v.PublicKey}[trial%3])
		_, err := use(t)
		damaged, failed := c.suspect.Integrity()
		names := fmt.Sprintf("key %s version 1 on node suspect", k.Name)
		if !errors.Is(err, hsm.ErrWrappedKey) || !strings.Contains(err.Error(), names) || strings.Contains(err.Error(), "kind of HSM") {
			t.Errorf("the error is %v", err)
		}
		if len(damaged) != 1 || damaged[0].Key != k.Name || failed != "" {
			t.Errorf("the node reports the keys %v and the fault %q", damaged, failed)
		}
		repair()
		_, err = use(t)
		if damaged, _ := c.suspect.Integrity(); err != nil || len(damaged) > 0 {
			t.Errorf("after the repair: %v, and the node reports the keys %v", err, damaged)
		}
	}
}

func TestAWrongBitInAStoredKey(t *testing.T) { startSoft(t).wantDamaged(t, hsm.ECDSAP256) }
