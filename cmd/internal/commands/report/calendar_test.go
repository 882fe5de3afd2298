package report_test

import (
	"context"
	"encoding/csv"
	"encoding/json"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/health/calendar"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

const day = 24 * time.Hour

// entriesAt returns the entries of a kind and a name as the calendar will have them after some time, by date.
func (w *world) entriesAt(after time.Duration, kind calendar.Kind, name string) []calendar.Entry {
	c := calendar.Calendar{State: w.Node("n1").Replica.State(), Now: fsm.TimeOf(time.Now().Add(after))}
	all := slices.SortedFunc(c.Within(fsm.MaxPeriod), calendar.Compare)
	return slices.DeleteFunc(all, func(e calendar.Entry) bool { return e.Kind != kind || e.Name != name })
}

// follow runs the command of the first such entry, with its placeholders filled in.
func (w *world) follow(who string, after time.Duration, kind calendar.Kind, name string) calendar.Entry {
	w.Helper()
	entries := w.entriesAt(after, kind, name)
	if len(entries) == 0 || entries[0].Command() == "" {
		w.Fatalf("the calendar has no command for the %s of %s: %v", kind, name, entries)
	}
	w.do(who, strings.NewReplacer("conclave ", "", "FILE", "~/next-"+name, "FOLDER", "~/next", "CERTIFICATE", "~/bob.crt",
		"TIME", inDays(50)).Replace(entries[0].Command()))
	return entries[0]
}

func inDays(n time.Duration) string { return time.Now().Add(n * day).UTC().Format(time.RFC3339) }

// called records a use of a credential.
func (w *world) called(id string) {
	w.Helper()
	record := w.Node("n1").Replica.State().CertificateRecord(id)
	who := w.Admin
	who.ID = fsm.ActorOf(w.ID, record.Role, record.Name)
	who.Credential = record.Credential
	calls := w.Node("n1").Calls
	calls.Note(who, netip.MustParseAddr("10.1.0.7"))
	if err := calls.Report(w.Context()); err != nil {
		w.Fatal(err)
	}
}

func TestCalendarReplacementsKeepTheTerms(t *testing.T) {
	w := newWorld(t, "bob")
	const limits = " --from 10.1.0.0/16 --from 10.2.0.0/16 --only-key a --only-key b"
	for _, tc := range []struct {
		name, create string
		kind         calendar.Kind
		after        time.Duration
	}{
		{"shop", "token create --ttl 36h --max-ttl 1y --bind-to ~/bob.crt" + limits, calendar.TokenLimit, 0},
		{"fixed", "token create --role auditor --ttl 90m", calendar.Token, 0},
		{"s3", "aws credential create --ttl 100d" + limits, calendar.AWSCredential, 0},
		{"expired", "token create --ttl 7d --max-ttl 20d", calendar.Token, 21 * day},
		{"app", "client-cert issue --role user --ttl 398d", calendar.Certificate, 399 * day},
	} {
		w.do("", tc.create+" --name "+tc.name+" --out ~/"+tc.name)
		w.called(w.entriesAt(0, tc.kind, tc.name)[0].ID)
		e := w.follow("", tc.after, tc.kind, tc.name)
		if strings.HasSuffix(e.Command(), " --returning") != (tc.after > 0) {
			t.Errorf("after %s: %s", tc.after, e.Command())
		}
		both := w.Node("n1").Replica.State().CredentialsOf(fsm.ActorOf(w.ID, e.Role, e.Name), fsm.TimeOf(time.Now()))
		if len(both) != 2 {
			t.Fatalf("%s leaves %d credentials", e.Command(), len(both))
		}
		life := func(c *fsm.Certificate) time.Duration { return c.NotAfter.Sub(c.NotBefore).Round(time.Minute) }
		if life(both[0]) != life(both[1]) || (tc.kind != calendar.Certificate && !cmp.Equal(both[0].Token.Terms, both[1].Token.Terms)) {
			t.Errorf("%s changes the terms: %+v, %+v", e.Command(), both[0], both[1])
		}
	}
}

func TestCalendarCommandsRenewCredentials(t *testing.T) {
	w := newWorld(t, "")
	transporttest.Files(t, w.Issue(fsm.RoleUser, "kim", 2*day, 88*day), w.dir+"/kim.crt", w.dir+"/kim.key")
	if e := w.follow("kim", 0, calendar.Certificate, "kim"); e.Alert != calendar.ClientsEnding {
		t.Errorf("before the renewal: %+v", e)
	}
	if all := w.entriesAt(0, calendar.Certificate, "kim"); len(all) != 2 || all[0].Alert != "" || all[0].Command() != "" {
		t.Errorf("after the renewal: %+v", all)
	}

	w.do("", "token create --name shop --ttl 7d --max-ttl 1y --out ~/shop")
	if e := w.follow("", 0, calendar.Token, "shop"); e.Command() != "conclave token renew "+e.ID {
		t.Errorf("a renewable token: %s", e.Command())
	}

	// An AWS credential is announced until it is revoked.
	w.do("", "aws credential create --name s3 --ttl 20d --out ~/old\naws credential create --name s3 --out ~/new")
	for _, e := range w.entriesAt(0, calendar.AWSCredential, "s3") {
		w.called(e.ID)
	}
	w.follow("", 0, calendar.AWSCredential, "s3")
	if all := w.entriesAt(0, calendar.AWSCredential, "s3"); len(all) != 1 || all[0].Alert != "" {
		t.Errorf("after the revocation: %+v", all)
	}

	w.Certified()
	w.do("", "kmip client filer --out ~/filer --for appliance")
	if e := w.follow("", 0, calendar.Certificate, "filer"); e.Command() != "conclave help kmip" {
		t.Errorf("an appliance cannot run: %s", e.Command())
	}
}

func TestCalendarCommandsPostponeDates(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	w := newWorld(t, "bob")
	w.do("", `class create brief --originator-period 40d
		key create period --algorithm ed25519 --class brief
		key create paused --algorithm ed25519 --class brief
		key suspend paused --reason test
		key create dated --algorithm ed25519 --deactivate-at `+inDays(10)+`
		key create doomed --algorithm ed25519
		key deactivate doomed --reason old
		key destroy doomed --reason old
		grant bob sign dated --review-after 10d`)
	for name, kind := range map[string]calendar.Kind{
		"period": calendar.Deactivation, "dated": calendar.Deactivation, "doomed": calendar.Destruction,
		"bob on dated": calendar.Grant,
	} {
		vaulttest.AwaitTick()
		before := w.follow("", 0, kind, name)
		for _, e := range w.entriesAt(0, kind, name) {
			if !e.Renews && !e.At.After(before.At) {
				t.Errorf("%s leaves %+v", before.Command(), e)
			}
		}
	}
	if e := w.follow("", 0, calendar.Deactivation, "paused"); e.Command() != "conclave help key-stopped" {
		t.Errorf("a suspended key: %s", e.Command())
	}
	w.says([]string{w.do("", "report calendar -o json")}, `"run_by":"a reviewer to whom the grant does not apply"`)
}

func TestCalendarAdvisesNoRotationThatLeavesTheAlert(t *testing.T) {
	w := newWorld(t, "")
	for name, remedy := range map[string]string{
		"longer":  "class update longer --originator-period 90d --reason test",
		"own":     "key update own --rotate-every 10d",
		"rolling": "class update rolling --rotate-every 10d --publish-before 2d",
	} {
		w.do("", "class create "+name+" --originator-period 20d\nkey create "+name+" --algorithm ed25519 --class "+name)
		k := w.Node("n1").Replica.State().KeyRecord(fsm.KeyName(name))
		w.Propose(fsm.RecordUse{Node: "n1", Versions: []fsm.UsedVersion{{Key: k.ID, Version: 1, At: k.CreatedAt}}})
		if e := w.follow("", 0, calendar.Deactivation, name); e.Alert != calendar.KeysEnding || e.Command() != "conclave help key-stopped" {
			t.Errorf("%s: %+v", e.Command(), e)
		}
		w.do("", remedy)
		if e := w.entriesAt(0, calendar.Deactivation, name)[0]; e.Alert == calendar.KeysEnding {
			t.Errorf("%s leaves %+v", remedy, e)
		}
	}
}

func TestCalendarSendsExpiredApproversToTheirTopic(t *testing.T) {
	w := newWorld(t, "")
	const topic = "conclave help approvers-expired"
	approves := map[string]bool{"olga": true, "otto": true, "kim": false}
	for name := range approves {
		w.Issue(fsm.RoleUser, name, 10*day, 0)
		w.called(w.entriesAt(0, calendar.Certificate, name)[0].ID)
		w.do("", "group add of-"+name+" "+name)
	}
	next := w.Cluster.Cluster.Client(fsm.RoleUser, "olga") // the group knows her by a certificate that she has not used yet
	w.do("", "group add of-olga olga="+next.Serial)
	w.do("", "class create guarded --approval destroy:1:of-otto")
	w.Propose(fsm.RequireApproval{Rule: fsm.Approval{Operation: "grant", Quorum: 1, Groups: []string{"of-olga"}}})
	for name, want := range approves {
		valid := w.entriesAt(0, calendar.Certificate, name)[0].Command()
		expired := w.entriesAt(11*day, calendar.Certificate, name)[0].Command()
		if valid != "conclave client-cert renew" || (expired == topic) != want {
			t.Errorf("%s: first %q, then %q", name, valid, expired)
		}
	}
}

func TestCalendarHelpTopicsExist(t *testing.T) {
	w := newWorld(t, "")
	for _, kind := range []calendar.Kind{
		calendar.ExternalCA, calendar.Administrators, calendar.Approvers, calendar.ClusterCA, calendar.NodeCertificate,
		calendar.HostCertificate, calendar.Disk, calendar.UsageLog, calendar.CA, calendar.Root, calendar.RecipientEnd,
		calendar.CARenewal,
		calendar.VersionLimit, calendar.Capacity,
	} {
		command := calendar.Entry{Kind: kind, Past: true}.Command()
		topic, isHelp := strings.CutPrefix(command, "conclave help ")
		if _, stderr, code := w.try("", "help "+topic); !isHelp || code != 0 {
			t.Errorf("%s: %q: %s", kind, command, stderr)
		}
	}
}

func TestCalendarFormats(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	w := newWorld(t, "bob", "n1", "n2", "n3")
	w.Certified()
	w.Issue(fsm.RoleUser, "kim", 2*day, 88*day)
	w.called(w.entriesAt(0, calendar.Certificate, "kim")[0].ID)
	const create = "token create --role user --name shop --ttl 7d --max-ttl 200d --from 10.1.0.0/16 --only-key shop/orders --out "
	w.do("", create+"~/shop")
	w.do("", "class create brief --rotate-every 10d --originator-period 20d\nkey create rotating --algorithm aes-256-gcm --class brief")
	w.Server("n1").Intercept(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		if q, is := req.(*vaultpb.ListCalendarRequest); is {
			q.PageSize /= 5000 // pages of two
		}
		return handle(ctx, req)
	})

	table := w.do("audrey", "report calendar --within 1y")
	tooWide := func(line string) bool { return len(line) > 80 }
	if slices.ContainsFunc(strings.Split(table, "\n"), tooWide) || strings.Count(table, "RENEWS") != 1 {
		t.Errorf("the table must have one heading, and fit 80 columns:\n%s", table)
	}
	w.says([]string{table}, "used from 10.1.0.7; the holder runs:\n    conclave client-cert renew\n")
	w.says([]string{table}, "yes     rotating v1\n")
	w.says([]string{strings.ReplaceAll(table, "\\\n      ", "")}, create+"FILE\n")
	w.says([]string{w.do("audrey", "report calendar --within 1y -o wide")}, create+"FILE\n")
	if short := w.do("audrey", "report calendar --needs-work"); strings.Contains(short, "rotating") || strings.Contains(short, "max-ttl") {
		t.Errorf("the work of 90 days is:\n%s", short)
	}
	rows, err := csv.NewReader(strings.NewReader(w.do("audrey", "report calendar --alert clients-ending --csv"))).ReadAll()
	if err != nil || len(rows) != 2 || rows[1][slices.Index(rows[0], "name")] != "kim" {
		t.Errorf("the CSV is %q: %v", rows, err)
	}
	w.says([]string{w.do("audrey", "report calendar --alert keys-ending -o json")}, `"partial":false,"silent_nodes":[],"not_seen":[]`)

	w.Down("n3")
	out, stderr, code := w.try("bob", "report calendar -o json")
	var a answer
	if err := json.Unmarshal([]byte(out), &a); err != nil || code != 0 || len(a.NotSeen) != 2 {
		t.Errorf("exit code %d, %v: %s", code, err, out)
	}
	w.lines(a, func(r row) string { return r.Kind + " " + r.Name }, "certificate bob")
	w.says([]string{stderr}, "not seen: the dates of anything that you may not read\nnot seen: the dates of node n3")
}

func TestCalendarErrors(t *testing.T) {
	w := newWorld(t, "")
	for flag, want := range map[string]string{"--within 0": "longer than zero", "--within 101y": "100 years", "--alert x": "no alert"} {
		if out, stderr, code := w.try("", "report calendar "+flag); out != "" || code != 2 || !strings.Contains(stderr, want) {
			t.Errorf("%s: exit code %d: %s%s", flag, code, out, stderr)
		}
	}
	w.Server("n1").Intercept(func(context.Context, any, *grpc.UnaryServerInfo, grpc.UnaryHandler) (any, error) {
		return nil, status.Error(codes.Unimplemented, "unknown method")
	})
	out, stderr, code := w.try("", "report calendar")
	if out != "" || code == 0 || !strings.Contains(stderr, "upgrade nodes before clients") {
		t.Errorf("an older node: exit code %d: %s%s", code, out, stderr)
	}
}
