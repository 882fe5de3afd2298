package leave_test

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
	"github.com/conclave-vault/conclave/interop/rig"
)

// python is Debian's, which has Debian's modules.
const python = "/usr/bin/python3"

func checked[T any](v T, err error) T { // any: it passes every result through
	if err != nil {
		panic(err)
	}
	return v
}

var programs = filepath.Join(rig.Root(), ".cache", "interop")

var buildExtract = sync.OnceValue(func() error {
	command := exec.Command("go", "build", "-C", rig.Root(), "-o", programs+"/conclave-extract", "./cmd/conclave-extract")
	if out, err := command.CombinedOutput(); err != nil {
		return fmt.Errorf("%w\n%s", err, out)
	}
	return nil
})

// machine is a shell with conclave-extract, and with the manual's scripts in its home.
type machine struct {
	*rig.Shell
	t *testing.T
}

func newMachine(t *testing.T, shell *rig.Shell) machine {
	checked(0, buildExtract())
	m := machine{shell, t}
	m.Run(t, "export PATH="+programs+":$PATH")
	page := manualtest.Read(t, "stored-formats.md")
	m.write("decrypt.py", []byte(page.Take("python")))
	m.write("convert.py", []byte(page.Take("python")))
	return m
}

func (m machine) read(name string) []byte { return checked(os.ReadFile(filepath.Join(m.Dir, name))) }

func (m machine) write(name string, content []byte) {
	checked(0, os.WriteFile(filepath.Join(m.Dir, name), content, 0o600))
}

// sample is something that an application has stored, with the script's arguments for it, and what the script must print.
type sample struct {
	Label, Arguments string
	Input, Output    []byte
}

// decrypt runs the script on the directory keys.
func (m machine) decrypt(arguments string, input []byte) (harness.Result, error) {
	shell := harness.Shell{Dir: m.Dir, Stdin: input}.With("LANG=C.UTF-8")
	return shell.Run(m.t.Context(), python, append([]string{"-I", "decrypt.py", "keys"}, strings.Fields(arguments)...)...)
}

func (m machine) wantOutput(s sample) {
	m.t.Helper()
	if got, err := m.decrypt(s.Arguments, s.Input); err != nil || got.Code != 0 || got.Stdout != string(s.Output) {
		m.t.Errorf("%s (%s): got %.80q, want %.80q: %v\n%s", s.Label, s.Arguments, got.Stdout, s.Output, err, got.Stderr)
	}
}

// wantLines gives the script a sample with its pairs on the line, between a line that is damaged and one from Windows.
func (m machine) wantLines(s sample) {
	m.t.Helper()
	words, line := splitSample(s)
	got := checked(m.decrypt(strings.Join(words, " ")+" --lines", []byte(line+"\n\xff\n"+line+"\r\n")))
	result := toBase64(s.Output) + "\n"
	if got.Code != 1 || got.Stdout != result+"?\n"+result || !strings.HasPrefix(got.Stderr, "line 2: ") {
		m.t.Errorf("%s, as lines: exit code %d, and %q\n%s", s.Label, got.Code, got.Stdout, got.Stderr)
	}
}

// splitSample returns a sample's arguments without its pairs, and its input with those pairs as a line for the scripts.
func splitSample(s sample) (words []string, line string) {
	if line = toBase64(s.Input); strings.HasPrefix(s.Arguments, "vault ") || strings.HasPrefix(s.Arguments, "tang ") {
		line = string(s.Input)
	}
	for word := range strings.FieldsSeq(s.Arguments) {
		if strings.Contains(word, "=") {
			line += "\t" + word
		} else {
			words = append(words, word)
		}
	}
	return words, line
}

// extracted is an entry of keys.json.
type extracted struct {
	Name, ID, Algorithm, Kind, File string
	Version                         int
	KMIP                            struct{ Identifier string }
}

func (m machine) index() (all []extracted) {
	checked(0, json.Unmarshal(m.read("keys/keys.json"), &all))
	return all
}

// fieldsOf reads lines "NAME: VALUE", in which a value may continue on indented lines.
func fieldsOf(block string) map[string]string {
	fields := map[string]string{}
	for line := range strings.Lines(strings.NewReplacer(":\n  ", ": ", "\n  ", "").Replace(block)) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), ": ")
		fields[name] = value
	}
	return fields
}

func fromBase64(text string) []byte { return checked(base64.StdEncoding.DecodeString(text)) }
func toBase64(data []byte) string   { return base64.StdEncoding.EncodeToString(data) }

func TestTheVectorsOfThePage(t *testing.T) {
	m := newMachine(t, rig.NewShell(t))
	page := manualtest.Markdown(t, "stored-formats.md")
	m.Run(t, "mkdir keys")
	m.write("keys/keys.json", []byte(manualtest.Read(t, "stored-formats.md").Take("json")))
	var vectors []sample
	for _, block := range regexp.MustCompile("(?s)```text\n(.*?)```").FindAllStringSubmatch(page, -1) {
		for paragraph := range strings.SplitSeq(block[1], "\n\n") {
			f := fieldsOf(paragraph)
			for name, content := range f {
				if strings.HasSuffix(name, ".key") || strings.HasSuffix(name, ".pem") {
					m.write("keys/"+name, fromBase64(content))
				}
			}
			if f["arguments"] != "" {
				bytesOf := func(name string) []byte { return append([]byte(f[name]), fromBase64(f[name+" in Base64"])...) }
				vectors = append(vectors, sample{f["vector"], f["arguments"], bytesOf("input"), bytesOf("output")})
			}
		}
	}
	forms := map[string]bool{}
	for _, v := range vectors {
		m.wantOutput(v)
		m.wantLines(v)
		form, _, _ := strings.Cut(v.Arguments, " ")
		if forms[form] = true; form == "mac" || form == "mariadb" || strings.Contains(v.Arguments, " cbc ") {
			continue // these have no tag
		}
		changed := bytes.Clone(v.Input)
		changed[len(changed)-6] ^= 1
		if got := checked(m.decrypt(v.Arguments, changed)); got.Code == 0 {
			t.Errorf("%s: the script accepts a changed input", v.Label)
		}
	}
	all := regexp.MustCompile(`(?m)^forms = (.*)`).FindStringSubmatch(page)[1]
	for form := range strings.SplitSeq(all, ", ") {
		if !forms[form] {
			t.Errorf("the form %s has no vector", form)
		}
	}
}
