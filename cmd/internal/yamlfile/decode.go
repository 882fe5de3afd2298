package yamlfile

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/conclave-vault/conclave/cmd/internal/duration"
)

const (
	nullTag = "!!null"
	// maxMapping bounds the members of a mapping, because the decoder compares each with all others.
	maxMapping = 256
	// maxList bounds the items of a list, because an empty item of three bytes may become a large struct.
	maxList = 500_000
	// maxProblems keeps the error for a wrong file short.
	maxProblems = 20
)

// Options make exceptions to strict reading.
type Options struct {
	// Nullable reports whether a field may be an explicit null, because the program itself prints it so. nil: none may.
	Nullable func(field string) bool
	// Warn is told of empty values and ambiguous numbers, which are then read as YAML reads them. nil: they are errors.
	Warn func(warning string)
}

// Decode reads a file into a value with yaml tags. An empty file leaves the value unchanged. Several problems are joined.
func Decode[T any](file []byte, into *T, opt Options) error {
	top, err := Parse(file)
	if err != nil || top == nil {
		return err
	}
	return WithOddSpace(file, decodeTree(top, into, opt))
}

func decodeTree[T any](top *yaml.Node, into *T, opt Options) error {
	c := checker{Options: opt, seen: map[visit]bool{}, structs: map[reflect.Type]map[string]reflect.Type{}}
	if c.check(top, reflect.TypeFor[T](), "the file"); len(c.problems) > 0 {
		return errors.Join(c.problems...)
	}
	return top.Decode(into)
}

// WholeNumber refuses a number that is not plain decimal. YAML would read 100.000 as 100, and 010 as 8.
func WholeNumber(text string) error {
	digits := strings.TrimPrefix(strings.ReplaceAll(text, "_", ""), "-")
	if n, err := strconv.ParseUint(digits, 10, 64); err != nil || strconv.FormatUint(n, 10) != digits {
		return fmt.Errorf("%.40q is not a whole number like 100000", text)
	}
	return nil
}

type visit struct {
	node *yaml.Node
	as   reflect.Type
}

// checker compares a tree with the type that it is decoded into, and rewrites durations for the decoder.
type checker struct {
	Options
	seen     map[visit]bool // anchored nodes are checked once, so aliases cannot multiply the work
	structs  map[reflect.Type]map[string]reflect.Type
	problems []error
}

func (c *checker) refuse(n *yaml.Node, problem string) {
	c.problems = append(c.problems, fmt.Errorf("line %d%s", n.Line, problem))
}

func (c *checker) doubt(n *yaml.Node, problem, reading string) {
	if c.Warn == nil {
		c.refuse(n, problem)
		return
	}
	c.Warn(fmt.Sprintf("line %d%s; %s", n.Line, problem, reading))
}

func (c *checker) check(n *yaml.Node, t reflect.Type, field string) {
	n = cmp.Or(n.Alias, n)
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if len(c.problems) >= maxProblems || c.seen[visit{n, t}] {
		return
	}
	if n.Anchor != "" {
		c.seen[visit{n, t}] = true
	}
	switch kind := t.Kind(); {
	case n.Kind == yaml.MappingNode && len(n.Content) > 2*maxMapping && c.Warn == nil:
		c.refuse(n, fmt.Sprintf(": a mapping has at most %d members", maxMapping))
	case n.Kind == yaml.SequenceNode && len(n.Content) > maxList:
		c.refuse(n, fmt.Sprintf(": a list has at most %d items; split the file", maxList))
	case kind == reflect.Interface:
	case n.ShortTag() == nullTag:
		if n.Value == "" || c.Nullable == nil || !c.Nullable(field) {
			const format = ` has no value for %.40s: give it one ([], {} or "" if it may be empty), or remove the line`
			c.doubt(n, fmt.Sprintf(format, field), "it is ignored")
		}
	case reflect.PointerTo(t).Implements(reflect.TypeFor[yaml.Unmarshaler]()):
		c.scalar(n, t, field)
	case kind == reflect.Slice && n.Kind == yaml.SequenceNode:
		for _, item := range n.Content {
			c.check(item, t.Elem(), field)
		}
	case (kind == reflect.Struct || kind == reflect.Map) && n.Kind == yaml.MappingNode:
		c.mapping(n, t, field)
	case kind != reflect.String || n.Kind != yaml.ScalarNode:
		c.scalar(n, t, field)
	}
}

func (c *checker) mapping(n *yaml.Node, t reflect.Type, field string) {
	for i := 0; i+1 < len(n.Content) && len(c.problems) < maxProblems; i += 2 {
		key, value := cmp.Or(n.Content[i].Alias, n.Content[i]), n.Content[i+1]
		switch member := cmp.Or(c.fields(t)[key.Value], c.fields(t)[""]); {
		case key.ShortTag() == "!!merge" && value.Kind == yaml.SequenceNode:
			c.check(value, reflect.SliceOf(t), field)
		case key.ShortTag() == "!!merge":
			c.check(value, t, field)
		case key.ShortTag() == nullTag:
			c.doubt(key, " has a value without a name", "it is ignored")
		case member == nil || key.Kind != yaml.ScalarNode:
			c.refuse(key, fmt.Sprintf(": field %.80s not found", key.Value))
		default:
			c.check(value, member, key.Value)
		}
	}
}

// fields returns the members of a struct or map by their YAML names. The name "" stands for all other names.
func (c *checker) fields(t reflect.Type) map[string]reflect.Type {
	if all, known := c.structs[t]; known {
		return all
	}
	all := map[string]reflect.Type{}
	c.structs[t] = all
	if t.Kind() == reflect.Map {
		all[""] = t.Elem()
		return all
	}
	for i := range t.NumField() {
		f := t.Field(i)
		switch name, flags, _ := strings.Cut(f.Tag.Get("yaml"), ","); {
		case strings.Contains(flags, "inline"):
			maps.Copy(all, c.fields(f.Type))
		case f.IsExported() && name != "-":
			all[cmp.Or(name, strings.ToLower(f.Name))] = f.Type
		}
	}
	return all
}

func (c *checker) scalar(n *yaml.Node, t reflect.Type, field string) {
	if t == reflect.TypeFor[time.Duration]() {
		d, err := duration.Parse(n.Value)
		if err == nil {
			n.Tag, n.Value = "!!str", d.String()
		} else if n.Decode(&d) != nil { // the caller judges a negative one
			c.refuse(n, fmt.Sprintf(": %.40s: %v", field, err))
		}
		return
	}
	value := reflect.New(t).Elem()
	whole := (value.CanInt() || value.CanUint()) && t.NumMethod() == 0
	var mismatch *yaml.TypeError
	switch err := n.Decode(value.Addr().Interface()); {
	case errors.As(err, &mismatch):
		form := map[reflect.Kind]string{
			reflect.Bool: "true or false", reflect.String: "a string", reflect.Slice: "a list like [a, b]",
			reflect.Map: "a mapping like {name: value}", reflect.Struct: "a mapping like {name: value}",
		}[t.Kind()]
		if form == "" {
			c.refuse(n, fmt.Sprintf(": %.40s: the value is not a whole number like 100000, or is out of range", field))
			return
		}
		c.refuse(n, fmt.Sprintf(": %.40s must be %s", field, form))
	case err != nil:
		c.problems = append(c.problems, err)
	case whole, value.CanFloat() && n.ShortTag() == "!!int":
		if err := WholeNumber(n.Value); err != nil {
			c.doubt(n, fmt.Sprintf(": %.40s: %v", field, err), fmt.Sprintf("it is read as %v", value))
		}
	}
}
