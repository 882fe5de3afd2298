package commands_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands"
	"github.com/conclave-vault/conclave/cmd/internal/recovery/legacy/legacytest"
)

// oldCluster runs commands on the files of a cluster that release f15aee9 wrote. In an argument, @ stands for its directory.
type oldCluster struct {
	*testing.T
	dir string
}

func (o oldCluster) run(line string) (code int, stdout []byte, stderr string) {
	var out, said bytes.Buffer
	args := strings.Fields(line)
	for i, arg := range args {
		args[i] = strings.Replace(arg, "@", o.dir+"/", 1)
	}
	env := map[string]string{"CONCLAVE_CACERT": filepath.Join(o.dir, "identities/ca.crt")}
	deps := cli.Deps{
		Commands: commands.With(nil),
		Stdin:    strings.NewReader(""), Stdout: &out, Stderr: &said, Getenv: func(name string) string { return env[name] },
	}
	code = cli.Run(o.Context(), deps, args)
	return code, out.Bytes(), said.String()
}

func (o oldCluster) succeeds(line string) []byte {
	o.Helper()
	code, out, said := o.run(line)
	if code != 0 {
		o.Fatalf("%s: exit code %d: %s", line, code, said)
	}
	return out
}

func (o oldCluster) fails(want int, line string, says ...string) (stdout []byte, stderr string) {
	o.Helper()
	code, out, said := o.run(line)
	if code != want || slices.ContainsFunc(says, func(s string) bool { return !strings.Contains(said, s) }) {
		o.Errorf("%s: exit code %d: %s; want %d and %q", line, code, said, want, says)
	}
	return out, said
}

func (o oldCluster) file(name string) []byte {
	o.Helper()
	b, err := os.ReadFile(filepath.Join(o.dir, name))
	if err != nil {
		o.Fatal(err)
	}
	return b
}

func (o oldCluster) replace(name, old, with string) {
	o.Helper()
	changed := bytes.Replace(o.file(name), []byte(old), []byte(with), 1)
	if err := os.WriteFile(filepath.Join(o.dir, name), changed, 0o600); err != nil {
		o.Fatal(err)
	}
}

func decoded[T any](o oldCluster, text []byte) (v T) {
	o.Helper()
	if err := json.Unmarshal(text, &v); err != nil {
		o.Fatalf("%v in %s", err, text)
	}
	return v
}

type members = map[string]json.RawMessage

func TestOldFilesVerifyAsUnderTheirRelease(t *testing.T) {
	o := oldCluster{t, legacytest.Unpack(t)}
	for line, result := range map[string]string{
		"log verify @said/log.jsonl --from @said/middle.note":                       "log",
		"log verify @said/log.jsonl --from @said/middle.note --keys @said/log.keys": "log",
		"log verify @said/history/early_orders.proof.jsonl":                         "history/early_orders",
		"log verify @said/history/state_destroyed.proof.jsonl":                      "history/state_destroyed",
		"usage verify --data-dir @n1/data":                                          "usage-n1",
		"usage verify --data-dir @n3/data/usage":                                    "usage-n3",
	} {
		got, want := decoded[members](o, o.succeeds(line+" -o json")), decoded[members](o, o.file("said/"+result+".verified.json"))
		want["release"] = []byte(`"f15aee9"`)
		for name, value := range want {
			if !bytes.Equal(got[name], value) {
				t.Errorf("%s: %s is %s, want %s", line, name, got[name], value)
			}
		}
	}
	if got := o.succeeds("log keys @said/log.jsonl"); !bytes.Equal(got, o.file("said/log.keys")) {
		t.Errorf("the keys of the export: %s", got)
	}
}

func TestOldUsesAreListed(t *testing.T) {
	o := oldCluster{t, legacytest.Unpack(t)}
	type use struct {
		Sequence, Index, Version, Bytes     uint64
		Time, Boot, Outcome                 string
		KeyID                               string `json:"key_id"`
		Action, Principal, Credential, Node string
	}
	type printedUse struct { // as release 0.1 listed it
		use
		Operation, Role, Name, Serial string
	}
	var want []use
	got := decoded[struct{ Items []use }](o, o.succeeds("usage list --data-dir @n3/data -o json")).Items
	var byApp int
	for _, u := range decoded[struct{ Items []printedUse }](o, o.file("said/usage-n3.json")).Items {
		u.Action, u.Principal, u.Credential, u.Node = "key."+u.Operation, u.Role+"/"+u.Name, u.Serial, "n3"
		want = append(want, u.use)
		if u.Name == "app" {
			byApp++
		}
	}
	if diff := cmp.Diff(want, got); diff != "" || byApp == 0 {
		t.Errorf("%d uses by app; the list differs:\n%s", byApp, diff)
	}
	if got := decoded[struct{ Items []use }](o, o.succeeds("usage list --data-dir @n3/data --actor app -o json")).Items; len(got) != byApp {
		t.Errorf("%d uses by app, want %d", len(got), byApp)
	}
}

func TestChangedOldFilesDoNotVerify(t *testing.T) {
	o := oldCluster{t, legacytest.Unpack(t)}
	before, _, _ := bytes.Cut(o.file("said/log.jsonl"), []byte("laptop stolen"))
	leaf := fmt.Sprint(bytes.Count(before, []byte("\n")) - 1)
	o.replace("said/log.jsonl", "laptop stolen", "routine check")
	o.fails(1, "log verify @said/log.jsonl", "leaf "+leaf+":", "release 0.1")
	out, _ := o.fails(1, "log verify @said/log.jsonl -o json")
	if got := decoded[members](o, out); string(got["ok"]) != "false" || string(got["leaf"]) != leaf || string(got["release"]) != `"f15aee9"` {
		t.Errorf("the finding: %s", out)
	}
	o.replace("said/history/late_compromised.proof.jsonl", "laptop stolen", "routine check")
	o.fails(1, "log verify @said/history/late_compromised.proof.jsonl", "leaf ", "release 0.1")
	o.replace("n1/data/usage/00000000000000000000.seg", "admin", "alice")
	o.fails(1, "usage verify --data-dir @n1/data", "record 2,", "changed", "release 0.1")
	o.fails(1, "usage list --data-dir @n1/data", "record 2,", "changed")
}

func TestCommandsThatCannotUseOldFilesNameTheRelease(t *testing.T) {
	o := oldCluster{t, legacytest.Unpack(t)}
	for line, want := range map[string]struct {
		code int
		next string
	}{
		"log list --data-dir @n1/data":                       {2, "conclave help migrate"},
		"log verify --data-dir @n1/data --log-key @n1/pin":   {2, "conclave help migrate"},
		"log export --data-dir @n1/data/log":                 {2, "conclave help migrate"},
		"log prove early/orders --data-dir @n1/data":         {2, "conclave help migrate"},
		"usage verify --data-dir @n1/data --node n1":         {1, "leave out --node"},
		"usage verify --data-dir @n1/data --log-key @n1/pin": {1, "leave out --log-key"},
		"usage list --data-dir @n1/data --log-key @n1/pin":   {1, "leave out --log-key"},
	} {
		_, said := o.fails(want.code, line, "release 0.1", want.next)
		if strings.Contains(said, "damaged") || strings.Contains(said, "does not verify") {
			t.Errorf("%s: %s", line, said)
		}
	}
}
