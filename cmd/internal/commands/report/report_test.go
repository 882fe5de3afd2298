package report_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands"
	"github.com/conclave-vault/conclave/cmd/internal/commands/report"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// world is a cluster with people who run the command line. The administrator is "", the auditor audrey.
type world struct {
	*testing.T
	*transporttest.Cluster
	dir string
}

func newWorld(t *testing.T, users string, nodes ...fsm.NodeID) *world {
	t.Parallel()
	return worldOf(t, users, transporttest.Start(t, nodes...))
}

func worldOf(t *testing.T, users string, c *transporttest.Cluster) *world {
	w := &world{t, c, t.TempDir()}
	w.file("ca", string(w.CA()))
	w.file("message", "hello")
	people := map[string]tls.Certificate{"": w.AdminCertificate, "audrey": w.Issue(fsm.RoleAuditor, "audrey", time.Hour, 0)}
	for name := range strings.FieldsSeq(users) {
		people[name] = w.Issue(fsm.RoleUser, name, time.Hour, 0)
	}
	for name, c := range people {
		transporttest.Files(t, c, filepath.Join(w.dir, name+".crt"), filepath.Join(w.dir, name+".key"))
	}
	return w
}

func (w *world) file(name, text string) {
	if err := os.WriteFile(filepath.Join(w.dir, name), []byte(text), 0o600); err != nil {
		w.Fatal(err)
	}
}

// try runs a command, in which ~ is the directory.
func (w *world) try(who, command string) (stdout, stderr string, code int) {
	args := strings.Fields(command)
	for i := range args {
		args[i] = strings.ReplaceAll(strings.Trim(args[i], "'"), "~", w.dir)
	}
	env := map[string]string{"CONCLAVE_ADDR": w.Server("n1").Addr, "CONCLAVE_CACERT": w.dir + "/ca", "CONCLAVE_CERT": w.dir + "/" + who + ".crt", "CONCLAVE_KEY": w.dir + "/" + who + ".key"}
	var out, errs bytes.Buffer
	code = cli.Run(w.Context(), cli.Deps{
		Stdin: strings.NewReader(""), Stdout: &out, Stderr: &errs, Getenv: func(name string) string { return env[name] },
		Commands: commands.With(func(e *cli.Env) []*cobra.Command { return []*cobra.Command{report.Command(e)} }),
	}, args)
	return out.String(), errs.String(), code
}

// do runs a command for each line, and returns what the last one printed.
func (w *world) do(who, commands string) (stdout string) {
	w.Helper()
	for line := range strings.Lines(strings.TrimSpace(commands)) {
		out, stderr, code := w.try(who, line)
		if stdout = out; code != 0 {
			w.Fatalf("%s: exit code %d: %s", line, code, stderr)
		}
	}
	return stdout
}

// logged waits until the usage logs show so many uses of a key: nodes write them twice a second.
func (w *world) logged(key string, uses int) {
	c, deadline := w.Cluster.Client(nil), time.After(time.Minute)
	for tick := time.Tick(20 * time.Millisecond); ; {
		reply, err := c.ListUses(w.Context(), &vaultpb.ListUsesRequest{Key: key})
		if len(reply.GetItems()) >= uses {
			return
		}
		select {
		case <-tick:
		case <-deadline:
			w.Fatalf("the uses of %s are not in the logs: %v", key, err)
		}
	}
}

type row struct {
	Name, Status, Owner, Certainty, Who, Key, May, Through, Why, Used, Plan, Successor, Kind string
	Actions, Links, Users, Grants, Tokens, Rules, Needs, Obstacles, Commands                 []string
	Bits, Count                                                                              int
	MadeBy                                                                                   string     `json:"made_by"`
	DueWhat                                                                                  string     `json:"due_what"`
	OwnUse                                                                                   string     `json:"own_use"`
	UsedBy                                                                                   []string   `json:"used_by"`
	MustChange                                                                               []string   `json:"must_change"`
	LastUsed                                                                                 *time.Time `json:"last_used"`
}

