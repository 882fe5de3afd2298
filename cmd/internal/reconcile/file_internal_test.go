package reconcile

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/jsonschema-go/jsonschema"
	"go.yaml.in/yaml/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/document"
	"github.com/conclave-vault/conclave/cmd/internal/yamlfile"
	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// fill gives a value to every field of a form but certificates, and to those of the messages in it.
func fill(t *testing.T, f form, into protoreflect.Message) {
	t.Helper()
	for _, one := range f.fields() {
		m := into
		if one.within != nil {
			m = into.Mutable(one.within).Message()
		}
		value := m.NewField(one.FieldDescriptor)
		if one.IsList() {
			value = value.List().NewElement()
		}
		switch kind := one.Kind(); {
		case one.Message() == durationMessage:
			value = protoreflect.ValueOfMessage(durationpb.New(time.Hour).ProtoReflect())
		case one.Message() != nil && !one.IsMap():
			fill(t, nested(one.Message()), value.Message())
		case kind == protoreflect.StringKind:
			value = protoreflect.ValueOfString("0x10")
		case kind == protoreflect.BoolKind:
			value = protoreflect.ValueOfBool(true)
		case kind == protoreflect.Uint32Kind:
			value = protoreflect.ValueOfUint32(7)
		case kind == protoreflect.Uint64Kind:
			value = protoreflect.ValueOfUint64(7)
		case one.name == "certificates":
			continue
		default:
			t.Fatalf("a file cannot carry %s: teach form.go its type, or omit it", one.FullName())
		}
		if one.IsList() {
			m.Mutable(one.FieldDescriptor).List().Append(value)
		} else {
			m.Set(one.FieldDescriptor, value)
		}
	}
}

func conforms(t *testing.T, text []byte) error {
	t.Helper()
	s := fileSchema()
	s.Draft = "" // the validator knows only a later draft, in which these keywords mean the same
	var read jsonschema.Schema
	var tree, instance any // any: a document of any shape
	convert := func(from, to any) {
		if encoded, err := json.Marshal(from); err != nil || json.Unmarshal(encoded, to) != nil {
			t.Fatalf("cannot convert %v", from)
		}
	}
	if err := yaml.Unmarshal(text, &tree); err != nil {
		t.Fatal(err)
	}
	convert(s, &read)
	convert(tree, &instance)
	resolved, err := read.Resolve(nil)
	if err != nil {
		t.Fatal(err)
	}
	return resolved.Validate(instance)
}

func encoded(t *testing.T, section string, entry document.Object) (f file, text []byte) {
	t.Helper()
	text, err := cli.EncodeYAML(document.Object{}.With(section, []any{entry}))
	if err == nil {
		err = yamlfile.Decode(text, &f, yamlfile.Options{})
	}
	if err != nil {
		t.Fatal(err)
	}
	return f, text
}

func TestEveryFieldOfTheAPIIsCarried(t *testing.T) {
	for section, f := range forms {
		f.required = slices.DeleteFunc(slices.Clone(f.required), func(name string) bool { return name == "certificates" })
		want := map[string]proto.Message{
			"Class": &vaultpb.Class{}, "Grant": &vaultpb.Grant{}, "Approval": &vaultpb.Approval{},
			"ForeignAuthority": &vaultpb.ForeignAuthority{}, "SetTemplateRequest": &vaultpb.SetTemplateRequest{},
		}[string(f.of.Name())]
		fill(t, f, want.ProtoReflect())
		read, text := encoded(t, section, f.write(want))
		entries := slices.Concat(read.Classes, read.Providers, read.External, read.Approvals, read.Denies, read.Grants, read.Templates)
		got := want.ProtoReflect().New()
		if err := f.read(entries[0].node, got); err != nil || !proto.Equal(got.Interface(), want) {
			t.Errorf("%s: %v, %v; want %v", section, got, err, want)
		}
		if err := conforms(t, text); err != nil && section != "external_cas" {
			t.Errorf("%s: %v", section, err)
		}
	}
}

func TestEveryFieldOfAWalletsRulesIsCarried(t *testing.T) {
	want := &vaultpb.WalletRules{}
	fill(t, form{of: descriptor(want)}, want.ProtoReflect())
	entry, err := walletEntry("hot", want)
	if err != nil {
		t.Fatal(err)
	}
	read, text := encoded(t, "wallets", entry)
	if got, err := read.Wallets[0].Rules.Message(); err != nil || !proto.Equal(got, want) {
		t.Errorf("%v, %v; want %v", got, err, want)
	}
	if err := conforms(t, text); err != nil {
		t.Error(err)
	}
}

