package cli

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"go.yaml.in/yaml/v3"

	"github.com/conclave-vault/conclave/internal/textfile"
)

func TestWhereContextsAreStored(t *testing.T) {
	env := map[string]string{"XDG_CONFIG_HOME": "relative"}
	getenv := func(name string) string { return env[name] }
	c := Context{Name: "prod", Addresses: []string{"127.0.0.1:7443"}, CACert: "ca.crt"}
	put := func(all *Contexts) error { return all.Put(c) }
	if err := UpdateContexts(getenv, put); !errors.Is(err, ErrNoHome) {
		t.Fatalf("without a home: %v", err)
	}
	env["HOME"], env["XDG_CONFIG_HOME"] = t.TempDir(), t.TempDir()
	if err := UpdateContexts(getenv, put); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(env["XDG_CONFIG_HOME"], "conclave", "contexts.yaml")); err != nil {
		t.Error(err)
	}
}

const oneContext = "contexts:\n- {name: é, addresses: ['127.0.0.1:7443'], cacert: /ca.crt}\n"

func TestContextsEditedByHand(t *testing.T) {
	windows := strings.ReplaceAll(oneContext, "\n", "\r\n")
	for _, file := range []string{"\ufeff" + windows, "\xff\xfe" + string(textfile.EncodeLike([]byte("\xff\xfe"), []byte(windows)))} {
		if all, err := parseContexts([]byte(file)); err != nil || all.index("é") != 0 {
			t.Errorf("%q: %+v, %v", file, all, err)
		}
	}
	for want, file := range map[string]string{
		"appears twice":        oneContext + strings.TrimPrefix(oneContext, "contexts:\n"),
		"not an absolute path": strings.Replace(oneContext, "/ca", "ca", 1),
		"ca_file":              strings.Replace(oneContext, "cacert", "ca_file", 1),
	} {
		if _, err := parseContexts([]byte(file)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", file, err, want)
		}
	}
}

func FuzzContextsRoundTrip(f *testing.F) {
	for _, name := range []string{"prod", "'null'", "'007'", "'no'"} {
		f.Add([]byte(strings.Replace(oneContext, "é", name, 1)))
	}
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, file []byte) {
		all, err := parseContexts(file)
		if err != nil {
			return
		}
		written, err := yaml.Marshal(all)
		if err != nil {
			t.Fatal(err)
		}
		if again, err := parseContexts(written); err != nil || !cmp.Equal(all, again, cmpopts.EquateEmpty()) {
			t.Fatalf("%+v became %+v (%v)", all, again, err)
		}
	})
}
