package scripts_test

import (
	"bytes"
	"encoding/json"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// This file finds out who crosses the boundary of the trusted core. trustedcore_test.go says who may.

// source is a file of the product, without tests.
type source struct {
	path string // from the repository's root
	file *ast.File
	info *types.Info
}

// productSources type-checks every package of the module from source, against its imports as the compiler exported them.
// extra has the texts of further files by their paths. They are checked as parts of their packages, and are not compiled.
func productSources(t *testing.T, extra map[string]string) (all []source) {
	t.Helper()
	cmd := exec.Command("go", "list", "-deps", "-export", "-compiled", "-json=ImportPath,Dir,Export,CompiledGoFiles", "./...")
	cmd.Dir, cmd.Stderr = "..", os.Stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	fset, exports := token.NewFileSet(), map[string]string{}
	checker := types.Config{
		Importer: importer.ForCompiler(fset, "gc", func(pkg string) (io.ReadCloser, error) { return os.Open(exports[pkg]) }),
	}
	for dec := json.NewDecoder(bytes.NewReader(out)); dec.More(); { // dependencies come first
		var p struct {
			ImportPath, Dir, Export string
			CompiledGoFiles         []string
		}
		if err := dec.Decode(&p); err != nil {
			t.Fatal(err)
		}
		exports[p.ImportPath] = p.Export
		pkg, ours := strings.CutPrefix(p.ImportPath, module)
		if !ours {
			continue
		}
		info := &types.Info{
			Types: map[ast.Expr]types.TypeAndValue{}, Defs: map[*ast.Ident]types.Object{}, Uses: map[*ast.Ident]types.Object{},
		}
		var files []*ast.File
		add := func(f *ast.File, err error) {
			if err != nil {
				t.Fatal(err)
			}
			files = append(files, f)
			all = append(all, source{path.Join(pkg, filepath.Base(fset.Position(f.Package).Filename)), f, info})
		}
		for _, name := range p.CompiledGoFiles {
			if !filepath.IsAbs(name) { // what cgo has translated is in the build cache
				name = filepath.Join(p.Dir, name)
			}
			add(parser.ParseFile(fset, name, nil, parser.SkipObjectResolution))
		}
		for name, text := range extra {
			if path.Dir(name) == pkg {
				add(parser.ParseFile(fset, name, text, parser.SkipObjectResolution))
			}
		}
		if _, err := checker.Check(p.ImportPath, fset, files, info); err != nil {
			t.Fatal(err)
		}
	}
	return all
}

// importersOf returns the files that import one of the packages, whatever their build constraints.
func importersOf(t *testing.T, imported ...string) (found []string) {
	t.Helper()
	for _, p := range packages(t) {
		for _, name := range slices.Concat(p.GoFiles, p.CgoFiles, p.IgnoredGoFiles) {
			if strings.HasSuffix(name, "_test.go") {
				continue
			}
			f, err := parser.ParseFile(token.NewFileSet(), filepath.Join(p.Dir, name), nil, parser.ImportsOnly)
			if err != nil {
				t.Fatal(err)
			}
			if slices.ContainsFunc(f.Imports, func(spec *ast.ImportSpec) bool {
				to, _ := strconv.Unquote(spec.Path.Value) // it has parsed
				return slices.Contains(imported, to)
			}) {
				found = append(found, path.Join(strings.TrimPrefix(p.ImportPath, module), name))
			}
		}
	}
	return found
}

// symbol is a type or function of this module. A method is named without its receiver.
type symbol struct{ pkg, name string }

func symbolOf(o types.Object) symbol {
	if o.Pkg() == nil {
		return symbol{}
	}
	return symbol{strings.TrimPrefix(o.Pkg().Path(), module), o.Name()}
}

func (s symbol) String() string { return path.Base(s.pkg) + "." + s.name }

// mentions reports whether a value of type t is one of the wanted types, or a pointer to or collection of them.
// It does not look into a named struct: whoever takes a secret out of one has an expression of the secret's type.
func mentions(t types.Type, wanted ...symbol) bool {
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		return slices.Contains(wanted, symbolOf(t.Obj()))
	case interface{ Elem() types.Type }:
		return mentions(t.Elem(), wanted...)
	case *types.Tuple:
		return slices.ContainsFunc(slices.Collect(t.Variables()), func(v *types.Var) bool { return mentions(v.Type(), wanted...) })
	}
	return false
}

