package commands_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands"
	"github.com/conclave-vault/conclave/cmd/internal/commands/report"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// kindsCluster has one key of each kind, and an administrator who calls it.
type kindsCluster struct {
	*testing.T
	cluster *transporttest.Cluster
	api     *client.Client
	dir     string
	keys    map[string]string // the key's name, by kind
}

func startKinds(t *testing.T) kindsCluster {
	c := transporttest.Start(t)
	w := kindsCluster{t, c, c.Client(nil), t.TempDir(), map[string]string{}}
	transporttest.Files(t, c.AdminCertificate, filepath.Join(w.dir, "cert"), filepath.Join(w.dir, "key"))
	w.check(os.WriteFile(filepath.Join(w.dir, "ca"), c.CA(), 0o600))
	return w
}

func (w kindsCluster) check(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

func (w kindsCluster) createAll() {
	const aes, p256 = "aes-256-gcm", "ecdsa-p256"
	ctx, networks := w.Context(), []string{"10.0.0.0/8"}
	for _, q := range []*vaultpb.CreateKeyRequest{
		{Name: "k/plain", Algorithm: p256},
		{Name: "k/derived", Algorithm: aes, Derived: true},
		{Name: "k/convergent", Algorithm: aes, Derived: true, Convergent: true},
		{Name: "k/x509", Algorithm: p256, Issues: "x509"},
		{Name: "k/ssh", Algorithm: p256, Issues: "ssh"},
		{Name: "k/jwt", Algorithm: p256, Issues: "jwt"},
		{Name: "tang/db", Algorithm: "ecdh-p256", TangNetworks: networks},
		{Name: "tang/db/advertisement", Algorithm: p256, TangNetworks: networks},
	} {
		_, err := w.api.CreateKey(ctx, q)
		w.check(err)
	}
	public, err := x509.MarshalPKIXPublicKey(vaulttest.NewKey(w).Public())
	w.check(err)
	partner := &vaultpb.CreateKeyRequest{Name: "k/public", Algorithm: p256}
	_, err = w.api.ImportKey(ctx, &vaultpb.ImportKeyRequest{PublicKey: public, Key: partner})
	w.check(err)
	_, err = w.api.CreateWallet(ctx, &vaultpb.CreateWalletRequest{Name: "k/wallet", Chain: "ethereum", Rules: &vaultpb.WalletRules{
		Period: durationpb.New(time.Hour),
		Chains: []*vaultpb.ChainRules{{ChainId: 1, Fees: &vaultpb.FeeRules{PerTransaction: "1", PerPeriod: "1"}}},
	}})
	w.check(err)
	content := &vaultpb.ObjectContent{Type: uint32(fsm.SymmetricKey), Bits: 256}
	_, err = w.api.CreateObject(ctx, &vaultpb.CreateObjectRequest{Folder: "kmip/db", Content: content})
	w.check(err)

	all, err := w.api.ListKeys(ctx, &vaultpb.ListKeysRequest{})
	w.check(err)
	for _, k := range all.GetItems() {
		w.keys[k.GetKind()] = k.GetName()
	}
}

// run runs a command, and returns all that it printed.
func (w kindsCluster) run(stdin, command string) (output string, ok bool) {
	env := map[string]string{
		"CONCLAVE_ADDR": w.cluster.Server("n1").Addr, "CONCLAVE_CACERT": filepath.Join(w.dir, "ca"),
		"CONCLAVE_CERT": filepath.Join(w.dir, "cert"), "CONCLAVE_KEY": filepath.Join(w.dir, "key"),
	}
	var out, errs bytes.Buffer
	code := cli.Run(w.Context(), cli.Deps{
		Stdin: strings.NewReader(stdin), Stdout: &out, Stderr: &errs, Getenv: func(name string) string { return env[name] },
		Commands: commands.With(func(e *cli.Env) []*cobra.Command { return []*cobra.Command{report.Command(e)} }),
	}, strings.Fields(command))
	if code != 0 {
		return out.String() + errs.String(), false
	}
	return out.String(), true
}

func (w kindsCluster) do(command string) string {
	w.Helper()
	output, ok := w.run("", command)
	if !ok {
		w.Fatalf("%s: %s", command, output)
	}
	return output
}

func (w kindsCluster) key(name string) *vaultpb.Key {
	w.Helper()
	reply, err := w.api.GetKey(w.Context(), &vaultpb.GetKeyRequest{Name: name})
	w.check(err)
	return reply.GetKey()
}

// TestEveryKindOfKey holds each consumer of the table of kinds to the kind's row. The AWS API and the PKCS #11 module
// have such tests in their own packages.
func TestEveryKindOfKey(t *testing.T) {
	source, target := startKinds(t), startKinds(t)
	source.createAll()
	for is := range fsm.KeyKinds() {
		t.Run(is.Name, func(t *testing.T) {
			w, name := source, source.keys[is.Name]
			if w.T, target.T = t, t; name == "" {
				t.Fatal("no key of this kind was created: add one to createAll")
			}
			w.lists(is, name)
			w.uses(is, name)
			w.servesVault(is, name)
			w.describes(is, name, target)
			w.rotates(is, name)
			w.responds(is, name)
		})
		delete(source.keys, is.Name)
	}
	if len(source.keys) > 0 {
		t.Errorf("keys whose kind has no row: %v", source.keys)
	}
}

func (w kindsCluster) lists(is *fsm.KeyKind, name string) {
	if rows := strings.Split(strings.TrimSpace(w.do("key list -o wide --kind "+is.Name)), "\n"); len(rows) != 2 ||
		!strings.HasPrefix(rows[1], name+" ") || !strings.HasSuffix(rows[1], " "+is.Name) {
		w.Errorf("key list --kind: %q", rows)
	}
	for command, member := range map[string]string{"report inventory": "kind", "report access": "key_kind"} {
		if out := w.do(command + " --prefix " + name + " -o json"); !strings.Contains(out, `"`+member+`":"`+is.Name+`"`) {
			w.Errorf("%s: %s", command, out)
		}
	}
	if out := w.do("report migration --prefix " + name + " -o json"); strings.Contains(out, `"plan":"ready"`) != is.Migrates {
		w.Errorf("report migration: %s", out)
	}
}

// uses checks that listings offer only what the cluster allows, and that it allows nothing beyond the row.
func (w kindsCluster) uses(is *fsm.KeyKind, name string) {
	offered := advice.KeyOperations(w.key(name))
	for d := range fsm.Deeds() {
		if !d.Uses() || d.Who == fsm.Nodes {
			continue
		}
		reply, err := w.api.Explain(w.Context(), &vaultpb.ExplainRequest{Action: string(d.Action), Path: name})
		w.check(err)
		if listed := is.Allows(d.Action) || offered.Has(d.Action); reply.GetAllowed() && !listed {
			w.Errorf("%s is allowed", d.Action)
		} else if offered.Has(d.Action) && !reply.GetAllowed() {
			w.Errorf("%s is offered, and refused: %s", d.Action, reply.GetReasons())
		}
	}
}

func (w kindsCluster) servesVault(is *fsm.KeyKind, name string) {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(w.cluster.CA())
	web := &http.Client{Transport: &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{w.cluster.AdminCertificate}},
	}}
	defer web.CloseIdleConnections()
	folder, base := filepath.Split(name)
	q, err := http.NewRequestWithContext(w.Context(), http.MethodGet, "https://"+w.cluster.Server("n1").Addr+"/v1/"+folder+"keys/"+base, nil)
	w.check(err)
	answer, err := web.Do(q)
	w.check(err)
	body, err := io.ReadAll(answer.Body)
	w.check(err)
	w.check(answer.Body.Close())
	if (answer.StatusCode == http.StatusOK) != is.IsVisibleTo(fsm.ProtocolVault) {
		w.Errorf("Vault's API answers %d: %s", answer.StatusCode, body)
	}
}

