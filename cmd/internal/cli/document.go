package cli

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/cmd/internal/document"
	"github.com/conclave-vault/conclave/internal/lazyregexp"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// The values that commands print are defined in package document.
type (
	// Object is a JSON object whose members keep their order.
	Object = document.Object
	// Span is a duration.
	Span   = document.Span
	member = document.Member
)

// Encode is JSON without the escapes meant for HTML.
func Encode(v any) ([]byte, error) { return document.Encode(v) }

// DocumentOf turns what a command prints into an object: protobuf messages field by field, anything else by its own JSON.
func DocumentOf(v any) (Object, error) {
	switch v := v.(type) {
	case Object:
		return v, nil
	case *vaultpb.KeyReply: // the key is what was asked for; the index goes beside its fields
		o := Message(v.GetKey().ProtoReflect()).With("index", v.GetIndex())
		if len(v.GetStillAdmitted()) > 0 { // after an update only: elsewhere an empty list would say that nobody is
			o = o.With("still_admitted", Message(v.ProtoReflect()).Get("still_admitted"))
		}
		return o, nil
	case *vaultpb.ClassReply: // likewise
		return Message(v.GetClass().ProtoReflect()).With("index", v.GetIndex()), nil
	case *vaultpb.IssuerReply:
		return Message(v.GetIssuer().ProtoReflect()).With("index", v.GetIndex()), nil
	case proto.Message:
		return Message(v.ProtoReflect()), nil
	}
	tree, err := document.Of(v)
	if err != nil {
		return nil, err
	}
	if o, ok := tree.(Object); ok {
		return o, nil
	}
	return Object{{"value", tree}}, nil
}

// isUnrequested reports whether a field answers something that no command asks for. Its empty value would read as a result that failed
// a check, or as a version without a public key.
func isUnrequested(f protoreflect.FieldDescriptor) bool {
	return f.HasOptionalKeyword() && (f.Name() == "checked" || f.Name() == "public_key")
}

// Message lists every field in the order of its number, set or not.
func Message(m protoreflect.Message) Object {
	fields := m.Descriptor().Fields()
	o := make(Object, 0, fields.Len())
	for i := range fields.Len() {
		if isUnrequested(fields.Get(i)) {
			continue
		}
		o = append(o, member{string(fields.Get(i).Name()), fieldValue(m, fields.Get(i))})
	}
	return o
}

func fieldValue(m protoreflect.Message, f protoreflect.FieldDescriptor) any {
	value := m.Get(f)
	switch {
	case f.IsMap():
		return mapValue(value.Map(), f)
	case f.IsList() && isLabel(f):
		return labelsValue(value.List())
	case f.IsList():
		list := make([]any, value.List().Len())
		for i := range list {
			list[i] = scalar(value.List().Get(i), f)
		}
		return list
	case f.Message() != nil && !m.Has(f):
		return nil
	}
	return scalar(value, f)
}

func scalar(v protoreflect.Value, f protoreflect.FieldDescriptor) any {
	switch f.Kind() {
	case protoreflect.BytesKind:
		return base64.StdEncoding.EncodeToString(v.Bytes())
	case protoreflect.EnumKind:
		if d := f.Enum().Values().ByNumber(v.Enum()); d != nil {
			return strings.ToLower(string(d.Name()))
		}
		return int64(v.Enum())
	case protoreflect.MessageKind, protoreflect.GroupKind:
		switch m := v.Message().Interface().(type) {
		case *timestamppb.Timestamp:
			return m.AsTime()
		case *durationpb.Duration:
			return Span(m.AsDuration())
		}
		return Message(v.Message())
	}
	return v.Interface()
}

func mapValue(m protoreflect.Map, f protoreflect.FieldDescriptor) Object {
	o := Object{}
	m.Range(func(k protoreflect.MapKey, v protoreflect.Value) bool {
		o = append(o, member{k.String(), scalar(v, f.MapValue())})
		return true
	})
	slices.SortFunc(o, func(a, b member) int { return strings.Compare(a.Name, b.Name) })
	return o
}