type answer struct {
	Items   []row
	NotSeen []string `json:"not_seen"`
}

func (w *world) report(who, command string) (a answer) {
	w.Helper()
	if err := json.Unmarshal([]byte(w.do(who, "report "+command+" -o json")), &a); err != nil {
		w.Fatal(err)
	}
	return a
}

func (w *world) lines(a answer, line func(row) string, want ...string) {
	w.Helper()
	var got []string
	for _, r := range a.Items {
		got = append(got, line(r))
	}
	if diff := cmp.Diff(want, got); diff != "" {
		w.Error(diff)
	}
}

func (w *world) says(texts []string, want string) {
	w.Helper()
	if !strings.Contains(strings.Join(texts, "\n"), want) {
		w.Errorf("%q does not say %q", texts, want)
	}
}

func TestInventory(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	w := newWorld(t, "bob carl", "n1", "n2")
	w.Certified()
	w.do("", `key create pay/sign --algorithm rsa-2048 --label users=bob --link certificate=shop --purpose =cmd|calc
		key create pay/open --algorithm rsa-2048-oaep
		key create pay/coin --algorithm ecdsa-secp256k1
		key create pay/data --algorithm aes-256-gcm --rotate-every 20d
		key create pay/gone --algorithm ed25519
		key deactivate pay/gone --reason old
		key destroy pay/gone --after 40d --reason old
		grant carl sign pay
		grant carl sign payments
		token create --name bob --only-key pay/sign --ttl 1h --out ~/token`)
	w.do("bob", "sign pay/sign ~/message --addr "+w.Server("n2").Addr)
	w.logged("pay/sign", 1)

	a := w.report("audrey", "inventory --algorithm RSA-2048")
	w.lines(a, func(r row) string {
		return fmt.Sprintln(r.Name, r.Bits, r.LastUsed != nil, r.UsedBy, r.Users, r.Links, len(r.Grants), len(r.Tokens), r.Certainty[:17], r.MadeBy[:10])
	}, "pay/open 112 false [] [] [] 1 0 no use in the usa soft token\n", "pay/sign 112 true [bob] [bob] [certificate=shop] 1 1 by the usage logs soft token\n")
	if len(a.NotSeen) != 1 {
		t.Errorf("an auditor sees all of the catalog, but: %q", a.NotSeen)
	}
	for _, prefix := range []string{"", "conclave", "conclave/"} {
		w.lines(w.report("audrey", "inventory --algorithm ecdsa-p256 --prefix="+prefix), func(r row) string { return r.OwnUse[:12] }, "an authority")
	}

	due := func(r row) string { return r.Name + " " + r.DueWhat }
	w.lines(w.report("audrey", "inventory --prefix pay --due 10d"), due)
	w.lines(w.report("audrey", "inventory --prefix pay --due 30d"), due, "pay/data rotation")
	w.lines(w.report("audrey", "inventory --prefix pay --due 50d"), due, "pay/data rotation", "pay/gone destruction")
	w.file("ours", strings.NewReplacer("2030-12-31", "2020-12-31", "2035-12-31", "2021-12-31").Replace(w.do("", "report strengths -o json")))
	w.lines(w.report("audrey", "inventory --prefix pay --due 0 --strengths ~/ours"), func(r row) string { return due(r) + " " + r.Status },
		"pay/open algorithm disallowed disallowed", "pay/sign algorithm disallowed disallowed")

	cells, err := csv.NewReader(strings.NewReader(w.do("audrey", "report inventory --prefix pay/sign --csv"))).ReadAll()
	if err != nil || len(cells) != 2 || cells[1][slices.Index(cells[0], "purpose")] != "'=cmd|calc" {
		t.Errorf("CSV: %q, %v", cells, err)
	}

	a = w.report("bob", "inventory")
	w.lines(a, func(r row) string { return r.Name + " " + r.Certainty[:14] }, "pay/sign by the catalog")
	for _, gap := range []string{"keys that bob may not read", "grants of others", "API tokens", "who used the keys"} {
		w.says(a.NotSeen, gap)
	}
	w.says(w.report("audrey", "inventory --patience 0").NotSeen, "took too long")
	w.do("", "deny auditor/audrey get pay/coin")
	w.says(w.report("audrey", "inventory").NotSeen, "keys that auditor/audrey may not read")
	w.Down("n2")
	a = w.report("audrey", "inventory --prefix pay/open")
	w.says(a.NotSeen, "uses on node n2")
	w.says([]string{a.Items[0].Certainty}, "by the catalog")
	w.lines(w.report("audrey", "access --prefix pay/sign --who bob"), func(r row) string { return r.Used }, "unknown", "unknown", "unknown")

	for _, wrong := range []string{"inventory --algorithm rsa-20", "inventory --due soon", "inventory --csv -o json", "inventory --strengths ~/message", "access --by team", "access --action create", "access --who a/"} {
		if _, _, code := w.try("", "report "+wrong); code != 2 {
			t.Errorf("%s: exit code %d", wrong, code)
		}
	}
}

