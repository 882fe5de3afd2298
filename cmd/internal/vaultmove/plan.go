package vaultmove

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/vaulttext"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// The suffixes of the keys that take over a second use of one of Vault's keys.
const (
	suffixHMAC    = "-hmac"
	suffixDecrypt = "-decrypt"
	suffixSign    = "-sign" // only if an earlier run gave the plain name to decryption
)

// The values of KeyVersion.proof.
const (
	proofOpen    = "open"
	proofPassed  = "passed"
	proofFailed  = "failed"
	proofTrimmed = "trimmed"
)

// algorithms has the types that have one equivalent here.
var algorithms = map[string]hsm.Algorithm{
	"aes128-gcm96": hsm.AES128GCM, "aes256-gcm96": hsm.AES256GCM, "ed25519": hsm.Ed25519,
	"ecdsa-p256": hsm.ECDSAP256, "ecdsa-p384": hsm.ECDSAP384, "ecdsa-p521": hsm.ECDSAP521,
	"rsa-2048": hsm.RSA2048, "rsa-3072": hsm.RSA3072, "rsa-4096": hsm.RSA4096,
}

const typeHMAC = "hmac"

// planner has all that a plan depends on besides the key itself. Its methods do no I/O.
type planner struct {
	decisions
	folder       string
	names        []string // of all keys in the mount, in order
	class        *vaultpb.Class
	nodes        []*vaultpb.Node
	writeCommand func(below string, settings ...string) string
}

// counterpart is a key here whose name one of Vault's keys may need.
type counterpart struct {
	*vaultpb.Key
	differing []uint32 // the proved versions for which Vault now has other material
}

// counterparts are by suffix, and have no entry for a name that is free.
type counterparts map[string]counterpart

// suffixesOf returns the suffixes that a key's targets can have.
func suffixesOf(k *vaultKey) []string {
	switch {
	case k.Type == typeHMAC:
		return []string{""}
	case k.isRSA():
		return []string{"", suffixDecrypt, suffixSign, suffixHMAC}
	}
	return []string{"", suffixHMAC}
}

// plan decides what happens to a key. If anything stands against one of its targets, nothing happens to any of them.
func (pl *planner) plan(k *vaultKey, here counterparts) *KeyPlan {
	p := &KeyPlan{Name: k.name, Type: k.Type, LatestVersion: k.Latest, Result: Unchanged, key: k}
	if why := unsupported(k); why != "" {
		p.block("%s", why)
		return p
	}
	uses := pl.chooseUses(p, here)
	for _, suffix := range suffixesOf(k) {
		if alg, wanted := uses[suffix]; wanted {
			p.Targets = append(p.Targets, pl.planTarget(p, suffix, alg, here[suffix]))
		}
	}
	p.StaysBehind = usesLeft(k, p.Targets)
	if k.RotatesEvery != 0 {
		p.note("Vault rotates this key by itself; to stop that: %s", pl.writeCommand(k.path("keys")+"/config", "auto_rotate_period=0"))
	}
	if k.SoftDeleted && p.Versions() == 0 {
		p.note("it is soft-deleted in Vault, but not here")
	} else if k.SoftDeleted {
		p.block("it is soft-deleted; to move it, restore it: %s", pl.writeCommand(k.path("keys")+"/soft-delete-restore"))
	}
	exports := !k.Exportable && slices.ContainsFunc(p.Targets, func(t *Target) bool { return len(t.Import) > 0 })
	if exports && !pl.SetExportable {
		p.block("it is not exportable; --set-exportable changes that, and Vault cannot change it back")
	}
	if p.Result != Blocked && (p.Versions() > 0 || slices.ContainsFunc(p.Targets, func(t *Target) bool { return t.Minimums != nil })) {
		p.Result, p.SetsExportable = Planned, exports
	}
	return p
}

