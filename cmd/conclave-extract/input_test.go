package main

import (
	"archive/zip"
	"bytes"
	"io"
	"os"
	"strings"
	"testing"
)

// repacked returns an archive with the given method of compression, and with pairs of texts replaced in its manifest.
func repacked(archive []byte, method uint16, replaced ...string) []byte {
	var result bytes.Buffer
	out := zip.NewWriter(&result)
	for _, member := range checked(zip.NewReader(bytes.NewReader(archive), int64(len(archive)))).File {
		content := checked(io.ReadAll(checked(member.Open())))
		if member.Name == "manifest.json" {
			content = []byte(strings.NewReplacer(replaced...).Replace(string(content)))
		}
		checked(checked(out.CreateHeader(&zip.FileHeader{Name: member.Name, Method: method})).Write(content))
	}
	checked(0, out.Close())
	return result.Bytes()
}

// copyBackupAlone is copyBackup without the companion files.
func (s stored) copyBackupAlone(t *testing.T) stored {
	dir := s.copyBackup(t)
	checked(0, os.Remove(dir.path("cluster.increment")))
	checked(0, os.Remove(dir.path("cluster.restrictions")))
	return dir
}

func TestTheFilesThatWereReadAreNamed(t *testing.T) {
	got := wantRun(t, exitOK, "cluster.increment, which reaches up to 2027-01-04T17:41:", release7.arguments()...)
	for _, want := range []string{"cluster.backup, which reaches up to 2027-01-04T17:", "cluster.restrictions records later changes"} {
		if !strings.Contains(got, want) {
			t.Errorf("%q is not in:\n%s", want, got)
		}
	}
}

func TestWritingWithoutAnIncrementNeedsAFlag(t *testing.T) {
	s := release7.copyBackupAlone(t)
	wantRun(t, exitOK, "no increment was read", s.arguments()...)
	wantRun(t, exitUsage, "--increment none", s.arguments("--out", s.path("keys"), "data")...)
	if _, err := os.Stat(s.path("keys")); err == nil {
		t.Error("a run that was refused has made its directory")
	}
	s.wantWritten(t, exitOK, "no increment was read", "data", "--increment", "none")
	release7.wantWritten(t, exitDamage, "cluster.increment has a later state", "data", "--increment", "none")
}

func TestALaterStateInTheFolderIsFound(t *testing.T) {
	backup, increment := release7.read("cluster.backup"), release7.read("cluster.increment")
	for _, c := range []struct {
		name    string
		content []byte
		code    int
		says    string
	}{
		{"renamed.increment", increment, exitDamage, "pass it with --increment"},
		{"without-an-extension", increment, exitDamage, "pass it with --increment"},
		{"other.increment", repacked(increment, zip.Store, `"base_state_digest": "`, `"base_state_digest": "0`), exitDamage, "another backup"},
		{"other.restrictions", release7.read("cluster.restrictions"), exitDamage, "newer keys exist"},
		{"later.backup", repacked(backup, zip.Store, `log\n288\n`, `log\n289\n`), exitDamage, "later.backup has a later state"},
		{"restored.backup", repacked(backup, zip.Store, `"epoch": 1`, `"epoch": 2`, `log\n288\n`, `log\n9\n`), exitDamage, "a later state"},
		{"truncated.backup", backup[:100_000], exitDamage, "cannot show whether newer keys exist"},
		{"copy.backup", backup, exitOK, ""},
		{"earlier.backup", repacked(backup, zip.Store, `log\n288\n`, `log\n287\n`), exitOK, ""},
		{"another-cluster.increment", stored(corpora + "809318f7").read("cluster.increment"), exitOK, ""},
		{"._cluster.backup", []byte("macOS leaves such a file on a USB stick"), exitOK, ""},
		{"notes.txt", []byte("notes"), exitOK, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := release7.copyBackupAlone(t)
			s.write(c.name, c.content)
			wantRun(t, c.code, c.says, s.arguments("data")...)
		})
	}
}

func TestTheFolderBehindALinkIsCompared(t *testing.T) {
	s, target := release7.copyBackupAlone(t), release7.copyBackup(t)
	checked(0, os.Remove(s.path("cluster.backup")))
	checked(0, os.Symlink(target.path("cluster.backup"), s.path("cluster.backup")))
	wantRun(t, exitDamage, "cluster.increment has a later state", s.arguments()...)
	wantRun(t, exitUsage, "cluster.increment has a later state", s.arguments("--out", s.path("keys"), "data")...)
}

func TestAnUnknownFeatureLevelIsReported(t *testing.T) {
	for name, level := range map[string]string{"cluster.backup": `"feature_level": 2`, "cluster.increment": `"feature_level": 6`} {
		s := release7.copyBackup(t)
		s.write(name, repacked(s.read(name), zip.Store, level, `"feature_level": 99`))
		s.wantWritten(t, exitDamage, "feature level 99", "data")
	}
}

func TestACompressedArchiveIsRefused(t *testing.T) {
	s := release7.copyBackup(t)
	s.write("cluster.backup", repacked(s.read("cluster.backup"), zip.Deflate))
	wantRun(t, exitFailure, "is compressed", s.arguments()...)
}