// describes checks that export and apply create a key of the same kind in another cluster, or none.
func (w kindsCluster) describes(is *fsm.KeyKind, name string, target kindsCluster) {
	file := w.do("export -o yaml --algorithm " + w.key(name).GetAlgorithm() + " --prefix " + name)
	if strings.Contains(file, name) != is.Described {
		w.Fatalf("export: %s", file)
	} else if !is.Described {
		return
	}
	if out, ok := w.run(file, "apply -f - --dry-run -o json"); !ok || strings.Contains(out, `"action":"update"`) {
		w.Errorf("the export does not describe the key as it is: %s", out)
	}
	out, ok := target.run(file, "apply -f - --yes -o json")
	reply, err := target.api.GetKey(w.Context(), &vaultpb.GetKeyRequest{Name: name})
	switch {
	case ok != is.Applied || (err == nil) != is.Applied:
		w.Errorf("apply: %s", out)
	case ok && reply.GetKey().GetKind() != is.Name:
		w.Errorf("apply created a key of the kind %s", reply.GetKey().GetKind())
	case ok && strings.Contains(out, is.Name+`\"`) == (is.Name == "ordinary"):
		w.Errorf("the plan must show every kind but the ordinary one: %s", out)
	case !ok && !strings.Contains(out, is.CreatedBy):
		w.Errorf("apply does not say how to create the key: %s", out)
	}
	other := "keys: [{name: " + name + ", algorithm: " + w.key(name).GetAlgorithm() + ", kind: ordinary}]"
	if out, ok := w.run(other, "apply -f - --yes"); ok != (is.Name == "ordinary") {
		w.Errorf("apply with another kind: %s", out)
	}
}