// unsupported says why no option can move a key, or returns "".
func unsupported(k *vaultKey) string {
	const reencrypt = "decrypt its data with Vault, and encrypt it with a new key"
	switch {
	case strings.HasSuffix(k.Type, "chacha20-poly1305"):
		return "Conclave has no ChaCha20: " + reencrypt
	case algorithms[k.Type] == "" && k.Type != typeHMAC:
		return fmt.Sprintf("keys of type %.40s cannot be moved", k.Type)
	case k.Derived && algorithms[k.Type].Family() != hsm.FamilyCipher:
		return "Conclave derives only AES keys: give its verifiers a new key"
	case k.Derived && k.KDF != "hkdf_sha256":
		return fmt.Sprintf("it uses the old derivation %.40s: %s", k.KDF, reencrypt)
	case k.Convergent && k.ConvergentVersion != -1 && k.ConvergentVersion != 3: // -1 leaves it to the versions, which all have 3
		return fmt.Sprintf("it uses the old convergent_encryption_version %d: %s", k.ConvergentVersion, reencrypt)
	case k.Latest > fsm.MaxVersions:
		return fmt.Sprintf("it has %d versions, and a key here has at most %d: %s", k.Latest, fsm.MaxVersions, reencrypt)
	case k.publicOnly:
		return "Vault lacks the private key of a version: import the public key with --public-file"
	}
	return ""
}

// chooseUses returns the algorithms of a key's targets by suffix: those that earlier runs created, and those that the user asks for now.
func (pl *planner) chooseUses(p *KeyPlan, here counterparts) map[string]hsm.Algorithm {
	k, uses := p.key, map[string]hsm.Algorithm{}
	for suffix, c := range here {
		if c.GetSource() == k.id {
			uses[suffix] = hsm.Algorithm(c.GetAlgorithm())
		}
	}
	want := func(suffix string, alg hsm.Algorithm) {
		if moved := uses[suffix]; moved != "" && moved != alg {
			p.block("%s was moved as %s, and cannot become %s: move the key again --into another folder", here[suffix].GetName(), moved, alg)
		} else {
			uses[suffix] = alg
		}
	}
	wantMAC := func(suffix string) {
		if said := pl.hash.of(k.name); said != "" || uses[suffix].Family() != hsm.FamilyMAC {
			want(suffix, macAlgorithms[cmp.Or(said, defaultHash)])
		}
	}
	wantRSA := func(second string, alg hsm.Algorithm) {
		if uses[""] == "" || !strings.HasPrefix(string(uses[""]), k.Type) {
			want("", alg)
		} else if uses[""] != alg {
			want(second, alg)
		}
	}
	switch use := pl.rsa.of(k.name); {
	case k.Type == typeHMAC:
		wantMAC("")
	case !k.isRSA():
		want("", algorithms[k.Type])
	case use == "" && uses[""] == "":
		p.block("Vault does not record what an RSA key is for: pass --rsa %s=sign, decrypt or both", k.name)
	default:
		if use == rsaSigns || use == rsaBoth {
			wantRSA(suffixSign, algorithms[k.Type])
		}
		if use == rsaDecrypts || use == rsaBoth {
			wantRSA(suffixDecrypt, algorithms[k.Type]+"-oaep")
		}
	}
	if k.Type != typeHMAC && (pl.readsHMACKey(k.name) || uses[suffixHMAC] != "") {
		wantMAC(suffixHMAC)
	}
	return uses
}

func (pl *planner) planTarget(p *KeyPlan, suffix string, alg hsm.Algorithm, here counterpart) *Target {
	k := p.key
	t := &Target{Name: path.Join(pl.folder, k.name+suffix), Algorithm: alg, exists: here.Key != nil}
	if t.exists && here.GetSource() != k.id {
		p.block("the name %s is taken by a key that did not come from this one; --into chooses another folder", t.Name)
		return t
	}
	if !t.exists {
		pl.checkNewKey(p, t, k.name+suffix)
	}
	compareVersions(p, t, here)
	if len(t.Import) > 0 && alg.Family() == hsm.FamilyMAC {
		pl.planMAC(p, t)
	}
	if needed := slices.Concat(t.Prove, t.Import); len(needed) > 0 && needed[0] < k.MinDecryption {
		restore := ""
		if !here.GetMoveComplete() {
			restore = fmt.Sprintf("; then pass --min-decryption-version %s=%d to restore it here", k.name, k.MinDecryption)
		}
		p.block("min_decryption_version hides version %d, which could never follow; lower it: %s%s", needed[0],
			pl.writeCommand(k.path("keys")+"/config", fmt.Sprint("min_decryption_version=", needed[0])), restore)
	}
	wanted := Minimums{Decryption: max(k.MinDecryption, pl.minDecryption(k.name)), Encryption: k.MinEncryption}
	switch {
	case wanted.Decryption > k.Latest:
		p.block("--min-decryption-version is above its latest version, which is %d", k.Latest)
	case here.GetMoveComplete():
		noteMinimums(p, here.Key, wanted)
	default:
		t.Minimums = &wanted
	}
	return t
}

