package vaultmove

import (
	"bytes"
	"crypto/hmac"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// moved is a key that came from Vault's key k, with one version for each proof. The proof "" is a version that was generated here.
func moved(name string, alg hsm.Algorithm, complete bool, proofs ...string) counterpart {
	key := &vaultpb.Key{Name: name, Algorithm: string(alg), Source: "source", MoveComplete: complete}
	states := map[string]string{
		proofPassed: "active", "": "active", proofOpen: "pre-active", proofFailed: "pre-active", proofTrimmed: "destroyed",
	}
	for i, proof := range proofs {
		key.Versions = append(key.Versions, &vaultpb.KeyVersion{Version: uint32(i + 1), Proof: proof, State: states[proof]})
	}
	return counterpart{Key: key}
}

func nodeWith(operations ...string) []*vaultpb.Node {
	node := &vaultpb.Node{Id: "n1"}
	for _, alg := range hsm.Algorithms() {
		node.Capabilities = append(node.Capabilities, &vaultpb.Capability{Algorithm: string(alg), Operations: operations})
	}
	return []*vaultpb.Node{node}
}

// summary has the result, and either the work or the problems, and then the notes.
func summary(p *KeyPlan) string {
	parts := []string{string(p.Result) + ":"}
	for _, t := range p.Targets {
		if p.Result == Planned {
			parts = append(parts, fmt.Sprintf("%s %s prove%v import%v min%v", t.Name, t.Algorithm, t.Prove, t.Import, t.Minimums))
		}
		if p.Result == Planned && t.Plaintext {
			parts = append(parts, "plaintext")
		}
	}
	return strings.Join(slices.Concat(parts, p.Problems, p.Notes), " ")
}

func TestThePlanOfAKey(t *testing.T) {
	const aes, rsa, mac = `"type": "aes256-gcm96", `, `"type": "rsa-2048", `, `"type": "hmac", `
	const derived = aes + `"derived": true, "kdf": "hkdf_sha256", `
	one := func(c counterpart) counterparts { return counterparts{"": c} }
	plaintext := Options{PlaintextHMAC: []string{"*"}}
	for name, row := range map[string]struct {
		vault   string // members of Vault's description, which has two versions unless they say otherwise
		options Options
		here    counterparts
		change  func(*planner)
		want    string // the beginning of the summary
	}{
		"new":     {vault: aes, want: "planned: f/k aes-256-gcm prove[] import[1 2] min&{1 0}"},
		"trimmed": {vault: aes + `"min_available_version": 2, `, want: "planned: f/k aes-256-gcm prove[] import[2] min&{2 0}"},
		"hidden":  {vault: aes + `"min_decryption_version": 2, `, want: "blocked: min_decryption_version hides version 1"},
		"hidden after its proof": {
			vault: aes + `"min_decryption_version": 2, `, here: one(moved("f/k", hsm.AES256GCM, false, proofPassed)),
			want: "planned: f/k aes-256-gcm prove[] import[2] min&{2 0}",
		},
		"hidden before its proof": {
			vault: aes + `"min_decryption_version": 2, `, here: one(moved("f/k", hsm.AES256GCM, false, proofOpen)),
			want: "blocked: min_decryption_version hides version 1",
		},
		"killed before a proof": {
			vault: aes, here: one(moved("f/k", hsm.AES256GCM, false, proofOpen)), want: "planned: f/k aes-256-gcm prove[1] import[2] min&{1 0}",
		},
		"killed before the minimums": {
			vault: aes, here: one(moved("f/k", hsm.AES256GCM, false, proofPassed, proofPassed)),
			want: "planned: f/k aes-256-gcm prove[] import[] min&{1 0}",
		},
		"a later version": {
			vault: aes, here: one(moved("f/k", hsm.AES256GCM, true, proofPassed)), want: "planned: f/k aes-256-gcm prove[] import[2] min<nil>",
		},
		"a later version after a trim": {
			vault: aes + `"latest_version": 4, "min_available_version": 4, `, here: one(moved("f/k", hsm.AES256GCM, true, proofPassed)),
			want: "planned: f/k aes-256-gcm prove[] import[4] min<nil> f/k has min_decryption_version 1, and not 4",
		},
		"rotated on both sides": {
			vault: aes, here: one(moved("f/k", hsm.AES256GCM, true, proofPassed, "")), want: "blocked: f/k and Vault have different versions",
		},
		"trimmed only here": {
			vault: aes, here: one(moved("f/k", hsm.AES256GCM, true, proofTrimmed, proofPassed)), want: "blocked: f/k and Vault have different",
		},
		"failed":         {vault: aes, here: one(moved("f/k", hsm.AES256GCM, false, proofFailed)), want: "blocked: version 1 of f/k failed"},
		"another key":    {vault: aes, here: one(counterpart{Key: &vaultpb.Key{Name: "f/k"}}), want: "blocked: the name f/k is taken"},
		"not exportable": {vault: aes + `"exportable": false, `, want: "blocked: it is not exportable"},
		"soft-deleted":   {vault: aes + `"soft_deleted": true, `, want: "blocked: it is soft-deleted"},
		"too many":       {vault: aes + `"latest_version": 4000000000, `, want: "blocked: it has 4000000000 versions"},
		"unknown type":   {vault: `"type": "aes256-cmac", `, want: "blocked: keys of type aes256-cmac"},
		"old derivation": {vault: derived + `"kdf": "hmac-sha256-counter", `, want: "blocked: it uses the old derivation"},
		"old convergence": {
			vault: derived + `"convergent_encryption": true, "convergent_encryption_version": 2, `, want: "blocked: it uses the old convergent",
		},
		"derived on a device": {
			vault: derived, change: func(pl *planner) { pl.nodes = nodeWith("import") }, want: "blocked: a derived key needs",
		},
		"no importer": {vault: aes, change: func(pl *planner) { pl.nodes = nodeWith() }, want: "blocked: no node's HSM can import"},
		"another class": {
			vault: aes, change: func(pl *planner) { pl.class = &vaultpb.Class{Name: "c", Algorithms: []string{"ed25519"}} },
			want: "blocked: class c does not allow",
		},
		"a minimum too high": {vault: aes, options: Options{MinDecryption: []string{"k=3"}}, want: "blocked: --min-decryption-version is above"},
		"RSA without a use":  {vault: rsa, want: "blocked: Vault does not record"},
		"RSA for both": {
			vault: rsa, options: Options{RSA: []string{"sign", "k=both"}},
			want: "planned: f/k rsa-2048 prove[] import[1 2] min&{1 0} f/k-decrypt rsa-2048-oaep prove[] import[1 2]",
		},
		"RSA as before": {
			vault: rsa, here: one(moved("f/k", hsm.RSA2048OAEP, true, proofPassed)), want: "planned: f/k rsa-2048-oaep prove[] import[2]",
		},
		"RSA for signing later": {
			vault: rsa, options: Options{RSA: []string{"both"}}, here: one(moved("f/k", hsm.RSA2048OAEP, true, proofPassed, proofPassed)),
			want: "planned: f/k rsa-2048-oaep prove[] import[] min<nil> f/k-sign rsa-2048 prove[] import[1 2]",
		},
		"a name of another key in Vault": {
			vault: aes, options: plaintext, change: func(pl *planner) { pl.names = []string{"k", "k-hmac"} }, want: "blocked: it needs the name",
		},
		"an HMAC key that is no longer requested": {
			vault: aes, here: counterparts{
				"": moved("f/k", hsm.AES256GCM, true, proofPassed), suffixHMAC: moved("f/k-hmac", hsm.HMACSHA512, true, proofPassed),
			},
			want: "blocked: f/k-hmac lacks versions",
		},
		"HMAC of its hash's size": {
			vault: mac + `"key_size": 64, `, options: Options{HMACHash: []string{"sha2-512"}, PlaintextHMAC: []string{"*"}},
			want: "planned: f/k hmac-sha512 prove[] import[1 2] min&{1 0}.",
		},
		"HMAC that fits no hash": {
			vault: mac + `"key_size": 64, `, options: plaintext, want: "blocked: Conclave cannot use a secret of 64 bytes",
		},
		"HMAC to convert": {vault: mac + `"key_size": 65, `, want: "blocked: its 65 bytes must be converted"},
		"HMAC converted": {
			vault: mac + `"key_size": 65, `, options: plaintext, want: "planned: f/k hmac-sha256 prove[] import[1 2] min&{1 0} plaintext",
		},
		"HMAC with another hash": {
			vault: mac, options: Options{HMACHash: []string{"sha2-384"}}, here: one(moved("f/k", hsm.HMACSHA256, true, proofPassed, proofPassed)),
			want: "blocked: f/k was moved as hmac-sha256",
		},
	} {
		k, err := parseKey([]byte(`{"latest_version": 2, "exportable": true, ` + row.vault + `"keys": {"1": 1700000000}}`))
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		k.name, k.id, row.options.Parallel = "k", "source", 1
		pl := planner{
			folder: "f", names: []string{"k"}, nodes: nodeWith("import", fsm.DerivesKeys),
			writeCommand: func(string, ...string) string { return "" },
		}
		if pl.decisions, err = row.options.parse(pl.names); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if row.change != nil {
			row.change(&pl)
		}
		if got := summary(pl.plan(k, row.here)) + "."; !strings.HasPrefix(got, row.want) {
			t.Errorf("%s:\n got %s\nwant %s", name, got, row.want)
		}
	}
}

func TestWrongOptionsAreRefused(t *testing.T) {
	for _, o := range []Options{
		{RSA: []string{"encrypt"}}, {RSA: []string{"=sign"}}, {RSA: []string{"k=sign", "k=both"}}, {RSA: []string{"other=sign"}},
		{HMACHash: []string{"sha1"}}, {MinDecryption: []string{"2"}}, {MinDecryption: []string{"k=0"}}, {Only: []string{"f/k"}},
		{PlaintextHMAC: []string{"all"}}, {Folder: "a//b"}, {Parallel: MaxParallel},
	} {
		o.Parallel++
		if _, err := o.parse([]string{"k"}); err == nil {
			t.Errorf("%+v is accepted", o)
		}
	}
}

func TestAFittedSecretGivesTheSameMACs(t *testing.T) {
	for alg, hash := range macHashes {
		for size := 1; size <= 200; size++ {
			secret := bytes.Repeat([]byte{byte(size)}, size)
			fitted, ok := fitSecret(alg, secret)
			if possible := size <= hash.Size() || size > hash.New().BlockSize(); ok != possible {
				t.Errorf("%s, %d bytes: it fits: %t", alg, size, ok)
			} else if ok && (len(fitted) != hash.Size() || !hmac.Equal(hmac.New(hash.New, secret).Sum(nil), hmac.New(hash.New, fitted).Sum(nil))) {
				t.Errorf("%s, %d bytes: the MACs differ", alg, size)
			}
		}
	}
}

// FuzzAPlanHasEveryVersion: whatever Vault describes, a key is either blocked, or planned with all versions that are not trimmed.
func FuzzAPlanHasEveryVersion(f *testing.F) {
	f.Add(`{"type": "hmac", "latest_version": 3, "min_available_version": 2, "key_size": -1}`)
	f.Add(`{"type": "ed25519", "latest_version": 1, "keys": {"1": {"public_key": "AAAA"}}}`)
	f.Fuzz(func(t *testing.T, description string) {
		k, err := parseKey([]byte(description))
		if err != nil {
			return
		}
		k.name = "k"
		pl := planner{nodes: nodeWith("import", fsm.DerivesKeys), writeCommand: func(string, ...string) string { return "" }}
		pl.SetExportable, pl.PlaintextHMAC = true, []string{"*"}
		p := pl.plan(k, nil)
		if p.Result != Blocked && (len(p.Targets) == 0 || p.Versions() != len(p.Targets)*int(k.Latest-k.MinAvailable+1)) {
			t.Errorf("%s", summary(p))
		}
	})
}
