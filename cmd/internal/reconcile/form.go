package reconcile

import (
	"cmp"
	"encoding/pem"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/cmd/internal/document"
	"github.com/conclave-vault/conclave/cmd/internal/duration"
	"github.com/conclave-vault/conclave/cmd/internal/yamlfile"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

// form says how a file writes a message of the API. The file has every field that the form does not omit, under the field's own name,
// so a field that the API gains is read, exported, compared and put into the schema without a change here.
type form struct {
	of       protoreflect.MessageDescriptor
	inline   string            // a message whose fields stand beside the others
	omit     []string          // set by the cluster, secret, or implied by the section
	readOver []string          // omitted too, but accepted, because another command prints them
	rename   map[string]string // of the outer message's fields
	required []string
}

func descriptor(m proto.Message) protoreflect.MessageDescriptor { return m.ProtoReflect().Descriptor() }

var (
	ofTrust = []string{"since", "set_by", "set_with", "outdated", "warning"}

	classForm = form{
		of: descriptor(&vaultpb.Class{}), readOver: []string{"built_in", "created_at", "revision", "keys", "index"},
		required: []string{"name", "lease", "usage_log", "min_destroy_wait"},
	}
	grantForm = form{
		of: descriptor(&vaultpb.Grant{}), required: []string{"who", "actions", "path"},
		omit: strings.Fields("id deny made_by made_with made_at reason review_by in_review reviewed_by reviewed_at orphaned"),
	}
	approvalForm = form{of: descriptor(&vaultpb.Approval{}), required: []string{"operation", "quorum"}}
	providerForm = form{
		of: descriptor(&vaultpb.ForeignAuthority{}), inline: "provider", required: []string{"name", "issuer", "audience"},
		omit: slices.Concat(ofTrust, []string{"match", "identity", "groups"}, secrets),
	}
	externalForm = form{
		of: descriptor(&vaultpb.ForeignAuthority{}), required: []string{"name", "certificates", "match", "identity"},
		omit: slices.Concat(ofTrust, []string{"provider"}),
	}
	templateForm = form{
		of: descriptor(&vaultpb.SetTemplateRequest{}), inline: "template", omit: []string{"request_id", "revision"},
		rename: map[string]string{"name": "ca"}, required: []string{"ca", "name", "names"},
	}
	denialForm = form{of: descriptor(&vaultpb.Denial{}), omit: []string{"at"}}

	durationMessage = descriptor(&durationpb.Duration{})
	labelMessage    = descriptor(&vaultpb.Label{})
)

// nested is the form of a message within another.
func nested(of protoreflect.MessageDescriptor) form {
	for _, f := range []form{approvalForm, denialForm} {
		if f.of == of {
			return f
		}
	}
	return form{of: of}
}

// field is a member of an entry in the file.
type field struct {
	protoreflect.FieldDescriptor
	name   string
	within protoreflect.FieldDescriptor // the inlined message; nil for the entry's own
}

func (f form) fields() (all []field) {
	var add func(of protoreflect.MessageDescriptor, within protoreflect.FieldDescriptor)
	add = func(of protoreflect.MessageDescriptor, within protoreflect.FieldDescriptor) {
		for i := range of.Fields().Len() {
			one := of.Fields().Get(i)
			switch name := string(one.Name()); {
			case slices.Contains(f.omit, name) || slices.Contains(f.readOver, name):
			case within != nil:
				all = append(all, field{one, name, within})
			case name == f.inline:
				add(one.Message(), one)
			default:
				all = append(all, field{one, cmp.Or(f.rename[name], name), nil})
			}
		}
	}
	add(f.of, nil)
	return all
}

// maxMembers bounds a mapping, because the decoder compares each name with all others.
const maxMembers = 256

// read is strict: a misspelt or empty condition must not pass for one that was left out.
func (f form) read(n *yaml.Node, into protoreflect.Message) error {
	var members map[string]yaml.Node
	if n.Kind != yaml.MappingNode || len(n.Content) > 2*maxMembers {
		return fmt.Errorf("line %d: an entry must be a mapping like {name: value}", n.Line)
	}
	if err := n.Decode(&members); err != nil {
		return err
	}
	for _, one := range f.fields() {
		value, given := members[one.name]
		if delete(members, one.name); !given {
			continue
		}
		m := into
		if one.within != nil {
			m = into.Mutable(one.within).Message()
		}
		if err := one.read(cmp.Or(value.Alias, &value), m); err != nil {
			return err
		}
		members[one.name] = yaml.Node{}
	}
	for _, name := range slices.Sorted(maps.Keys(members)) {
		if value := members[name]; value.Kind != 0 && !slices.Contains(f.readOver, name) {
			return fmt.Errorf("line %d: field %.80s not found", value.Line, name)
		}
	}
	for _, name := range f.required {
		if _, given := members[name]; !given {
			return fmt.Errorf("line %d: %s is missing", n.Line, name)
		}
	}
	return nil
}

func (f field) bad(n *yaml.Node, format string, args ...any) error { // any: as in fmt
	return fmt.Errorf("line %d: %s %s", n.Line, f.name, fmt.Sprintf(format, args...))
}

func (f field) read(n *yaml.Node, m protoreflect.Message) error {
	switch {
	case n.ShortTag() == "!!null" && n.Value != "" && f.Message() != nil && !f.IsList(): // as class show prints what is not set
		return nil
	case !f.IsList():
		value, err := f.value(n, func() protoreflect.Value { return m.NewField(f.FieldDescriptor) })
		if err == nil {
			m.Set(f.FieldDescriptor, value)
		}
		return err
	}
	list, items := m.Mutable(f.FieldDescriptor).List(), n.Content
	if n.Kind == yaml.MappingNode && f.Message() == labelMessage {
		for pair := range slices.Chunk(items, 2) {
			name, badName := f.text(pair[0])
			value, badValue := f.text(pair[1])
			if err := cmp.Or(badName, badValue); err != nil {
				return err
			} else if pair[0].ShortTag() == "!!merge" {
				return f.bad(n, "cannot be merged")
			}
			list.Append(protoreflect.ValueOfMessage((&vaultpb.Label{Name: name, Value: value}).ProtoReflect()))
		}
		return nil
	}
	if n.Kind != yaml.SequenceNode {
		return f.bad(n, "must be a list like [a, b]")
	}
	for _, item := range items {
		value, err := f.value(cmp.Or(item.Alias, item), list.NewElement)
		if err != nil {
			return err
		}
		list.Append(value)
	}
	return nil
}

// text returns a value as it is written, so that it never passes through a number.
func (f field) text(n *yaml.Node) (string, error) {
	if n = cmp.Or(n.Alias, n); n.ShortTag() == "!!null" {
		return "", f.bad(n, "has no value: give it one, or remove the line")
	} else if n.Kind != yaml.ScalarNode {
		return "", f.bad(n, "must be a single value")
	}
	return n.Value, nil
}

// value reads a field that is not a list, or an item of one that is. blank makes an empty message of its type.
func (f field) value(n *yaml.Node, blank func() protoreflect.Value) (none protoreflect.Value, _ error) {
	if of := f.Message(); of != nil && of != durationMessage && of != labelMessage {
		value := blank()
		return value, nested(of).read(n, value.Message())
	}
	text, err := f.text(n)
	if err != nil {
		return none, err
	}
	switch kind := f.Kind(); {
	case f.Message() == durationMessage:
		d, err := duration.Parse(text)
		if err != nil {
			return none, f.bad(n, "is wrong: %v", err)
		}
		return protoreflect.ValueOfMessage(durationpb.New(d).ProtoReflect()), nil
	case f.Message() == labelMessage:
		name, value, is := strings.Cut(text, "=")
		if !is {
			return none, f.bad(n, "must be a mapping like {name: value}, or a list like [name=value]")
		}
		return protoreflect.ValueOfMessage((&vaultpb.Label{Name: name, Value: value}).ProtoReflect()), nil
	case kind == protoreflect.StringKind && text == "" && f.name != "description" && f.name != "reason":
		return none, f.bad(n, "is empty: give it a value, or remove it") // a template's variable that is not set
	case kind == protoreflect.StringKind:
		return protoreflect.ValueOfString(text), nil
	case kind == protoreflect.BoolKind:
		var on bool
		if n.Decode(&on) != nil {
			return none, f.bad(n, "must be true or false")
		}
		return protoreflect.ValueOfBool(on), nil
	case kind == protoreflect.BytesKind: // only certificates are bytes
		all, err := pki.ParseTrusted([]byte(text))
		if err != nil || len(all) != 1 {
			return none, f.bad(n, "must have one certificate in PEM in each item")
		}
		return protoreflect.ValueOfBytes(all[0].Raw), nil
	case kind == protoreflect.Uint32Kind || kind == protoreflect.Uint64Kind:
		number, err := strconv.ParseUint(strings.ReplaceAll(text, "_", ""), 10, 64)
		small := kind == protoreflect.Uint32Kind
		if err != nil || yamlfile.WholeNumber(text) != nil || small && number != uint64(uint32(number)) {
			return none, f.bad(n, "is not a whole number like 100000, or is out of range")
		} else if small {
			return protoreflect.ValueOfUint32(uint32(number)), nil
		}
		return protoreflect.ValueOfUint64(number), nil
	}
	return none, f.bad(n, "cannot be set from a file")
}

// write is the inverse of read. It leaves out what is empty or zero.
func (f form) write(from proto.Message) document.Object {
	o := document.Object{}
	for _, one := range f.fields() {
		m := from.ProtoReflect()
		if one.within != nil {
			m = m.Get(one.within).Message()
		}
		if !m.Has(one.FieldDescriptor) {
			continue
		}
		if value := one.write(m.Get(one.FieldDescriptor)); value != nil {
			o = o.With(one.name, value)
		}
	}
	return o
}

// write returns a value of a document.Object, which may have any type; nil for a message that says nothing.
func (f field) write(v protoreflect.Value) any {
	if !f.IsList() {
		return f.writeOne(v)
	}
	var items []any
	var names []string
	mapping := document.Object{}
	for i := range v.List().Len() {
		if items = append(items, f.writeOne(v.List().Get(i))); f.Message() == labelMessage {
			l := v.List().Get(i).Message().Interface().(*vaultpb.Label)
			names, mapping = append(names, l.GetName()), mapping.With(l.GetName(), l.GetValue())
		}
	}
	// The attributes of a subject may repeat and have an order, which programs that rewrite a mapping would lose.
	if names != nil && slices.IsSorted(names) && len(slices.Compact(names)) == len(items) {
		return mapping
	}
	return items
}

func (f field) writeOne(v protoreflect.Value) any {
	if f.Kind() == protoreflect.BytesKind {
		return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: v.Bytes()}))
	}
	if f.Message() == nil {
		return v.Interface()
	}
	switch m := v.Message().Interface().(type) {
	case *vaultpb.Label:
		return m.GetName() + "=" + m.GetValue()
	case *durationpb.Duration:
		if m.AsDuration() != 0 {
			return document.Span(m.AsDuration()).Short()
		}
	default:
		if o := nested(f.Message()).write(m); len(o) > 0 {
			return o
		}
	}
	return nil
}