func TestAnAuthorityIsDueWhenItsCertificateEnds(t *testing.T) {
	w := newWorld(t, "", "n1")
	w.do("", `ca create pki/root --subject CN=Root --life 50d
		ca create pki/soon --parent pki/root --subject CN=Soon --life 20d
		ca create pki/retired --parent pki/root --subject CN=Retired --life 20d
		key deactivate pki/retired --reason old`)
	due := func(r row) string { return r.Name + " " + r.DueWhat }
	w.lines(w.report("audrey", "inventory --prefix pki --due 10d"), due)
	w.lines(w.report("audrey", "inventory --prefix pki --due 30d"), due, "pki/soon end of certificate")
	w.lines(w.report("audrey", "inventory --prefix pki --due 60d"), due, "pki/root end of certificate", "pki/soon end of certificate")
}

// TestPagesAreStreamed: what was read is printed before the next page is asked for, and a list that breaks off is no valid JSON.
func TestPagesAreStreamed(t *testing.T) {
	w := newWorld(t, "")
	for i := range 5 {
		w.do("", fmt.Sprintf("key create k%d --algorithm hmac-sha256", i))
	}
	var breaks atomic.Bool
	var asked atomic.Int32
	w.Server("n1").Intercept(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		switch q := req.(type) {
		case *vaultpb.WhoCanRequest:
			asked.Add(1)
		case *vaultpb.ListKeysRequest:
			if q.PageSize = 2; breaks.Load() && q.GetPageToken() != "" {
				q.PageToken = "nonsense"
			}
		}
		return handle(ctx, req)
	})
	w.lines(w.report("audrey", "inventory --prefix k"), func(r row) string { return r.Name }, "k0", "k1", "k2", "k3", "k4")
	if a := w.report("audrey", "access --prefix k --action mac"); len(a.Items) != 5 || asked.Load() != 1 {
		t.Errorf("%d lines about five keys with the same rules took %d questions", len(a.Items), asked.Load())
	}
	breaks.Store(true)
	if out, _, code := w.try("audrey", "report inventory --prefix k -o json"); code == 0 || !strings.Contains(out, `"k1"`) || json.Valid([]byte(out)) {
		t.Errorf("exit code %d after %s", code, out)
	}
}

