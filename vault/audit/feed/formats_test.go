package feed_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/google/go-cmp/cmp"

	"github.com/conclave-vault/conclave/vault/audit/feed"
	"github.com/conclave-vault/conclave/vault/audit/feed/ocsf"
	"github.com/conclave-vault/conclave/vault/audit/feed/syslog"
	"github.com/conclave-vault/conclave/vault/audit/feed/webhook"
)

const forgery = "\"},\"status_id\":1,\"x\":{\"\n<109>1 é\u202e <!channel> @all [a](b)"

func samples() []feed.Record {
	raised := feed.Record{
		Type: feed.Alert, ID: "b00t/12", Sequence: new(uint64(12)), Action: feed.Raised, Subject: "node-alone", SubjectID: "n1/node-alone/1800000000000", Severity: "critical",
		Reason: "the node reaches no leader", Detail: "it soon uses no key", Next: "conclave status",
	}
	cleared, forged := raised, raised
	cleared.ID, cleared.Sequence, cleared.Action = "b00t/13", new(uint64(13)), feed.Cleared
	forged.ID, forged.Sequence, forged.Severity, forged.Reason = "b00t/14", new(uint64(14)), "warning", forgery
	all := []feed.Record{
		{Type: feed.Event, ID: "e0", Leaf: new(uint64(0)), Index: 3, Action: "key.create", Actor: "administrator/ada", Subject: "key/pay", SubjectID: "k1", Version: 1, To: "active", RequestID: "r1", Detail: "ed25519"},
		{Type: feed.Event, ID: "e1", Leaf: new(uint64(1)), Index: 4, Action: "key.suspend", Actor: "administrator/ada", Subject: "key/pay", From: "active", To: "suspended", Reason: forgery},
		{Type: feed.Event, ID: "e2", Leaf: new(uint64(2)), Index: 5, Action: "key.destroy", Actor: "administrator/ada", Subject: "key/pay"},
		{
			Type: feed.Use, ID: "b00t/7", Sequence: new(uint64(7)), Index: 3, Action: "key.sign", Outcome: "done", Actor: "user/till", Credential: "0a1b", Factors: "certificate", Door: "grpc",
			Address: "10.0.0.9:50123", Subject: "key/pay", SubjectID: "k1", Version: 1, Class: "critical", Bytes: 32, RequestID: "r2",
		},
		{Type: feed.Use, ID: "b00t/8", Sequence: new(uint64(8)), Action: "key.sign", Outcome: "withheld", Actor: "user/till", Address: "[fe80::1%eth0]:1", Withholds: 7},
		{Type: feed.Use, ID: "b00t/9", Sequence: new(uint64(9)), Action: "log.list", Outcome: "done", Actor: "auditor/audrey", Address: "10.0.0.8"},
		{Type: feed.Refusal, ID: "b00t/10", Sequence: new(uint64(10)), Action: "handshake", Outcome: "refused", Door: "api", Address: "@", Missing: 40, Reason: "no certificate"},
		{Type: "of-a-later-release", ID: "b00t/11", Action: "never.heard-of"},
		{Type: feed.Notice, Action: "feed.begun", Reason: "there is no cursor"},
		raised, cleared, forged,
	}
	for i := range all {
		all[i].Time, all[i].Cluster, all[i].Node = time.Unix(1_800_000_000+int64(i), 123_456_789).UTC(), "0195f3a2-cluster", "n1"
	}
	return all
}

func ocsfLine(b []byte, r feed.Record) ([]byte, error) { return ocsf.Append(b, r), nil }

