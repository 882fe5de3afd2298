package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/cmd/conclave-extract/offline"
)

// transitKey is a key as Vault's transit engine will have it.
type transitKey struct {
	*offline.Key
	name     string              // in Vault, without the folder
	versions []*extractedVersion // those in the file, ascending; the last one protects new data
	// The versions below minDecryption are only in Vault's archive. minEncryption is 0 if no version was permanently retired.
	minDecryption, minEncryption uint32
	movedHMAC                    map[uint32][]byte // by version
	exportable                   bool
	file                         []byte
}

// transitPlan decides what the transit format has of each key, and reports what it leaves out.
type transitPlan struct {
	*extraction
	stops    offline.Stops
	material func(*offline.Key, offline.Version) ([]byte, error)
	hmacKeys map[origin]*offline.Key
}

// origin identifies the key of Vault from which one or more keys were moved in.
type origin struct{ folder, source string }

func originOf(k *offline.Key) origin { return origin{path.Dir(k.Name), k.Move.Source} }

func isHMAC(k *offline.Key) bool { return strings.HasPrefix(k.Algorithm, "hmac-") }

// planTransit also runs for a listing, which thereby shows what would be left out.
func (e *extraction) planTransit(state *offline.State, entries []*extractedVersion) ([]*transitKey, error) {
	if _, err := selectEntries(state, e.includeStopped); err != nil {
		return nil, fmt.Errorf("--include-stopped: %w", err)
	}
	p := transitPlan{e, state.Stops(), state.Material, map[origin]*offline.Key{}}
	for _, k := range state.Keys() {
		if isHMAC(k) && k.Move.Source != "" {
			p.hmacKeys[originOf(k)] = k
		}
	}
	var keys []*transitKey
	for len(entries) > 0 {
		count := len(entries[0].key.Versions) // a key is selected with all of its versions
		if k := p.planKey(entries[:count]); k != nil {
			keys = append(keys, k)
		}
		entries = entries[count:]
	}
	if e.server == "" && slices.ContainsFunc(keys, func(k *transitKey) bool { return isHMAC(k.Key) }) {
		e.say("HMAC keys get the type aes256-gcm96, with the same MACs; to keep the type hmac, pass --for openbao or --for vault")
	}
	e.say("Vault reads a value with a context under an ordinary key only after a conversion; see: conclave help leave")
	return keys, nil
}

// planKey takes all versions of one key. It returns nil if the key gets no file.
func (p transitPlan) planKey(all []*extractedVersion) *transitKey {
	key := all[0].key
	isClustersOwn := strings.HasPrefix(key.Name, "conclave/") && len(p.names) == 0
	if isClustersOwn || !slices.ContainsFunc(all, hasMaterial) { // a wallet and damage are already reported
		return nil
	}
	k, err := p.chooseVersions(all)
	if err == nil {
		p.addMovedHMAC(k)
		k.file, err = k.encode(p.server)
	}
	if err != nil {
		p.leaveOut(fmt.Sprintf("key %q", key.Name), err.Error(), all...)
		return nil
	}
	if k.minDecryption > k.versions[0].Version {
		p.say(fmt.Sprintf("key %q gets min_decryption_version=%d, because the versions below that are stopped", key.Name, k.minDecryption))
	}
	if k.name != path.Base(key.Name) {
		p.say(fmt.Sprintf("key %q gets the name %q, because Vault cannot use a name with that ending", key.Name, k.name))
	}
	return k
}

func hasMaterial(v *extractedVersion) bool { return v.material != nil }

func (p transitPlan) leaveOut(subject, why string, versions ...*extractedVersion) {
	p.leftOut = true
	p.say(subject + " is left out, because " + why)
	for _, v := range versions {
		v.LeftOut = why
	}
}

func (p transitPlan) includesStopped(k *offline.Key) bool {
	return slices.ContainsFunc(p.includeStopped, (&extractedVersion{Name: k.Name, ID: k.ID}).isNamedBy)
}

func includeAdvice(k *offline.Key) string {
	return "; to make it usable in Vault, pass --include-stopped " + k.Name
}

// chooseVersions maps states to what Vault has: a latest version that protects new data, and two minimum versions.
func (p transitPlan) chooseVersions(all []*extractedVersion) (*transitKey, error) {
	key := all[0].key
	if err := checkTransitForm(key); err != nil {
		return nil, err
	}
	k := &transitKey{Key: key, name: path.Base(key.Name), exportable: !key.NeverExportable && !key.PublicOnly}
	if strings.HasSuffix(k.name, ".") || strings.HasSuffix(k.name, "-") { // Vault would restore the key, and then answer 404
		k.name += "_"
	}
	intact := slices.DeleteFunc(slices.Clone(all), func(v *extractedVersion) bool { return !hasMaterial(v) })
	latest := intact[len(intact)-1]
	if problem := p.problemOfLatest(all[len(all)-1]); problem != "" {
		if !p.includesStopped(key) {
			return nil, errors.New(problem + includeAdvice(key))
		}
		p.say(fmt.Sprintf("key %q will protect new data with version %d, although %s", key.Name, latest.Version, problem))
	}
	isLatestStopped := p.stops.OfVersion(key, latest.stored) != ""
	for _, v := range intact {
		stop := p.stops.OfVersion(key, v.stored)
		// A user who asks for a stopped key wants it as it was before that stop, and not with only its latest version.
		stoppedWithKey := isLatestStopped && v.stored.StoppedBy() == latest.stored.StoppedBy()
		if k.minDecryption == 0 && (stop == "" || stoppedWithKey) {
			k.minDecryption = v.Version
		}
		if stop != "" && k.minDecryption != 0 && !p.includesStopped(key) {
			p.leaveOut(fmt.Sprintf("version %d of key %q", v.Version, key.Name), "it is "+stop+includeAdvice(key), v)
			continue
		}
		k.versions, k.exportable = append(k.versions, v), k.exportable && v.stored.Exportable
	}
	k.minEncryption = k.findMinEncryption(all)
	return k, nil
}