// TestAccessIsTheClustersAnswer asks Explain about every person, key and action, in calls that meet the conditions and calls that do not.
func TestAccessIsTheClustersAnswer(t *testing.T) {
	w := newWorld(t, "bob carl dora emil fay gus")
	w.do("", `class create gold --from standard
		key create pay/a --algorithm ed25519 --label users=bob,carl
		key create pay/b --algorithm ed25519 --label users=bob,carl
		key create pay/b/c --algorithm ed25519
		key create pay/d --algorithm ed25519 --class gold
		key create pay/e --algorithm ed25519
		key create payments --algorithm ed25519
		key create pay/data --algorithm aes-256-gcm --label users=fay
		group add team carl dora gus
		grant @team sign,encrypt pay
		deny carl sign pay/b
		deny @team user class:gold
		grant emil user pay --from 10.1.0.0/16
		grant emil verify class:gold
		deny bob sign pay/a --from 10.2.0.0/16
		grant fay security-officer *
		grant bob security-officer pay/b
		grant bob decrypt pay --context tenant=a
		grant dora operator,export pay --factor
		deny fay rotate,decrypt pay/data
		client-cert revoke --role user --name gus --reason left --yes`)
	w.do("bob", "deny fay suspend pay/b\n deny dora sign pay/b/c\n sign pay/b ~/message\n sign pay/b ~/message")
	w.do("", "request require destroy 1")
	w.logged("pay/b", 2)

	may, rank := map[[3]string]string{}, map[string]int{"no": 1, "sometimes": 2, "yes": 3}
	people := strings.Fields("bob carl dora emil fay gus auditor/audrey")
	for _, r := range w.report("audrey", "access --prefix pay").Items {
		for _, action := range r.Actions {
			if at := [3]string{r.Who, r.Key, action}; rank[r.May] > rank[may[at]] {
				may[at] = r.May
			}
		}
		if !slices.Contains(people, r.Who) {
			people = append(people, r.Who)
		}
	}
	c, seen := w.Cluster.Client(nil), map[string]int{}
	for _, key := range strings.Fields("pay/a pay/b pay/b/c pay/d pay/e payments pay/data") {
		actions := "get rotate suspend destroy sign verify"
		if key == "pay/data" {
			actions = "get rotate suspend destroy encrypt decrypt datakey rewrap"
		}
		for _, who := range people {
			for action := range strings.FieldsSeq(actions) {
				allowed := 0
				for _, call := range []*vaultpb.ExplainRequest{{From: "10.1.0.1", Factor: true, Context: map[string]string{"tenant": "a"}}, {From: "10.2.0.1"}} {
					call.As, call.Path, call.Action = who, key, action
					reply, err := c.Explain(t.Context(), call)
					if err != nil {
						t.Fatal(err)
					}
					if reply.GetAllowed() {
						allowed++
					}
				}
				got, want := may[[3]string{who, key, action}], []string{"no", "sometimes", "yes"}[allowed]
				if seen[got]++; got != want && (got != "" || want != "no") {
					t.Errorf("%s %s %s: the report says %q, the cluster %q", who, action, key, got, want)
				}
			}
		}
	}
	if len(seen) != 4 {
		t.Errorf("not every answer occurs: %v", seen)
	}

	use := func(r row) string { return fmt.Sprintln(r.Who, r.Key, r.May, r.Used, r.Count, len(r.Rules)) }
	w.lines(w.report("audrey", "access --who bob --action sign"), use, "bob pay/a sometimes no 0 1\n", "bob pay/b yes yes 2 0\n")
	w.lines(w.report("audrey", "access --who carl --prefix pay/a --action sign,verify"), func(r row) string { return r.Kind + " " + r.Used }, "use no", "use no", "public unknown")
	w.lines(w.report("audrey", "access --who bob --unused --action sign"), use, "bob pay/a sometimes no 0 1\n")
	w.lines(w.report("audrey", "access --who @team --prefix pay/e --action sign"), use, "carl pay/e yes no 0 1\n", "dora pay/e yes no 0 1\n", "gus pay/e no no 0 1\n")
	w.lines(w.report("audrey", "access --who bob --action grant.change"), func(r row) string { return r.Key + " " + r.Why }, "* only pay/b")
	w.says(w.report("audrey", "access --who fay --prefix pay/e --action destroy").Items[0].Needs, "approval")
	if a := w.report("audrey", "access --by person"); !slices.IsSortedFunc(a.Items, func(a, b row) int { return strings.Compare(a.Who, b.Who) }) {
		t.Error("--by person is not by person")
	}
	a := w.report("bob", "access --who carl --action sign")
	w.says(a.NotSeen, "bob does not oversee them")
	if len(a.Items) == 0 || slices.ContainsFunc(a.Items, func(r row) bool { return !strings.HasPrefix(r.Key, "pay/b") }) {
		t.Errorf("the officer of pay/b sees %v", a.Items)
	}
}

