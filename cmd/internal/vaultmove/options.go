package vaultmove

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// MaxParallel stays below the 16 unused import keys that a node holds, so that other imports go on during a move.
const MaxParallel = 12

// defaultHash is the hash of Vault's HMACs and signatures, unless a request names another.
const defaultHash = "sha2-256"

// macAlgorithms has the hashes that Conclave's HMAC keys can use, by Vault's names.
var macAlgorithms = map[string]hsm.Algorithm{defaultHash: hsm.HMACSHA256, "sha2-384": hsm.HMACSHA384, "sha2-512": hsm.HMACSHA512}

// What the user can say about an RSA key.
const (
	rsaSigns    = "sign"
	rsaDecrypts = "decrypt"
	rsaBoth     = "both"
)

// Options are the user's decisions. Keys are named as in Vault.
type Options struct {
	Only          []string // the keys to move; empty: all
	Folder        string   // where they go; empty: the folder that the mount maps to
	SetExportable bool     // the source's keys may be made exportable
	RSA           []string // [KEY=]sign, decrypt or both
	HMACHash      []string // [KEY=]sha2-256, sha2-384 or sha2-512
	PlaintextHMAC []string // the keys whose HMAC keys may be read in plaintext; "*": all
	MinDecryption []string // KEY=VERSION: a min_decryption_version that was lowered for the move
	Parallel      int      // how many import keys are made at once: 1 to MaxParallel
	// Template has the class, labels, texts and exportability of the new keys.
	Template *vaultpb.CreateKeyRequest
}

// byKey is a setting for single keys, and under the empty name for all others.
type byKey map[string]string

func (b byKey) of(name string) string { return cmp.Or(b[name], b[""]) }

// decisions are parsed Options.
type decisions struct {
	Options
	rsa, hash, minimum byKey
}

// parse checks the options against the mount's keys, because a misspelt name would silently leave a use behind.
func (o Options) parse(names []string) (decisions, error) {
	isVersion := func(text string) bool {
		n, err := strconv.ParseUint(text, 10, 32)
		return err == nil && n > 0
	}
	rsa, errRSA := parseByKey("--rsa", "[KEY=]sign, decrypt or both", o.RSA, func(_, use string) bool {
		return use == rsaSigns || use == rsaDecrypts || use == rsaBoth
	})
	hash, errHash := parseByKey("--hmac-hash", "[KEY=]sha2-256, sha2-384 or sha2-512", o.HMACHash, func(_, hash string) bool {
		return macAlgorithms[hash] != ""
	})
	minimum, errMinimum := parseByKey("--min-decryption-version", "KEY=VERSION", o.MinDecryption, func(name, version string) bool {
		return name != "" && isVersion(version)
	})
	if err := cmp.Or(errRSA, errHash, errMinimum); err != nil {
		return decisions{}, err
	}
	if err := fsm.ValidKeyName(strings.TrimSuffix(o.Folder, "/")); err != nil && o.Folder != "" {
		return decisions{}, invalid("", "--into: %v", err)
	}
	if o.Parallel < 1 || o.Parallel > MaxParallel {
		return decisions{}, invalid("", "--parallel must be between 1 and %d", MaxParallel)
	}
	named := slices.Concat(o.Only, slices.DeleteFunc(slices.Clone(o.PlaintextHMAC), func(name string) bool { return name == "*" }))
	for _, setting := range []byKey{rsa, hash, minimum} {
		named = append(named, slices.DeleteFunc(slices.Sorted(maps.Keys(setting)), func(name string) bool { return name == "" })...)
	}
	for _, name := range named {
		if _, found := slices.BinarySearch(names, name); !found {
			return decisions{}, invalid("the key's name in Vault, without a folder", "the mount has no key %q", name)
		}
	}
	return decisions{Options: o, rsa: rsa, hash: hash, minimum: minimum}, nil
}

func parseByKey(flag, form string, items []string, valid func(name, value string) bool) (byKey, error) {
	setting := byKey{}
	for _, item := range items {
		name, value, forOne := strings.Cut(item, "=")
		if !forOne {
			name, value = "", item
		}
		switch earlier, twice := setting[name]; {
		case !valid(name, value) || forOne && name == "":
			return nil, invalid("", "%s takes %s, and not %q", flag, form, item)
		case twice && earlier != value:
			return nil, invalid("", "%s has both %s and %s for the same keys", flag, earlier, value)
		}
		setting[name] = value
	}
	return setting, nil
}

func (d decisions) readsHMACKey(name string) bool {
	return slices.Contains(d.PlaintextHMAC, name) || slices.Contains(d.PlaintextHMAC, "*")
}

// minDecryption returns 0 if the user has named none.
func (d decisions) minDecryption(name string) uint32 {
	n, _ := strconv.ParseUint(d.minimum[name], 10, 32) // parse has checked it
	return uint32(n)
}
