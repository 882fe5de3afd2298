package schema_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/constant"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
)

const module = "github.com/conclave-vault/conclave/"

// scanned are the packages that make up a node, without its client-facing side. The raft log has its own schema in fsm/testdata.
var scanned = []string{
	"./cluster/...", "./vault/...", "./hsm/...",
	"./internal/space", "./internal/datakey", "./internal/rejoin", "./internal/refusal", "./internal/wholefile",
	"./cmd/internal/node", "./cmd/internal/node/datadir", "./cmd/internal/commands/backups", "./cmd/internal/node/logkey",
	"./cmd/internal/node/nodesocket", "./cmd/internal/recovery", "./cmd/internal/node/autobackup",
}

var (
	// encoders take the value to encode as their first argument.
	encoders = regexp.MustCompile(`(encoding/json|cbor/v2)\.(\w+\)\.)?(Marshal|MarshalIndent|Encode)$|/control\.Encode$`)
	// handlers register a call between nodes. Their type arguments end with those of the question and the answer.
	handlers = regexp.MustCompile(`/control\.(Handle\w*|Serve)$|/cluster\.serve$`)
	// Constants are frozen by their name (calls, files, formats), or by their value (magic lines and domain separation labels).
	frozenNames  = regexp.MustCompile(`^(kind|method)[A-Z]|(File|Dir|[mM]agic|Suffix)$`)
	frozenValues = regexp.MustCompile(`^conclave[-/]`)
)

// listed is a package as go list prints it.
type listed struct {
	ImportPath, Dir, Export string
	GoFiles, CgoFiles       []string
	DepOnly                 bool
}

// schema collects one line for each call, field and constant.
type schema struct {
	lines map[string]bool
	seen  map[string]bool // named types
}