// checkNewKey finds what the cluster would refuse, before the key is made exportable in vain.
func (pl *planner) checkNewKey(p *KeyPlan, t *Target, inMount string) {
	if err := fsm.ValidKeyName(t.Name); err != nil {
		p.block("%v; in Vault, restore a backup of the key under another name, and move that", err)
	}
	if _, taken := slices.BinarySearch(pl.names, inMount); taken && inMount != p.Name {
		p.block("it needs the name %s, which belongs to Vault's key %s", t.Name, inMount)
	}
	if allowed := pl.class.GetAlgorithms(); len(allowed) > 0 && !slices.Contains(allowed, string(t.Algorithm)) {
		p.block("class %s does not allow %s", pl.class.GetName(), t.Algorithm)
	}
	lacks := func(operation string) func(*vaultpb.Node) bool {
		return func(n *vaultpb.Node) bool {
			return !slices.ContainsFunc(n.GetCapabilities(), func(c *vaultpb.Capability) bool {
				return c.GetAlgorithm() == string(t.Algorithm) && slices.Contains(c.GetOperations(), operation)
			})
		}
	}
	if len(slices.DeleteFunc(slices.Clone(pl.nodes), lacks("import"))) == 0 {
		p.block("no node's HSM can import %s", t.Algorithm)
	}
	if i := slices.IndexFunc(pl.nodes, lacks(fsm.DerivesKeys)); i >= 0 && p.key.Derived && t.Algorithm.Family() == hsm.FamilyCipher {
		p.block("a derived key needs the soft token without fips on every node, and node %s lacks that", pl.nodes[i].GetId())
	}
}

// compareVersions finds the versions that are missing or unproved here, and those that differ.
func compareVersions(p *KeyPlan, t *Target, here counterpart) {
	k, last := p.key, uint32(0)
	var differing []string
	for _, v := range here.GetVersions() {
		last = v.GetVersion()
		unproved := v.GetProof() == proofOpen || v.GetProof() == proofFailed
		state := fsm.StateNamed(v.GetState())
		switch inVault := k.MinAvailable <= last && last <= k.Latest; {
		case !inVault && unproved:
			p.note("version %d of %s cannot be proved, because Vault does not have it: destroy it", last, t.Name)
		case !inVault:
		case v.GetProof() == "" || v.GetProof() == proofTrimmed || slices.Contains(here.differing, last):
			differing = append(differing, fmt.Sprint(last))
		case v.GetProof() == proofFailed:
			p.block("version %d of %s failed its proof, and can never be used: move the key again --into another folder", last, t.Name)
		case unproved:
			t.Prove = append(t.Prove, last)
		case last >= k.MinDecryption && !decrypts(v) && v.GetSuspendedFor() != vaulttext.MinDecryptionReason:
			p.note("version %d of %s is %s, and still works in Vault", last, t.Name, state)
		}
	}
	if len(differing) > 0 {
		p.block("%s and Vault have different versions with the number %.60s, so neither can read what the other wrote with them: "+
			"move Vault's key --into another folder",
			t.Name, strings.Join(differing, ", "))
	}
	if last > k.Latest {
		p.note("%s has versions up to %d, and Vault only up to %d", t.Name, last, k.Latest)
	}
	for version := max(last+1, k.MinAvailable); version <= k.Latest; version++ {
		t.Import = append(t.Import, version)
	}
}

