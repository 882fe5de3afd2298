package main

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"go/build"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"filippo.io/age"
	"filippo.io/age/armor"

	"github.com/conclave-vault/conclave/cmd/conclave-extract/offline"
	"github.com/conclave-vault/conclave/internal/testgate"
)

func TestMain(m *testing.M) { os.Exit(testgate.Long(m).Run()) }

func checked[T any](v T, err error) T { // any: it passes every result through
	if err != nil {
		panic(err)
	}
	return v
}

// stored is a directory with the files that a release wrote.
type stored string

const (
	corpora         = "../conclave/testdata/release-"
	release7 stored = corpora + "82c969cf"
)

func (s stored) path(name string) string { return filepath.Join(string(s), name) }
func (s stored) read(name string) []byte { return checked(os.ReadFile(s.path(name))) }

func (s stored) write(name string, content []byte) {
	checked(0, os.WriteFile(s.path(name), content, 0o600))
}

// copyBackup returns a directory with the backup, its companion files and two shares.
func (s stored) copyBackup(t *testing.T) stored {
	dir := stored(t.TempDir())
	checked(0, os.CopyFS(dir.path("custodians"), os.DirFS(s.path("custodians"))))
	for _, name := range []string{"cluster.backup", "cluster.increment", "cluster.restrictions"} {
		dir.write(name, s.read(name))
	}
	return dir
}

// wantRun returns all that the program printed.
func wantRun(t *testing.T, code int, says string, args ...string) string {
	t.Helper()
	var out strings.Builder
	if got := run(args, &out, &out); got != code || !strings.Contains(out.String(), says) {
		t.Fatalf("%q: got exit code %d, want %d and %q in:\n%s", args, got, code, says, &out)
	}
	return out.String()
}

func (s stored) arguments(more ...string) []string {
	shares := []string{"--share", s.path("custodians/bob.paper"), "--share", s.path("custodians/alice.identity")}
	return slices.Concat([]string{s.path("cluster.backup")}, shares, more)
}

// wantWritten returns the directory and the index of a run with --out.
func (s stored) wantWritten(t *testing.T, code int, says string, selection ...string) (out stored, index []extractedVersion) {
	t.Helper()
	out = stored(filepath.Join(t.TempDir(), "keys"))
	wantRun(t, code, says, s.arguments(append(selection, "--out", string(out))...)...)
	checked(0, json.Unmarshal(out.read("keys.json"), &index))
	return out, index
}

func filesOf(index []extractedVersion) (files []string) {
	for _, v := range index {
		if v.File != "" {
			files = append(files, v.File)
		}
	}
	return files
}

// The releases' ciphertexts and signatures are judged by other software, in interop/leave.
func TestTheBackupOfEveryReleaseOpens(t *testing.T) {
	releases := checked(filepath.Glob(corpora + "*"))
	if len(releases) < 6 {
		t.Fatalf("the releases are %q", releases)
	}
	for _, release := range releases {
		s := stored(release)
		wantRun(t, exitOK, "ml-kem-768", s.arguments()...)
		objects := checked(filepath.Glob(s.path("kmip/[gr]e*.json")))
		if len(objects) == 0 { // release 0.2 had none
			continue
		}
		out, index := s.wantWritten(t, exitOK, "kmip-object", "kmip/")
		for _, name := range []string{"generated", "registered", "destroyed", "late"} {
			var fetched struct{ ID, Secret string }
			checked(0, json.Unmarshal(s.read("kmip/"+name+".json"), &fetched))
			v := index[slices.IndexFunc(index, func(v extractedVersion) bool { return v.KMIP.Identifier == fetched.ID })]
			same := base64.StdEncoding.EncodeToString(out.read(v.File)) == fetched.Secret
			if !same || !slices.Equal(v.KMIP.Names, []string{name}) || v.KMIP.Hidden != (name == "destroyed") {
				t.Errorf("%s: object %s is not what its client fetched: %+v", release, name, v.KMIP)
			}
		}
	}
}

func TestOnlyTheNamedKeysAreWritten(t *testing.T) {
	out, index := release7.wantWritten(t, exitOK, "bypasses key states, approvals and logs", "data", "suspended", "moved-1", "tang/")
	want := []string{
		"data.v1.key", "data.v2.key", "kmip_nas_moved-1.v1.key", "suspended.v1.pem", "tang_db1.v1.pem", "tang_db1_advertisement.v1.pem",
	}
	if got := filesOf(index); !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
	files := checked(os.ReadDir(string(out)))
	if len(files) != len(want)+3 { // two JWKs and the index
		t.Errorf("the directory has %v", files)
	}
	for _, file := range files {
		if mode := checked(file.Info()).Mode(); mode != 0o600 {
			t.Errorf("%s has mode %v", file.Name(), mode)
		}
	}
}