// describe finds what is encoded by its types, so a struct needs no tag, and no entry in a list, to be covered.
func describe(t *testing.T) map[string]bool {
	t.Helper()
	packages, files := list(t), token.NewFileSet()
	imports := importer.ForCompiler(files, "gc", func(path string) (io.ReadCloser, error) { return os.Open(packages[path].Export) })
	s := schema{lines: map[string]bool{}, seen: map[string]bool{}}
	var checked []*types.Package
	for _, p := range packages {
		if p.DepOnly || strings.HasSuffix(p.ImportPath, "test") {
			continue
		}
		if _, err := os.ReadDir(p.Dir); err != nil { // so that go test does not take the result from its cache when a file is added
			t.Fatal(err)
		}
		var sources []*ast.File
		for _, name := range append(p.GoFiles, p.CgoFiles...) {
			source, err := parser.ParseFile(files, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			sources = append(sources, source)
		}
		info := &types.Info{
			Types: map[ast.Expr]types.TypeAndValue{}, Uses: map[*ast.Ident]types.Object{}, Instances: map[*ast.Ident]types.Instance{},
		}
		config := types.Config{Importer: imports, FakeImportC: true, Error: func(error) {}}
		pkg, err := config.Check(p.ImportPath, files, sources, info)
		if err != nil && len(p.CgoFiles) == 0 { // the checker does not know the types of C
			t.Fatal(err)
		}
		for _, source := range sources {
			for node := range ast.Preorder(source) {
				s.node(pkg, info, node)
			}
		}
		s.declarations(pkg)
		checked = append(checked, pkg)
	}
	for _, pkg := range checked {
		s.constants(pkg)
	}
	return s.lines
}

func list(t *testing.T) map[string]listed {
	t.Helper()
	cmd := exec.Command("go", "list", "-export", "-deps", "-json=ImportPath,Dir,Export,GoFiles,CgoFiles,DepOnly")
	cmd.Args = append(cmd.Args, scanned...)
	cmd.Dir, cmd.Env, cmd.Stderr = filepath.Join("..", ".."), append(os.Environ(), "CGO_ENABLED=1"), os.Stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	all := map[string]listed{}
	for decoder := json.NewDecoder(bytes.NewReader(out)); decoder.More(); {
		var p listed
		if err := decoder.Decode(&p); err != nil {
			t.Fatal(err)
		}
		all[p.ImportPath] = p
	}
	return all
}

// recordedPaths gives a package the path under which releases recorded it. A package's path is not part of any encoding.
var recordedPaths = strings.NewReplacer("cmd/internal/node/", "cmd/internal/", "internal/space", "cluster/space", "vault/uses", "vault")

func short(pkg *types.Package) string {
	return recordedPaths.Replace(strings.TrimPrefix(pkg.Path(), module))
}

func (s schema) add(owner, text string) { s.lines[owner+": "+text] = true }

// node looks at one piece of syntax.
func (s schema) node(pkg *types.Package, info *types.Info, node ast.Node) {
	switch n := node.(type) {
	case *ast.CallExpr:
		s.call(pkg, info, n)
	case *ast.ValueSpec:
		if short(pkg) != "vault/control" || n.Names[0].Name != "named" { // the errors that cross from node to node
			return
		}
		for part := range ast.Preorder(n) {
			if name, ok := part.(*ast.BasicLit); ok {
				s.add(short(pkg), "error "+name.Value)
			}
		}
	}
}

func (s schema) call(pkg *types.Package, info *types.Info, call *ast.CallExpr) {
	name, _ := call.Fun.(*ast.Ident)
	if selector, ok := call.Fun.(*ast.SelectorExpr); ok {
		name = selector.Sel
	}
	function, ok := info.Uses[name].(*types.Func)
	switch {
	case !ok:
	case encoders.MatchString(function.FullName()):
		value := info.TypeOf(call.Args[0])
		if anonymous, ok := value.(*types.Struct); ok {
			s.fields(short(pkg)+".struct", anonymous)
		} else {
			s.shape(value)
		}
	case handlers.MatchString(function.FullName()):
		args := info.Instances[name].TypeArgs
		question, answer := s.shape(args.At(args.Len()-2)), s.shape(args.At(args.Len()-1))
		for _, arg := range call.Args {
			if kind := info.Types[arg].Value; kind != nil {
				s.add(short(pkg), fmt.Sprintf("call %s %s -> %s", kind.ExactString(), question, answer))
			}
		}
	}
}

// declarations adds the structs with a tag, for those that reach an encoder through an interface.
func (s schema) declarations(pkg *types.Package) {
	for _, name := range pkg.Scope().Names() {
		declared, ok := pkg.Scope().Lookup(name).(*types.TypeName)
		if ok && tagged(declared.Type(), `cbor:"`, `json:"`) {
			s.shape(declared.Type())
		}
	}
}

func tagged(t types.Type, words ...string) bool {
	structure, ok := t.Underlying().(*types.Struct)
	for i := 0; ok && i < structure.NumFields(); i++ {
		for _, word := range words {
			if strings.Contains(structure.Tag(i), word) {
				return true
			}
		}
	}
	return false
}

// constants adds the names of calls and files, the labels, and the values of every enumeration that is encoded.
func (s schema) constants(pkg *types.Package) {
	for _, name := range pkg.Scope().Names() {
		c, ok := pkg.Scope().Lookup(name).(*types.Const)
		if !ok {
			continue
		}
		text := c.Val().Kind() == constant.String
		named, _ := c.Type().(*types.Named)
		switch {
		case text && (frozenNames.MatchString(name) || frozenValues.MatchString(constant.StringVal(c.Val()))):
			s.add(short(pkg), "constant "+c.Val().ExactString())
		case named != nil && named.Obj().Pkg() == pkg && s.seen[typeName(named)], name == "Format", name == "layout":
			s.add(short(pkg), fmt.Sprintf("constant %s = %s", name, c.Val().ExactString()))
		}
	}
}

func typeName(t *types.Named) string { return short(t.Obj().Pkg()) + "." + t.Obj().Name() }

// shape spells a type as it is encoded, and adds the fields of every struct that it reaches.
func (s schema) shape(t types.Type) string {
	switch t := types.Unalias(t).(type) {
	case *types.Pointer:
		return "*" + s.shape(t.Elem())
	case *types.Slice:
		return "[]" + s.shape(t.Elem())
	case *types.Array:
		return fmt.Sprintf("[%d]%s", t.Len(), s.shape(t.Elem()))
	case *types.Map:
		return fmt.Sprintf("map[%s]%s", s.shape(t.Key()), s.shape(t.Elem()))
	case *types.Struct:
		return "{" + strings.Join(s.fieldsOf(t), "; ") + "}"
	case *types.Named:
		return s.named(t)
	case *types.Basic:
		return types.Typ[t.Kind()].Name() // byte and uint8 are one type
	default:
		return t.String()
	}
}

func (s schema) named(t *types.Named) string {
	if t.String() == "encoding/json/jsontext.Value" { // releases recorded it under the name that is now its alias
		return "encoding/json.RawMessage"
	}
	if t.Obj().Pkg() == nil || !strings.HasPrefix(t.Obj().Pkg().Path(), module) {
		return t.String()
	}
	name := typeName(t)
	first := !s.seen[name]
	s.seen[name] = true
	for method := range t.Methods() {
		if strings.HasPrefix(method.Name(), "Marshal") {
			s.add(name, "method "+method.Name())
		}
	}
	structure, ok := t.Origin().Underlying().(*types.Struct)
	if !ok {
		return s.shape(t.Underlying())
	}
	if inLog := strings.HasPrefix(name, "fsm") && tagged(t, "keyasint"); first && !inLog {
		s.fields(name, structure)
	}
	return name
}

func (s schema) fields(owner string, structure *types.Struct) {
	for _, field := range s.fieldsOf(structure) {
		s.add(owner, field)
	}
}

// fieldsOf names fields as the encoders do: by their tag, or else by their name in Go.
func (s schema) fieldsOf(structure *types.Struct) (all []string) {
	for i := range structure.NumFields() {
		field, tags := structure.Field(i), reflect.StructTag(structure.Tag(i))
		tag, ok := tags.Lookup("cbor")
		if !ok {
			tag = tags.Get("json")
		}
		if tag == "-" || (tag == "" && !field.Exported() && !field.Embedded()) {
			continue
		}
		tag = strings.Replace(tag, ",omitempty", "", 1) // a reader gets the zero value either way
		if tag == "" || tag[0] == ',' {
			tag = field.Name() + tag
		}
		all = append(all, tag+" "+s.shape(field.Type()))
	}
	return all
}
