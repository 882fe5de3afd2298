package main

// The reference pages in this file come from source text, because a running program has no comments and lists no metrics.

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
)

var (
	// notShipped matches tests, their support packages and generated code.
	notShipped = regexp.MustCompile(`_test\.go$|\.pb\.go$|test/[^/]*$|/testdata/|^cmd/e2e/`)
	metricName = regexp.MustCompile(`^conclave_[a-z0-9_]+$`)
)

// textOf returns the value of a string literal, and "" for any other expression.
func textOf(e ast.Expr) string {
	literal, ok := e.(*ast.BasicLit)
	if !ok || literal.Kind != token.STRING {
		return ""
	}
	text, _ := strconv.Unquote(literal.Value) // the parser has accepted it
	return text
}

// nodes returns every syntax node of some packages, without their tests.
func (p *page) nodes(packages ...string) (all []ast.Node) {
	for _, dir := range packages {
		names, _ := filepath.Glob("../../" + dir + "/*.go") // the pattern is well-formed
		for _, name := range slices.DeleteFunc(names, notShipped.MatchString) {
			file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments|parser.SkipObjectResolution)
			if err != nil {
				p.t.Fatal(err)
			}
			all = slices.AppendSeq(all, ast.Preorder(file))
		}
	}
	return all
}

func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }

func settingPage(p *page) {
	comments := map[string]string{} // by TYPE.FIELD
	for _, node := range p.nodes("cmd/internal/node/config") {
		if spec, ok := node.(*ast.TypeSpec); ok {
			if s, ok := spec.Type.(*ast.StructType); ok {
				for _, f := range s.Fields.List {
					for _, name := range f.Names {
						comments[spec.Name.Name+"."+name.Name] = oneLine(f.Doc.Text())
					}
				}
			}
		}
	}
	var add func(prefix string, section reflect.Type)
	add = func(prefix string, section reflect.Type) {
		for f := range section.Fields() {
			name, _, _ := strings.Cut(f.Tag.Get("yaml"), ",")
			if !f.IsExported() || name == "-" {
				continue
			}
			meaning, ok := strings.CutPrefix(comments[section.Name()+"."+f.Name], f.Name+" ")
			if !ok {
				p.t.Errorf("the setting %s needs a comment that starts with %q and a verb", prefix+name, f.Name)
			}
			value, inner := f.Type, prefix+name+"."
			if value.Kind() == reflect.Pointer {
				value = value.Elem()
			}
			p.text += "* " + code(prefix+name) + " (" + typeName(value) + ") " + meaning + "\n"
			if value.Kind() == reflect.Slice {
				value, inner = value.Elem(), prefix+name+"[]."
			}
			if value.Kind() == reflect.Struct {
				add(inner, value)
			}
		}
	}
	p.text += "\n"
	add("", reflect.TypeFor[config.Config]())
}

func typeName(t reflect.Type) string {
	if t == reflect.TypeFor[time.Duration]() {
		return "duration"
	}
	names := map[reflect.Kind]string{
		reflect.String: "string", reflect.Bool: "boolean", reflect.Slice: "list", reflect.Map: "map", reflect.Struct: "section",
	}
	if name, ok := names[t.Kind()]; ok {
		return name
	}
	return "number"
}

// metricPage finds each call whose first two strings are a metric's name and help. Its other strings are the labels.
func metricPage(p *page) {
	rows := map[string][]string{}
	for _, node := range p.nodes("cmd/internal/node", "transport/metrics", "transport/pipeline") {
		call, ok := node.(*ast.CallExpr)
		if !ok {
			continue
		}
		texts := stringsIn(call.Args...)
		if len(texts) < 2 || !metricName.MatchString(texts[0]) {
			continue
		}
		function, family := strings.ToLower(types.ExprString(call.Fun)), "gauge"
		for _, other := range []string{"counter", "histogram"} {
			if strings.Contains(function, other) {
				family = other
			}
		}
		rows[texts[0]] = []string{code(texts[0]), family, strings.Join(texts[2:], ", "), texts[1]}
	}
	p.table("name", "type", "labels", "meaning")
	for _, name := range slices.Sorted(maps.Keys(rows)) {
		p.row(rows[name]...)
	}
}

// stringsIn returns the string constants among some expressions and in their composite literals.
func stringsIn(expressions ...ast.Expr) (all []string) {
	for _, expression := range expressions {
		switch e := expression.(type) {
		case *ast.CompositeLit:
			all = append(all, stringsIn(e.Elts...)...)
		case *ast.KeyValueExpr:
			all = append(all, stringsIn(e.Value)...)
		case *ast.BinaryExpr:
			if parts := stringsIn(e.X, e.Y); parts != nil {
				all = append(all, strings.Join(parts, ""))
			}
		default:
			if text := textOf(e); text != "" {
				all = append(all, text)
			}
		}
	}
	return all
}

func apiPage(p *page) {
	declaration := regexp.MustCompile(`(?m)((?:^ *//.*\n)*)^(?:service (\w+)|  rpc (\w+).*(\{\n(?s:.*?)\n  \}|;))`)
	route := regexp.MustCompile(`\b(get|post|put|patch|delete): "([^"]+)"`)
	for _, d := range declaration.FindAllStringSubmatch(p.read("../../transport/vaultpb/vault.proto"), -1) {
		comment, service, rpc := oneLine(regexp.MustCompile(`(?m)^ *//`).ReplaceAllString(d[1], "")), d[2], d[3]
		if service != "" {
			p.heading(service)
			p.text += "\n" + comment + "\n"
			p.table("RPC", "HTTP", "description")
			continue
		}
		var routes []string
		for _, r := range route.FindAllStringSubmatch(d[4], -1) {
			routes = append(routes, code(strings.ToUpper(r[1])+" "+strings.ReplaceAll(r[2], "=**", "")))
		}
		p.row(code(rpc), strings.Join(routes, ", "), strings.TrimPrefix(comment, rpc+" "))
	}
}