// FuzzARecordIsWhatItsTagsSay sets every field, so one that is new cannot be forgotten.
func FuzzARecordIsWhatItsTagsSay(f *testing.F) {
	for _, text := range []string{"", "plain", forgery, "\xff", "\x7f", "&", "\\", "\U0001F511"} {
		f.Add(text, uint32(len(text)))
	}
	f.Fuzz(func(t *testing.T, text string, n uint32) {
		r := feed.Record{Time: time.Unix(int64(n), int64(n)).UTC()}
		for field, v := range reflect.ValueOf(&r).Elem().Fields() {
			switch own := uint64(n) * uint64(field.Offset); {
			case text == "" || field.Name == "Time":
			case v.Kind() == reflect.String:
				v.SetString(field.Name + text)
			case v.Kind() == reflect.Bool:
				v.SetBool(true)
			case v.Kind() == reflect.Pointer:
				v.Set(reflect.ValueOf(&own))
			default:
				v.SetUint(own)
			}
		}
		marshalled, err := json.Marshal(r)
		line := feed.JSON(nil).Record(&r)
		var got, want any
		must(t, errors.Join(err, json.Unmarshal(marshalled, &want), json.Unmarshal(line, &got)))
		if diff := cmp.Diff(want, got); diff != "" || bytes.ContainsFunc(line, func(c rune) bool { return c < ' ' || c > '~' }) {
			t.Errorf("%q: %s", line, diff)
		}
	})
}

// BenchmarkEncode is what one use costs for one receiver.
func BenchmarkEncode(b *testing.B) {
	for name, encode := range map[string]func([]byte, feed.Record) ([]byte, error){"ocsf": ocsfLine, "syslog": syslog.Append} {
		b.Run(name, func(b *testing.B) {
			use, line := samples()[3], []byte(nil)
			for b.ReportAllocs(); b.Loop(); {
				line, _ = encode(line[:0], use)
			}
		})
	}
}

// TestGoldenFormats: people's parsers and rules depend on every byte. UPDATE=1 writes the files anew.
func TestGoldenFormats(t *testing.T) {
	lines := func(encode func([]byte, feed.Record) ([]byte, error)) (all [][]byte) {
		for _, r := range samples() {
			line, err := encode(nil, r)
			must(t, err)
			all = append(all, line)
		}
		return all
	}
	chat, _, err := webhook.Chat(nil, slices.DeleteFunc(samples(), func(r feed.Record) bool { return r.Type != feed.Alert }))
	must(t, err)
	for name, all := range map[string][][]byte{"ocsf": lines(ocsfLine), "syslog": lines(syslog.Append), "chat": {chat}} {
		path, got := filepath.Join("testdata", name+".golden"), append(bytes.Join(all, []byte("\n")), '\n')
		if os.Getenv("UPDATE") != "" {
			must(t, os.WriteFile(path, got, 0o644))
		}
		want, err := os.ReadFile(path)
		must(t, err)
		if diff := cmp.Diff(string(want), string(got)); diff != "" {
			t.Errorf("%s: %s", name, diff)
		}
	}
	golden, err := os.ReadFile("testdata/ocsf.golden")
	must(t, err)
	for line := range bytes.Lines(golden) {
		conforms(t, line)
	}
}

// Facts of OCSF 1.4.0 without profiles: of each class and object the attributes that we use, with their types, and all that are required (!).
// Of those marked ? at least one is needed.
const baseAttributes = `activity_id:int! category_uid:int! class_uid:int! type_uid:int! severity_id:int! time:int! metadata:metadata! activity_name:string category_name:string
	class_name:string type_name:string severity:string status_id:int status:string status_code:string message:string unmapped:any `

var (
	attributes = map[string]string{
		"Base Event":        baseAttributes,
		"API Activity":      baseAttributes + "actor:actor! api:api! src_endpoint:endpoint! dst_endpoint:endpoint resources:[]resource",
		"Detection Finding": baseAttributes + "finding_info:finding! remediation:remediation",
		"metadata":          "product:product! version:string! uid:string tenant_uid:string log_name:string event_code:string",
		"product":           "name:string? vendor_name:string",
		"actor":             "user:user?",
		"user":              "name:string? credential_uid:string",
		"api":               "operation:string! request:request",
		"request":           "uid:string!",
		"endpoint":          "ip:ip? name:string? port:int",
		"resource":          "name:string? uid:string? version:string",
		"finding":           "uid:string! title:string desc:string",
		"remediation":       "desc:string!",
	}
	captions = []string{
		"0 class 0 Base Event", "0 category 0 Uncategorized",
		"6003 class 6003 API Activity", "6003 category 6 Application Activity", "6003 activity 1 Create", "6003 activity 2 Read", "6003 activity 3 Update", "6003 activity 4 Delete",
		"6003 status 1 Success", "6003 status 2 Failure",
		"2004 class 2004 Detection Finding", "2004 category 2 Findings", "2004 activity 1 Create", "2004 activity 3 Close", "2004 status 1 New", "2004 status 4 Resolved",
	}
	severities = []string{"Unknown", "Informational", "Low", "Medium", "High", "Critical", "Fatal"}
)