func TestAClassIsReadAsClassGetPrintsIt(t *testing.T) {
	class := &vaultpb.Class{Name: "gold", Lease: "leased", UsageLog: "durable", MinDestroyWait: durationpb.New(48 * time.Hour), Keys: 3}
	_, text := encoded(t, "classes", cli.Message(class.ProtoReflect()).With("index", 9))
	if p, err := Parse(text); err != nil || len(differences(classForm, class, p.classes[0])) > 0 || conforms(t, text) != nil {
		t.Errorf("%s: %v, %v", text, err, conforms(t, text))
	}
}

const aGrant = "grants:\n- who: ada\n  actions: [sign]\n  path: a\n"

// badFiles are refused by the reader. Those of the wrong shape are refused by the schema too.
var badFiles = map[string]struct {
	says  string
	shape bool
}{
	"grant: []":                                     {"field grant not found", true},
	"grants:":                                       {"has no value", true},
	"grants: [{who: ada}]":                          {"actions is missing", true},
	aGrant + "  form: [10.0.0.0/8]":                 {"line 5: field form not found", true},
	aGrant + "  deny: true":                         {"field deny not found", true},
	aGrant + "  hours:":                             {"hours has no value", true},
	aGrant + "  hours: ''":                          {"hours is empty", false},
	aGrant + "  factor: maybe":                      {"true or false", true},
	aGrant + "  review_after: soon":                 {"not a duration", true},
	aGrant + "  from: [nowhere]":                    {"not a network", false},
	aGrant + aGrant[len("grants:\n"):]:              {"described twice", false},
	"groups: [{name: a}]":                           {"members is missing", true},
	"approvals: [{operation: destroy, quorum: -1}]": {"not a whole number", true},
	"providers: [{name: a, issuer: 'https://a', audience: b, client_secret: c}]": {"field client_secret not found", true},
}

func TestFilesAreReadStrictly(t *testing.T) {
	for text, want := range badFiles {
		if _, err := Parse([]byte(text)); err == nil || !strings.Contains(err.Error(), want.says) {
			t.Errorf("%q: %v, want %q", text, err, want.says)
		}
		if want.shape && conforms(t, []byte(text)) == nil {
			t.Errorf("the schema accepts %q", text)
		}
	}
}

func TestTheSchemaAcceptsTheManualsFiles(t *testing.T) {
	for _, page := range []string{"access.md#policy", "manage-keys.md#bulk"} {
		_, example, _ := strings.Cut(manualtest.Markdown(t, page), "```yaml\n")
		example, _, _ = strings.Cut(example, "```")
		if err := conforms(t, []byte(example)); err != nil {
			t.Errorf("%s: %v", page, err)
		}
	}
}

func FuzzFilesNeverPanic(f *testing.F) {
	for text := range badFiles {
		f.Add([]byte(text))
	}
	f.Fuzz(func(_ *testing.T, text []byte) { _, _ = Parse(text) })
}

func TestInvisibleCharactersAreNamed(t *testing.T) {
	const file = "# a\u00a0comment,\u00a0\ngrants:\n  - who: ada\n    actions: [sign, verify]\n    path: a\n"
	for _, c := range []struct{ plain, saved, says string }{
		{"  - who", "\t- who", "line 3 is indented with a tab"},
		{"    path", "\tpath", "line 5 is indented with a tab"},
		{"    actions", "  \tactions", "line 4 is indented with a tab"},
		{"  - who", "\u00a0\u00a0- who", "line 3 has a no-break space (U+00A0)"},
		{"    path", "\u00a0 \u00a0 path", "line 5 has a no-break space"},
		{"- who", "-\u00a0who", "line 3 has a no-break space"},
		{"path: ", "path:\u202f", "line 5 has a no-break space (U+202F)"},
		{", verify", ",\u00a0verify", "line 4 has a no-break space"},
		{"path: a", "path: a\u00a0", "line 5 has a no-break space"},
		{"    path", "\u3000path", "line 5 has a special space (U+3000)"},
		{"path:", "paht:", "line 5: field paht not found"},
	} {
		for _, end := range []string{"\n", "\r\n"} {
			text := strings.ReplaceAll(strings.Replace(file, c.plain, c.saved, 1), "\n", end)
			if _, err := Parse([]byte(text)); err == nil || !strings.HasPrefix(err.Error(), c.says) {
				t.Errorf("%q: %v, want %q", text, err, c.says)
			}
		}
	}
}