func decrypts(v *vaultpb.KeyVersion) bool {
	state := fsm.StateNamed(v.GetState())
	return (state == fsm.StateActive || state == fsm.StateDeactivated) && v.GetSuspendedFor() == ""
}

// noteMinimums reports minimums that have changed on either side since they were set.
func noteMinimums(p *KeyPlan, here *vaultpb.Key, wanted Minimums) {
	const setByHand = "only the first move sets it, so write it to keys/NAME/config of Conclave's Vault API"
	first := func(can func(*vaultpb.KeyVersion) bool) uint32 {
		if i := slices.IndexFunc(here.GetVersions(), can); i >= 0 {
			return here.GetVersions()[i].GetVersion()
		}
		return 0
	}
	if is := first(decrypts); is != 0 && is != wanted.Decryption {
		p.note("%s has min_decryption_version %d, and not %d; %s", here.GetName(), is, wanted.Decryption, setByHand)
	}
	is := first(func(v *vaultpb.KeyVersion) bool { return fsm.StateNamed(v.GetState()) == fsm.StateActive })
	if least := max(wanted.Encryption, wanted.Decryption); is != 0 && is != least && (is != first(decrypts) || wanted.Encryption > is) {
		p.note("%s has min_encryption_version %d, and not %d; %s", here.GetName(), is, least, setByHand)
	}
}

// companionSize is the size in bytes of the HMAC key that Vault keeps with each version of any other type of key.
const companionSize = 32

// planMAC decides how an HMAC key travels. Vault wraps only the type hmac, and a wrapped secret must be as long as its hash.
func (pl *planner) planMAC(p *KeyPlan, t *Target) {
	k, hash, size := p.key, macHashes[t.Algorithm], companionSize
	if k.Type == typeHMAC {
		size = cmp.Or(k.Size, size)
	}
	t.Plaintext = k.Type != typeHMAC || size != hash.Size()
	_, fits := fitSecret(t.Algorithm, make([]byte, max(0, min(size, hash.New().BlockSize()+1))))
	switch {
	case !fits:
		p.block("Conclave cannot use a secret of %d bytes with %s; if its MACs used another hash, name that with --hmac-hash",
			size, hashOf(t.Algorithm))
	case !t.Plaintext || pl.readsHMACKey(k.name):
	case k.Type == typeHMAC:
		p.block("its %d bytes must be converted for %s, which needs them in plaintext: pass --plaintext-hmac %s, or name the hash that "+
			"its MACs used with --hmac-hash", size, hashOf(t.Algorithm), k.name)
	default:
		p.block("%s lacks versions, which can be read only in plaintext: pass --plaintext-hmac %s", t.Name, k.name)
	}
}

// usesLeft names everything that Vault can do with a key, and its targets cannot.
func usesLeft(k *vaultKey, targets []*Target) (left []string) {
	moved := map[hsm.Family]hsm.Algorithm{}
	for _, t := range targets {
		moved[t.Algorithm.Family()] = t.Algorithm
	}
	if mac := moved[hsm.FamilyMAC]; mac == "" {
		left = append(left, "HMACs (see --plaintext-hmac)")
	} else {
		left = append(left, "HMACs with another hash than "+hashOf(mac))
	}
	switch signs := moved[hsm.FamilySign]; {
	case signs == "" && k.isRSA():
		left = append(left, "signatures (see --rsa)")
	case signs != "" && signs != hsm.Ed25519:
		left = append(left, "signatures with another hash than sha2-256, sha2-384 or sha2-512")
	}
	if k.isRSA() && moved[hsm.FamilyDecrypt] == "" {
		left = append(left, "decryption (see --rsa)")
	} else if k.isRSA() {
		left = append(left, "decryption with Vault's padding_scheme pkcs1v15")
	}
	if strings.HasPrefix(k.Type, "ecdsa-") {
		left = append(left, "key agreement with OpenBao's derive-key")
	}
	if k.certified {
		left = append(left, "the certificate chain")
	}
	return left
}