// isLabel: labels are unique by name, so {"env": "prod"} says all, and is what a script looks into.
func isLabel(f protoreflect.FieldDescriptor) bool {
	return f.Message() != nil && f.Message().FullName() == (*vaultpb.Label)(nil).ProtoReflect().Descriptor().FullName()
}

func labelsValue(list protoreflect.List) Object {
	o := Object{}
	for i := range list.Len() {
		l := list.Get(i).Message().Interface().(*vaultpb.Label)
		o = append(o, member{l.GetName(), l.GetValue()})
	}
	return o
}

// EncodeYAML writes the same tree that encode writes as JSON: the names, the types and the order are the document's, so the two
// forms cannot drift apart. The result is one document and ends with a line break.
func EncodeYAML(v any) ([]byte, error) {
	node, err := yamlNode(v)
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	enc := yaml.NewEncoder(&b)
	enc.SetIndent(2)
	if err := enc.Encode(node); err != nil {
		return nil, fmt.Errorf("encoding YAML: %w", err)
	}
	return b.Bytes(), enc.Close()
}

func yamlNode(v any) (*yaml.Node, error) {
	switch v := document.Plain(v).(type) {
	case nil:
		return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!null", Value: "null"}, nil
	case string:
		return yamlText(v), nil
	case Object:
		n := &yaml.Node{Kind: yaml.MappingNode, Tag: "!!map"}
		for _, m := range v {
			value, err := yamlNode(m.Value)
			if err != nil {
				return nil, err
			}
			n.Content = append(n.Content, yamlText(m.Name), value)
		}
		return n, nil
	case []any:
		n := &yaml.Node{Kind: yaml.SequenceNode, Tag: "!!seq"}
		for _, item := range v {
			value, err := yamlNode(item)
			if err != nil {
				return nil, err
			}
			n.Content = append(n.Content, value)
		}
		return n, nil
	}
	return yamlLiteral(v)
}

// yamlLiteral is a truth value or a number, in the digits that JSON gives it.
func yamlLiteral(v any) (*yaml.Node, error) {
	text, err := Encode(v)
	if err != nil {
		return nil, err
	}
	n := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!int", Value: string(text)}
	if _, ok := v.(bool); ok {
		n.Tag = "!!bool"
	} else if !json.Valid(text) || strings.ContainsAny(n.Value, `"{[`) {
		return nil, fmt.Errorf("encoding YAML: unsupported type %T", v)
	} else if strings.ContainsAny(n.Value, ".eE") {
		n.Tag = "!!float"
	}
	return n, nil
}

// plainText is what no version of YAML reads as anything but text: a word that begins with a letter, without a colon or a
// comment's sign. misread are the words among these that some version takes for a truth value, null or a number.
var (
	plainText = lazyregexp.New(`^[A-Za-z][A-Za-z0-9_./+-]*$`)
	misread   = lazyregexp.New(`(?i)^(y|n|yes|no|on|off|true|false|null|nan|inf|infinity)$`)
	blockText = lazyregexp.New(`^([!-~][ -~]*\n)*[!-~][ -~]*\n?$`)
)

// yamlText is a text that stays one: quoted unless it is a plain word, because readers of YAML 1.1 take "on" for true, "1:30" for 90
// and "0x10" for 16. Lines of plain characters, such as PEM, are a literal block.
func yamlText(s string) *yaml.Node {
	n := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Style: yaml.DoubleQuotedStyle}
	n.Value = string([]rune(s)) // what is no UTF-8 becomes U+FFFD, as in JSON
	switch {
	case plainText.MatchString(s) && !misread.MatchString(s):
		n.Style = 0
	case strings.Contains(s, "\n") && blockText.MatchString(s):
		n.Style = yaml.LiteralStyle
	}
	return n
}