// TestThePlanCanBeCarriedOut follows its commands. Afterwards those can use the successors who could use the old keys, and nobody else.
func TestThePlanCanBeCarriedOut(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	w := newWorld(t, "bob carl dora")
	w.do("", `class create old --from standard --algorithm ecdsa-p256
		key create m/sign --algorithm ed25519 --label users=bob --link certificate=shop
		key limit m/sign --ops 100 --per 24h
		key create m/agree --algorithm ecdh-p256 --label users=bob,carl
		key create m/narrow --algorithm ecdsa-p256 --class old
		key create m/past --algorithm ecdsa-p256
		key deactivate m/past --reason old
		key create m/paused --algorithm ecdsa-p256
		key suspend m/paused --reason doubt
		key create m/safe --algorithm aes-256-gcm
		grant dora derive m
		deny carl derive m/agree`)
	w.do("", "sign m/sign ~/message")
	w.logged("m/sign", 1)
	plan := func(r row) string { return r.Name + " " + r.Successor + " " + r.Plan }
	a := w.report("audrey", "migration --prefix m/")
	w.lines(a, plan, "m/agree ml-kem-768 blocked", "m/narrow ml-dsa-65 blocked", "m/past ml-dsa-65 retired", "m/paused ml-dsa-65 blocked", "m/sign ml-dsa-65 ready")
	w.says(a.Items[1].Obstacles, "class old does not allow")
	w.says([]string{fmt.Sprint(a.Items[4].MustChange)}, "bob certificate=shop]")
	w.says(a.Items[4].MustChange, "administrator/")
	if manifest := w.do("audrey", "report migration --prefix m/ --manifest"); strings.Contains(manifest, "m/agree") || !strings.Contains(manifest, "operations: 100") {
		t.Errorf("the manifest has a key that lacks its deny, or has lost a limit:\n%s", manifest)
	}
	for _, command := range slices.Concat(a.Items[0].Commands, a.Items[4].Commands) {
		command, file, redirected := strings.Cut(strings.TrimPrefix(command, "conclave "), " > ")
		if strings.HasPrefix(command, "key deactivate") {
			continue
		}
		if out := w.do("", strings.Replace(command, "-f ", "--yes -f ~/", 1)); redirected {
			w.file(file, out)
		}
	}
	for question, want := range map[string]bool{"bob sign m/sign/ml-dsa-65": true, "bob decapsulate m/agree/ml-kem-768": true, "dora decapsulate m/agree/ml-kem-768": true, "carl decapsulate m/agree/ml-kem-768": false} {
		who, what, _ := strings.Cut(question, " ")
		if _, stderr, code := w.try(who, "can-i "+what); (code == 0) != want {
			t.Errorf("%s: exit code %d: %s", question, code, stderr)
		}
	}
	w.lines(w.report("audrey", "migration --prefix m/ --algorithm ed25519,ecdh"), plan, "m/agree ml-kem-768 begun", "m/sign ml-dsa-65 begun")

	w.Server("n1").Intercept(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		reply, err := handle(ctx, req)
		if nodes, ok := reply.(*vaultpb.ListNodesReply); ok {
			nodes = proto.CloneOf(nodes)
			nodes.Items[0].Algorithms, nodes.Items[0].Lacks = nil, []*vaultpb.Lack{{Algorithm: "ml-dsa-65", Why: "no mechanism"}}
			reply = nodes
		}
		return reply, err
	})
	w.says(w.report("audrey", "migration --prefix m/sign").Items[0].Obstacles, "cannot do ml-dsa-65: no mechanism")
}