func TestNoFileIsOverwritten(t *testing.T) {
	out := stored(t.TempDir())
	out.write("data.v1.key", []byte("precious"))
	wantRun(t, exitFailure, "is not empty", release7.arguments("--out", string(out), "data")...)
	checked(0, os.Symlink(out.path("elsewhere"), out.path("link")))
	for _, name := range []string{"data.v1.key", "link"} {
		if createFile(out.path(name), []byte("key")) == nil {
			t.Errorf("%s was written", name)
		}
	}
	if string(out.read("data.v1.key")) != "precious" {
		t.Error("the file has changed")
	}
}

func TestAWalletIsRefused(t *testing.T) {
	for selection, othersWritten := range map[string]bool{"ether": false, "--all": true} {
		_, index := release7.wantWritten(t, exitWallet, "conclave wallet recover", selection)
		for _, v := range index {
			if (v.File == "") != (v.Kind == "wallet" || strings.HasPrefix(v.State, "destroyed")) {
				t.Errorf("%s, a %s, has the file %q", v.Name, v.Kind, v.File)
			}
		}
		if (len(filesOf(index)) > 0) != othersWritten {
			t.Errorf("%s wrote %q", selection, filesOf(index))
		}
	}
}

func TestDamageIsNamedAndSkipped(t *testing.T) {
	s := release7.copyBackup(t)
	backup := s.read("cluster.backup")
	intact := wantRun(t, exitOK, "", s.arguments()...)
	// The state is encrypted, so try bytes until one is in a key's record. Each of them must be noticed.
	for at := bytes.Index(backup, []byte("age-encryption.org")) + 4096; ; at += 1024 {
		changed := bytes.Clone(backup)
		changed[at] ^= 1
		s.write("cluster.backup", changed)
		got := wantRun(t, exitDamage, "damaged bytes at record", s.arguments()...)
		_, rest, found := strings.Cut(got, `apparently with the key "`)
		if !found {
			continue
		}
		name, _, _ := strings.Cut(rest, `"`)
		if !strings.Contains(intact, "\n"+name+" ") || strings.Contains(got, "\n"+name+" ") {
			t.Fatalf("%s is not the key that was lost:\n%s", name, got)
		}
		break
	}
	want, _ := release7.wantWritten(t, exitOK, "", "rsa-2048")
	got, _ := s.wantWritten(t, exitDamage, "may be incomplete", "rsa-2048")
	if !bytes.Equal(got.read("rsa-2048.v1.pem"), want.read("rsa-2048.v1.pem")) {
		t.Error("a key after the damage has changed")
	}
}

func TestAnotherDigestIsReported(t *testing.T) {
	s := release7.copyBackup(t)
	backup := s.read("cluster.backup")
	const member = `"state_digest": "`
	backup[bytes.Index(backup, []byte(member))+len(member)] = 'x'
	s.write("cluster.backup", backup)
	var out bytes.Buffer
	if code := run(s.arguments(), &out, &out); code == exitOK || !strings.Contains(out.String(), "do not have the digest") {
		t.Errorf("exit code %d:\n%s", code, &out)
	}
}

func TestCompanionFiles(t *testing.T) {
	s := release7.copyBackup(t)
	checked(0, os.Rename(s.path("cluster.increment"), s.path("elsewhere")))
	wantRun(t, exitDamage, "elsewhere has a later state", s.arguments()...)
	wantRun(t, exitFailure, `no key "late"`, s.arguments("late")...)
	wantRun(t, exitOK, "\nlate ", s.arguments("late", "--increment", s.path("elsewhere"))...)
	wantRun(t, exitFailure, "no such file", s.arguments("--increment", s.path("absent"))...)
	wantRun(t, exitFailure, "not an increment of this backup", s.arguments("--increment", s.path("cluster.restrictions"))...)

	checked(0, os.Remove(s.path("elsewhere")))
	wantRun(t, exitDamage, "missing or stale", s.arguments()...)

	s.write("cluster.increment", stored(corpora+"bb59d575").read("cluster.increment"))
	checked(0, os.Remove(s.path("cluster.restrictions")))
	s.wantWritten(t, exitDamage, "not an increment of this backup", "data")

	s.write("cluster.increment", release7.read("cluster.increment"))
	s.write("cluster.restrictions", nil)
	wantRun(t, exitDamage, "cannot show whether newer keys exist", s.arguments()...)
}