// holdsSecret reports whether a file has an expression of a secret type, or calls a method of one that was promoted by embedding.
func (s source) holdsSecret() (holds bool) {
	for n := range ast.Preorder(s.file) {
		if e, ok := n.(ast.Expr); ok && mentions(s.info.Types[e].Type, secrets...) {
			return true
		}
		if f := s.function(n); f != nil && f.Signature().Recv() != nil {
			holds = holds || mentions(f.Signature().Recv().Type(), secrets...) && !slices.Contains(harmlessMethods, f.Name())
		}
	}
	return holds
}

// function returns the function or method that a node refers to, called or not; nil if it is something else.
func (s source) function(n ast.Node) *types.Func {
	id, _ := n.(*ast.Ident)
	if f, ok := s.info.Uses[id].(*types.Func); ok {
		return f.Origin()
	}
	return nil
}

func takesWrappedKey(f *types.Func) bool {
	return mentions(f.Signature().Params(), symbol{"hsm", "WrappedKey"})
}

func isAbstract(f *types.Func) bool {
	return f.Signature().Recv() != nil && types.IsInterface(f.Signature().Recv().Type())
}

// isPort reports whether f is a method by which a token unwraps. It may be declared anywhere, since a type assertion needs no import.
func isPort(f *types.Func) bool {
	return f.Signature().Recv() != nil && takesWrappedKey(f) && slices.Contains(portMethods, f.Name()) &&
		(isAbstract(f) || within(symbolOf(f).pkg, "hsm"))
}

// unwraps reports whether f is a port, or any function of a token's implementation that is given a wrapped key.
func unwraps(f *types.Func) bool {
	return isPort(f) || takesWrappedKey(f) && slices.Contains(implementations, symbolOf(f).pkg)
}

// waysToKeys returns the functions through which other code gets a key unwrapped. In the guard and the tokens' implementations these
// are the exported ones, besides the ports, that unwrap or lead to it through unexported ones. Elsewhere, they are all that call a port.
func waysToKeys(sources []source) map[symbol]bool {
	ways, leads := map[symbol]bool{}, map[*types.Func]bool{}
	for known := -1; known < len(leads); {
		known = len(leads)
		for _, s := range sources {
			pkg := path.Dir(s.path)
			inside := pkg == "vault/guard" || slices.Contains(implementations, pkg)
			for _, decl := range s.file.Decls {
				var self *types.Func // nil: a variable's initial value
				if d, ok := decl.(*ast.FuncDecl); ok {
					self, _ = s.info.Defs[d.Name].(*types.Func)
				}
				reaches := self != nil && unwraps(self)
				for n := range ast.Preorder(decl) {
					if f := s.function(n); f != nil && (isPort(f) || leads[f]) {
						reaches = true
					}
				}
				switch {
				case !reaches || within(pkg, "hsm/hsmtest") || self != nil && isPort(self):
				case self == nil:
					ways[symbol{pkg, firstName(decl)}] = true
				case inside && !self.Exported():
					leads[self] = true
				default:
					ways[symbolOf(self)] = true
				}
			}
		}
	}
	return ways
}

func firstName(decl ast.Decl) string {
	for n := range ast.Preorder(decl) {
		if id, ok := n.(*ast.Ident); ok {
			return id.Name
		}
	}
	return ""
}

// callersOf returns the files that refer to a function, or to an interface's method that it may implement.
func callersOf(sources []source, way symbol) (found []string) {
	var methods []string // the parameters of the methods with that name
	for _, s := range sources {
		for _, decl := range s.file.Decls {
			if d, ok := decl.(*ast.FuncDecl); ok && d.Recv != nil && (symbol{path.Dir(s.path), d.Name.Name}) == way {
				methods = append(methods, parameters(s.info.Defs[d.Name].(*types.Func)))
			}
		}
	}
	for _, s := range sources {
		for n := range ast.Preorder(s.file) {
			f := s.function(n)
			if f == nil || f.Name() != way.name || isPort(f) {
				continue
			}
			if symbolOf(f) == way || isAbstract(f) && slices.Contains(methods, parameters(f)) {
				found = append(found, s.path)
				break
			}
		}
	}
	return found
}

// parameters spells out a function's parameter types, because types from source and from export data are never identical.
func parameters(f *types.Func) (text string) {
	for v := range f.Signature().Params().Variables() {
		text += types.Unalias(v.Type()).String() + ","
	}
	return text
}
