package main

import (
	"cmp"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

var (
	// notShipped matches tests, their support packages and generated code.
	notShipped = regexp.MustCompile(`_test\.go$|\.pb\.go$|test/[^/]*$|/testdata/|^cmd/e2e/`)

	// literals are the names that can be recognised by their spelling alone.
	literals = map[string]*regexp.Regexp{
		"variable": regexp.MustCompile(`^CONCLAVE_[A-Z_]+$`),
		"metric":   regexp.MustCompile(`^conclave_[a-z0-9_]+$`),
		"route":    regexp.MustCompile(`^(GET|POST) \S+$|^(-|\.well-known)/[a-z_.-]+$`),
	}
)

// source adds the names that a running program cannot list: the members of JSON objects, settings, metrics and hand-written routes.
func (all interfaces) source(t *testing.T, checkout fs.FS) {
	t.Helper()
	for _, top := range []string{"cmd", "fsm", "transport", "vault"} {
		err := fs.WalkDir(checkout, top, func(name string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(name, ".go") || notShipped.MatchString(name) {
				return err
			}
			text, err := fs.ReadFile(checkout, name)
			if err != nil {
				return err
			}
			file, err := parser.ParseFile(token.NewFileSet(), name, text, parser.SkipObjectResolution)
			if err == nil {
				all.file(file)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

// file lists each member under the declaration that has it. The package is left out, so that code can move.
func (all interfaces) file(file *ast.File) {
	for _, declaration := range file.Decls {
		switch d := declaration.(type) {
		case *ast.FuncDecl:
			all.declaration(d.Name.Name, d)
		case *ast.GenDecl:
			for _, spec := range d.Specs {
				switch s := spec.(type) {
				case *ast.TypeSpec:
					all.declaration(s.Name.Name, s)
				case *ast.ValueSpec:
					all.declaration(s.Names[0].Name, s)
					all.constant(s)
				}
			}
		}
	}
}

func (all interfaces) constant(s *ast.ValueSpec) {
	name := s.Names[0].Name
	for _, value := range s.Values {
		switch literal, ok := value.(*ast.BasicLit); {
		case ok && strings.HasPrefix(name, "Exit"):
			all.add("exit", name, literal.Value)
		case name == "Prefix" && strings.HasPrefix(textOf(value), "/"):
			all.add("route", textOf(value))
		}
	}
}

func (all interfaces) declaration(owner string, declaration ast.Node) {
	for node := range ast.Preorder(declaration) {
		switch n := node.(type) {
		case *ast.BasicLit:
			for what, spelling := range literals {
				if spelling.MatchString(textOf(n)) {
					all.add(what, textOf(n))
				}
			}
		case *ast.StructType:
			all.fields("json", owner, "json", n.Fields.List)
			all.fields("setting", owner, "yaml", n.Fields.List)
		case *ast.CallExpr:
			if method, ok := n.Fun.(*ast.SelectorExpr); ok && strings.EqualFold(method.Sel.Name, "with") && len(n.Args) == 2 {
				all.member("json", owner, textOf(n.Args[0]))
			}
		case *ast.AssignStmt:
			if element, ok := n.Lhs[0].(*ast.IndexExpr); ok {
				all.member("json", owner, textOf(element.Index))
			}
		case *ast.CompositeLit:
			all.composite(owner, n)
		}
	}
}

// fields adds those of a struct that has a tag for the encoding. The encoder uses the Go name for a field without one.
func (all interfaces) fields(what, owner, encoding string, fields []*ast.Field) {
	tagOf := func(f *ast.Field) string {
		if f.Tag == nil {
			return ""
		}
		return reflect.StructTag(textOf(f.Tag)).Get(encoding)
	}
	if !slices.ContainsFunc(fields, func(f *ast.Field) bool { return tagOf(f) != "" }) {
		return
	}
	for _, f := range fields {
		for _, name := range f.Names {
			if name.IsExported() {
				all.member(what, owner, cmp.Or(tagOf(f), name.Name))
			}
		}
	}
}

// composite reads the objects that are built without a struct, and the routes of Vault's API.
func (all interfaces) composite(owner string, literal *ast.CompositeLit) {
	if literal.Type == nil {
		return
	}
	typeName := strings.TrimPrefix(strings.ToLower(types.ExprString(literal.Type)), "cli.")
	isObject := typeName == "object" || typeName == "plain" || typeName == "map[string]any"
	for i, element := range literal.Elts {
		switch e := element.(type) {
		case *ast.KeyValueExpr:
			if isObject {
				all.member("json", owner, textOf(e.Key))
			} else if typeName == "member" && i == 0 {
				all.member("json", owner, textOf(e.Value))
			}
		case *ast.CompositeLit:
			if isObject {
				name := e.Elts[0]
				if keyed, ok := name.(*ast.KeyValueExpr); ok {
					name = keyed.Value
				}
				all.member("json", owner, textOf(name))
			} else if typeName == "[]route" {
				all.add("route", "vault", owner, types.ExprString(e.Elts[0]), textOf(e.Elts[1]))
			}
		default:
			if typeName == "member" && i == 0 {
				all.member("json", owner, textOf(e))
			}
		}
	}
}

func (all interfaces) member(what, owner, tag string) {
	if name, _, _ := strings.Cut(tag, ","); name != "" && name[0] != '-' { // a suggested command's With adds a flag
		all.add(what, owner, name)
	}
}

// textOf returns the value of a string literal, and "" for any other expression.
func textOf(e ast.Expr) string {
	literal, ok := e.(*ast.BasicLit)
	if !ok || literal.Kind != token.STRING {
		return ""
	}
	text, _ := strconv.Unquote(literal.Value) // the parser has accepted it
	return text
}