func conforms(t *testing.T, line []byte) (e map[string]any) {
	t.Helper()
	must(t, json.Unmarshal(line, &e))
	hasType(t, "event", e, e["class_name"].(string))
	number := func(name string) int { n, _ := e[name].(float64); return int(n) }
	class := number("class_uid")
	for _, enum := range [][3]string{{"class", "class_uid", "class_name"}, {"category", "category_uid", "category_name"}, {"activity", "activity_id", "activity_name"}, {"status", "status_id", "status"}} {
		if c := fmt.Sprintf("%d %s %d %s", class, enum[0], number(enum[1]), e[enum[2]]); e[enum[1]] != nil && number(enum[1]) != 99 && !slices.Contains(captions, c) {
			t.Errorf("the schema has no %s", c)
		}
	}
	if number("type_uid") != class*100+number("activity_id") || e["type_name"] != fmt.Sprint(e["class_name"], ": ", e["activity_name"]) || e["severity"] != severities[number("severity_id")] {
		t.Errorf("type or severity: %s", line)
	}
	return e
}

func hasType(t *testing.T, path string, v any, of string) {
	t.Helper()
	text, ok := v.(string)
	switch of {
	case "string":
		ok = ok && text != ""
	case "ip":
		a, err := netip.ParseAddr(text)
		ok = err == nil && a.Zone() == ""
	case "int":
		n, is := v.(float64)
		ok = is && n == float64(int64(n))
	case "any":
		_, ok = v.(map[string]any)
	case "[]resource":
		var items []any
		items, ok = v.([]any)
		for _, item := range items {
			hasType(t, path, item, of[2:])
		}
	default:
		object, _ := v.(map[string]any)
		known, one := 0, !strings.Contains(attributes[of], "?")
		for attribute := range strings.FieldsSeq(attributes[of]) {
			name, typ, _ := strings.Cut(strings.TrimRight(attribute, "!?"), ":")
			if value, there := object[name]; there || strings.HasSuffix(attribute, "!") {
				known, one = known+1, one || strings.HasSuffix(attribute, "?")
				hasType(t, path+"."+name, value, typ)
			}
		}
		ok = one && known > 0 && known == len(object)
	}
	if !ok {
		t.Errorf("%s is no %s: %.300v", path, of, v)
	}
}

func FuzzNoTextForgesAnOCSFField(f *testing.F) {
	for _, text := range []string{"", forgery, "\xff\\", "x.create", "[::1%\"]:1", strings.Repeat("\x00", 2*ocsf.MaxText)} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		r := feed.Record{Type: feed.Refusal, Outcome: "refused", Node: "n1"}
		for _, field := range r.Texts() {
			*field = text
		}
		line := ocsf.Append(nil, r)
		if len(line)+2 > webhook.MaxBody || bytes.ContainsFunc(line, func(c rune) bool { return c < ' ' || c > '~' }) {
			t.Fatalf("%d bytes: %.300q", len(line), line)
		}
		if !utf8.ValidString(text) && len(text) > ocsf.MaxText {
			return // nothing of it may be left
		}
		e := conforms(t, line)
		if e["status"] != "Failure" || text != "" && utf8.ValidString(text) && len(text) <= ocsf.MaxText && e["message"] != text {
			t.Errorf("%.2000s", line)
		}
	})
}