func TestBadInputIsExplained(t *testing.T) {
	s := release7.copyBackup(t)
	backup, paper := s.path("cluster.backup"), s.path("custodians/bob.paper")
	s.write("half", s.read("cluster.backup")[:100_000])
	wantRun(t, exitOK, "Exit codes:", "--help")
	for says, args := range map[string][]string{
		"name the backup": nil, "with --share": {backup}, "unknown flag": {"--force"}, "or pass --all": s.arguments("--out", s.path("keys")),
		"not both": s.arguments("--all", "data"), "with --out": s.arguments("--all"),
		"standard or transit": s.arguments("--format", "pem"), "need --format transit": s.arguments("--for", "vault"),
		"openbao or vault": s.arguments("--format", "transit", "--for", "bao"),
	} {
		wantRun(t, exitUsage, says, args...)
	}
	for says, args := range map[string][]string{
		"its end is missing":         {s.path("half"), "--share", paper},
		"not a regular file":         {string(s), "--share", paper},
		"only a companion":           {s.path("cluster.increment"), "--share", paper},
		"and you gave 1":             {backup, "--share", paper, "--share", paper},
		"no share of the backup's":   {backup, "--share", s.path("custodians/without-share.identity")},
		"neither an identity file":   {backup, "--share", s.path("custodians/passphrase")},
		`the backup has no key "no"`: s.arguments("--out", s.path("keys"), "data", "no"),
	} {
		wantRun(t, exitFailure, says, args...)
	}
	if _, err := os.Stat(s.path("keys")); err == nil {
		t.Error("a run that failed has made its directory")
	}
}

func TestAnIdentityFileMadeFromTheBytesOfAPassphraseFile(t *testing.T) {
	const file = "\xfe\xff\x00a\x00b\x00\n"
	s := release7.copyBackup(t)
	to := checked(age.NewScryptRecipient(strings.TrimSuffix(file, "\n")))
	to.SetWorkFactor(1)
	var identity bytes.Buffer
	armored := armor.NewWriter(&identity)
	w := checked(age.Encrypt(armored, to))
	checked(w.Write(s.read("custodians/alice.identity")))
	checked(0, w.Close())
	checked(0, armored.Close())
	s.write("custodians/alice.identity", identity.Bytes())
	s.write("big-endian", []byte(file))
	wantRun(t, exitOK, "ml-kem-768", s.arguments("--passphrase-file", s.path("big-endian"))...)
}

func TestAnIdentityFileWithAPassphrase(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	s := release7.copyBackup(t)
	s.write("from-windows", []byte("\ufeff"+strings.ReplaceAll(string(s.read("custodians/passphrase")), "\n", " \r\n")))
	wantRun(t, exitOK, "ml-kem-768", s.path("cluster.backup"), "--share", s.path("custodians/bob.paper"),
		"--share", s.path("custodians/carol.identity"), "--passphrase-file", s.path("from-windows"))
}

func TestNamesStayText(t *testing.T) {
	var entries []*extractedVersion
	for _, name := range []string{"a/b", "a_b", "A.b", "../../x", "\x1b[2J\nforged", strings.Repeat("n", 300)} {
		key := &offline.Key{Algorithm: "aes-256-gcm"}
		entries = append(entries, &extractedVersion{Name: name, Version: 1, key: key, material: []byte(name)})
	}
	out, listing := stored(t.TempDir()), new(strings.Builder)
	checked(0, writeEntries(string(out), entries, writeStandardFiles))
	checked(0, printEntries(listing, entries))
	folded := map[string]bool{}
	for _, v := range entries {
		if folded[strings.ToLower(v.File)] = true; filepath.Base(v.File) != v.File || string(out.read(v.File)) != v.Name {
			t.Errorf("%q has the file %q", v.Name, v.File)
		}
	}
	if len(folded) != len(entries) || strings.Count(listing.String(), "\n") != 1+len(entries) || strings.Contains(listing.String(), "\x1b") {
		t.Errorf("the listing is:\n%s", listing)
	}
}

func TestEqualNamesTakeNoSearch(t *testing.T) {
	entry, uses := &extractedVersion{Name: strings.Repeat("n", 300), Version: 1}, map[string]int{}
	allocations := func() float64 { return testing.AllocsPerRun(500, func() { freeStem(entry, uses) }) }
	if first, second := allocations(), allocations(); second > first+2 {
		t.Errorf("a name takes %v allocations at first, and %v later", first, second)
	}
}

func TestNoOtherPackageOfConclaveIsImported(t *testing.T) {
	for _, dir := range []string{".", "offline"} {
		for _, path := range checked(build.ImportDir(dir, 0)).Imports {
			if strings.Contains(path, "conclave") && !strings.HasSuffix(path, "/conclave-extract/offline") {
				t.Errorf("%s imports %s", dir, path)
			}
		}
	}
}
