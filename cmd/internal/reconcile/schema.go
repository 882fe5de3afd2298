package reconcile

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// schema is the part of JSON Schema (draft 7, which editors know best) that describes a file.
type schema struct {
	Draft       string             `json:"$schema,omitempty"`
	Title       string             `json:"title,omitempty"`
	Description string             `json:"description,omitempty"`
	Type        []string           `json:"type,omitempty"`
	Pattern     string             `json:"pattern,omitempty"`
	Minimum     *int               `json:"minimum,omitempty"`
	Maximum     *int               `json:"maximum,omitempty"`
	Items       *schema            `json:"items,omitempty"`
	Properties  map[string]*schema `json:"properties,omitempty"`
	Required    []string           `json:"required,omitempty"`
	Others      any                `json:"additionalProperties,omitempty"` // false, or a schema
}

// fileSchema is made from the types and forms that read a file, so the two cannot differ in their fields.
func fileSchema() *schema {
	s := schemaOfType(reflect.TypeFor[file]())
	s.Draft, s.Title = "http://json-schema.org/draft-07/schema#", "Conclave policy"
	for section, f := range forms {
		s.Properties[section].Items = f.schema()
	}
	return s
}

func typed(types ...string) *schema { return &schema{Type: types} }

// scalar is a text that people also write without quotes, such as an amount or a label's value.
func scalar() *schema { return typed("string", "number", "boolean") }

func count() *schema { return &schema{Type: []string{"integer"}, Minimum: new(0)} }

func span() *schema {
	return &schema{
		Type: []string{"string", "integer"}, Minimum: new(0), Maximum: new(0), Description: "A duration such as 90d, 1y or 12h.",
		Pattern: `^(0|[0-9]+[dy]|([0-9.]+(ns|us|µs|ms|s|m|h))+)$`,
	}
}

func object(required ...string) *schema {
	return &schema{Type: []string{"object"}, Properties: map[string]*schema{}, Required: required, Others: false}
}

var requiredOf = map[reflect.Type][]string{
	reflect.TypeFor[Spec]():      {"name", "algorithm"},
	reflect.TypeFor[groupSpec](): {"name", "members"},
	reflect.TypeFor[listSpec]():  {"name", "kind", "chain"},
	reflect.TypeFor[rulesSpec](): {"name", "rules"},
}

func schemaOfType(t reflect.Type) *schema {
	readsItself := reflect.PointerTo(t).Implements(reflect.TypeFor[yaml.Unmarshaler]())
	switch kind := t.Kind(); {
	case kind == reflect.Pointer:
		return schemaOfType(t.Elem())
	case t == reflect.TypeFor[time.Duration](), kind == reflect.Int64 && readsItself:
		return span()
	case kind == reflect.Slice && readsItself: // one item needs no brackets
		return &schema{Type: append(scalar().Type, "array"), Items: scalar()}
	case kind == reflect.Slice:
		return &schema{Type: []string{"array"}, Items: schemaOfType(t.Elem())}
	case kind == reflect.Map:
		return &schema{Type: []string{"object"}, Others: schemaOfType(t.Elem())}
	case kind == reflect.String:
		return scalar()
	case kind == reflect.Bool:
		return typed("boolean")
	case kind == reflect.Uint32 || kind == reflect.Uint64:
		return count()
	}
	s := object(requiredOf[t]...)
	for i := range t.NumField() {
		f := t.Field(i)
		if name, _, _ := strings.Cut(f.Tag.Get("yaml"), ","); name != "" {
			s.Properties[name] = schemaOfType(f.Type)
			if about := f.Tag.Get("about"); about != "" {
				s.Properties[name].Description = about
			}
		}
	}
	return s
}

func (f form) schema() *schema {
	s := object(f.required...)
	for _, name := range f.readOver {
		s.Properties[name] = &schema{Description: "Set by the cluster, and ignored."}
	}
	for _, one := range f.fields() {
		var value *schema
		switch of := one.Message(); {
		case of == durationMessage:
			value = span()
		case of == labelMessage:
			pair := &schema{Type: []string{"string"}, Pattern: "="}
			s.Properties[one.name] = &schema{Type: []string{"object", "array"}, Others: scalar(), Items: pair}
			continue
		case of != nil:
			value = nested(of).schema()
		case one.Kind() == protoreflect.BoolKind:
			value = typed("boolean")
		case slices.Contains([]protoreflect.Kind{protoreflect.Uint32Kind, protoreflect.Uint64Kind}, one.Kind()):
			value = count()
		default:
			value = scalar()
		}
		if one.IsList() {
			value = &schema{Type: []string{"array"}, Items: value}
		} else if one.Message() != nil {
			value.Type = append(value.Type, "null")
		}
		s.Properties[one.name] = value
	}
	return s
}

// Schema returns the JSON Schema of a file.
func Schema() ([]byte, error) { return json.MarshalIndent(fileSchema(), "", "  ") }