// problemOfLatest returns why Vault should not protect new data with a key's last version, or "".
func (p transitPlan) problemOfLatest(v *extractedVersion) string {
	ofKey, ofVersion := p.stops.OfKey(v.key), p.stops.OfVersion(v.key, v.stored)
	latest := fmt.Sprintf("its latest version, %d, is ", v.Version)
	switch {
	case ofKey != "":
		return "it is " + ofKey
	case ofVersion != "":
		return latest + ofVersion
	case v.State != "active":
		return latest + v.State
	case !hasMaterial(v):
		return latest + "damaged"
	case v.Version != v.key.Primary:
		return latest + "not the primary one"
	}
	return ""
}

// findMinEncryption returns the first version that may protect new data, or 0 if the versions below it could all do so again.
// Vault refuses every change to a trimmed key's settings unless this minimum is set.
func (k *transitKey) findMinEncryption(all []*extractedVersion) uint32 {
	isReversible := func(v *extractedVersion) bool {
		return hasMaterial(v) && slices.Contains([]string{"active", "suspended", "pre-active"}, v.State)
	}
	first := k.versions[len(k.versions)-1].Version
	if i := slices.IndexFunc(k.versions, func(v *extractedVersion) bool { return v.Version >= k.minDecryption && isReversible(v) }); i >= 0 {
		first = k.versions[i].Version
	}
	if k.versions[0].Version > 1 || slices.ContainsFunc(all, func(v *extractedVersion) bool { return v.Version < first && !isReversible(v) }) {
		return first
	}
	return 0
}

// addMovedHMAC gives a key back the HMAC key that Vault kept with it, which is a key of its own in Conclave.
func (p transitPlan) addMovedHMAC(k *transitKey) {
	moved := p.hmacKeys[originOf(k.Key)]
	if moved == nil || isHMAC(k.Key) {
		return
	}
	k.movedHMAC = map[uint32][]byte{}
	for _, v := range moved.Versions {
		if _, found := slices.BinarySearchFunc(k.versions, v.Number, compareVersion); !found || v.IsDestroyed() {
			continue
		}
		subject := fmt.Sprintf("the HMAC key of version %d of key %q", v.Number, k.Name)
		stop := cmp.Or(p.stops.OfKey(moved), p.stops.OfVersion(moved, v))
		switch material, err := p.material(moved, v); {
		case err != nil:
			p.reportDamage(subject, "skipped, because "+err.Error())
		case stop != "" && v.Number >= k.minDecryption && !p.includesStopped(moved):
			p.leaveOut(subject, "it is "+stop+includeAdvice(moved))
		default:
			k.movedHMAC[v.Number] = material
			k.exportable = k.exportable && v.Exportable && !moved.NeverExportable // Vault has one setting for both
		}
	}
}

func compareVersion(v *extractedVersion, number uint32) int { return cmp.Compare(v.Version, number) }

// writeTransitFiles writes a file for each key, and a directory for each folder, because a key of Vault has no slash in its name.
func writeTransitFiles(dir string, keys []*transitKey) error {
	names := treeNames{map[string]string{".": "."}, map[string]int{indexName: 1}}
	for _, k := range keys {
		file := names.claim(names.directoryOf(path.Dir(k.Name)), path.Base(k.Name), ".transit")
		target := filepath.Join(dir, filepath.FromSlash(file))
		err := os.MkdirAll(filepath.Dir(target), 0o700)
		if err == nil {
			err = createFile(target, k.file)
		}
		if err != nil {
			return fmt.Errorf("writing key %q: %w", k.Name, err)
		}
		for _, v := range k.versions {
			v.File = file
		}
	}
	return nil
}

// treeNames chooses paths that also differ on a file system that ignores case, or a final dot as Windows does.
type treeNames struct {
	directories map[string]string // by folder
	uses        map[string]int
}

func (n treeNames) directoryOf(folder string) string {
	if n.directories[folder] == "" {
		n.directories[folder] = n.claim(n.directoryOf(path.Dir(folder)), path.Base(folder), "")
	}
	return n.directories[folder]
}

// claim returns a new path. It marks a repeated one with a tilde, which no key has in its name.
func (n treeNames) claim(parent, name, extension string) string {
	stem := path.Join(parent, name[:min(len(name), maxStem)])
	folded := strings.TrimRight(strings.ToLower(stem+extension), ".")
	if n.uses[folded]++; n.uses[folded] > 1 {
		return fmt.Sprintf("%s~%d%s", stem, n.uses[folded], extension)
	}
	return stem + extension
}