// TestAPlanIsForItsKeyAlone: its commands must not make the successors of keys whose names begin alike.
func TestAPlanIsForItsKeyAlone(t *testing.T) {
	w := newWorld(t, "")
	w.do("", `key create m/sign --algorithm ed25519
		key create m/signer --algorithm ed25519
		key create m/sign/eu --algorithm ed25519`)
	command, _, _ := strings.Cut(strings.TrimPrefix(w.report("audrey", "migration --prefix m/").Items[0].Commands[0], "conclave "), " > ")
	if manifest := w.do("audrey", command); strings.Count(manifest, "/ml-dsa-65") != 1 || !strings.Contains(manifest, "m/sign/ml-dsa-65") {
		t.Errorf("%s:\n%s", command, manifest)
	}
	for _, wrong := range []string{"m/sig", "m/sig --manifest", "m/sign --prefix m/"} {
		if out, _, code := w.try("audrey", "report migration "+wrong); code == 0 {
			t.Errorf("%s: %s", wrong, out)
		}
	}
}

// TestADenyInOneContextForbidsEveryExport: an exported key works in all contexts. Other conditions still count.
func TestADenyInOneContextForbidsEveryExport(t *testing.T) {
	w := newWorld(t, "bob carl")
	w.do("", `key create pay/data --algorithm aes-256-gcm --exportable
		grant bob export,decrypt pay
		grant carl export pay
		deny bob decrypt pay --context tenant=a
		deny carl decrypt pay --context tenant=a --from 10.1.0.0/16`)
	if _, _, code := w.try("bob", "can-i export pay/data"); code == 0 {
		t.Error("bob may export")
	}
	may := func(r row) string { return fmt.Sprint(r.Actions, r.May) }
	w.lines(w.report("audrey", "access --who bob --action decrypt,export"), may, "[decrypt]sometimes", "[export]no")
	w.lines(w.report("audrey", "access --who carl --action export"), may, "[export]sometimes")
}

// TestAKeysOwnGrantCostsFewQuestions: only the actions that it gives are asked about again.
func TestAKeysOwnGrantCostsFewQuestions(t *testing.T) {
	w := newWorld(t, "bob")
	var asked atomic.Int32
	w.Server("n1").Intercept(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		switch req.(type) {
		case *vaultpb.WhoCanRequest, *vaultpb.ExplainRequest:
			asked.Add(1)
		}
		return handle(ctx, req)
	})
	questions := func(key string) int32 {
		w.do("", "key create "+key+" --algorithm ed25519\n grant bob sign "+key)
		asked.Store(0)
		w.report("audrey", "access --prefix k")
		return asked.Load()
	}
	if one, two := questions("k1"), questions("k2"); two-one != 2 {
		t.Errorf("one key takes %d questions, and two take %d", one, two)
	}
}

func TestATangKeyIsUsedByItsNetworksAlone(t *testing.T) {
	w := newWorld(t, "bob")
	w.do("", "grant bob derive,sign tang")
	_, err := w.Client(nil).CreateKey(t.Context(), &vaultpb.CreateKeyRequest{
		Name: "tang/db", Algorithm: "ecdh-p256", TangNetworks: []string{"127.0.0.0/8"},
	})
	if err != nil {
		t.Fatal(err)
	}
	if out := w.do("audrey", "report access --csv"); !strings.Contains(out, "anyone in 127.0.0.0/8") || strings.Contains(out, ",bob,use,") {
		t.Errorf("the rights are:\n%s", out)
	}
	if out := w.do("audrey", "report migration --csv"); !strings.Contains(out, "it serves Tang") {
		t.Errorf("the plan is:\n%s", out)
	}
}

func TestAWalletsApproversAreListedForThatWalletAlone(t *testing.T) {
	w := newWorld(t, "tara tom")
	w.file("first.yaml", "{period: 1h, approvers: {group: first, count: 1}}")
	w.file("second.yaml", "{period: 1h, approvers: {group: second, count: 1}}")
	w.do("", `group add first tara
		group add second tom
		wallet create a --chain ethereum --rules ~/first.yaml
		key create b --algorithm ed25519
		wallet create c --chain ethereum --rules ~/second.yaml`)
	for who, wallet := range map[string]string{"tara": "a", "tom": "c"} {
		w.lines(w.report("audrey", "access --who "+who), func(r row) string { return r.Key }, wallet)
	}
}