func (w kindsCluster) rotates(is *fsm.KeyKind, name string) {
	file := "keys: [{name: " + name + ", algorithm: " + w.key(name).GetAlgorithm() + ", rotate_every: 30d}]"
	if out, ok := w.run(file, "apply -f - --dry-run"); ok != (is.Rotation == fsm.RotatesByTime) {
		w.Errorf("the plan for a rotation period: %s", out)
	}
	if out, ok := w.run("", "key update "+name+" --rotate-every 30d"); ok != (is.Rotation == fsm.RotatesByTime) {
		w.Errorf("a rotation period: %s", out)
	}
	if out, ok := w.run("", "key rotate "+name); ok != (is.Rotation >= fsm.RotatesByHand) {
		w.Errorf("key rotate: %s", out)
	}
	out := w.do("bulk rotate --dry-run -o json --prefix " + name)
	if strings.Contains(out, is.WhyNotRotated()) != (is.Rotation < fsm.RotatesByHand) {
		w.Errorf("bulk rotate: %s", out)
	}
}

// responds checks that every step that incident takes succeeds, and that it advises what the row says.
func (w kindsCluster) responds(is *fsm.KeyKind, name string) {
	type step struct{ Step, State, Command string }
	var record struct {
		Steps   []step
		Unknown []string
	}
	w.check(json.Unmarshal([]byte(w.do("incident "+name+" --reason test --yes -o json")), &record))
	if len(record.Unknown) > 0 || !slices.ContainsFunc(record.Steps, func(s step) bool { return s.State == "yours" }) {
		w.Errorf("the advice is incomplete: %+v", record)
	}
	if slices.ContainsFunc(record.Steps, func(s step) bool { return s.Step == "rotate" }) != (is.Rotation >= fsm.RotatesByHand) {
		w.Errorf("the step rotate: %+v", record)
	}
	for _, r := range is.Remedies {
		if r.Command != "" && !slices.Contains(record.Steps, step{r.Step, "yours", strings.ReplaceAll(r.Command, "KEY", name)}) {
			w.Errorf("the step %s is missing: %+v", r.Step, record)
		}
	}
}

// A node of a later release may name a kind that this program does not know.
func TestAKindOfALaterRelease(t *testing.T) {
	w := startKinds(t)
	w.createAll()
	w.cluster.Server("n1").Intercept(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		reply, err := handle(ctx, req)
		if page, is := reply.(*vaultpb.ListKeysReply); is {
			for _, k := range page.GetItems() {
				k.Kind = "later"
			}
		}
		return reply, err
	})
	if out := w.do("export -o yaml"); strings.Contains(out, "k/plain") {
		t.Errorf("keys of an unknown kind are described as if they were ordinary: %s", out)
	}
	if out, ok := w.run("", "key list --kind walet"); ok || !strings.Contains(out, "kmip-object") {
		t.Errorf("a misspelt kind: %s", out)
	}
}
