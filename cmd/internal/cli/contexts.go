package cli

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/conclave-vault/conclave/cmd/internal/yamlfile"
	"github.com/conclave-vault/conclave/internal/lazyregexp"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/transport/kind"
)

// maxContextsBytes is enough for thousands of contexts.
const maxContextsBytes = 1 << 20

// contextName has no "=", so that a name is never mistaken for a pair of an encryption context.
var contextName = lazyregexp.New(`^[\pL\pN][\pL\pM\pN._@-]*$`)

// isContextName counts the characters itself. A repeat count in the pattern would copy the Unicode tables once for each character, which
// takes a fifth of the time that the program needs to start.
func isContextName(s string) bool {
	return utf8.RuneCountInString(s) <= 100 && contextName.MatchString(s)
}

// ErrNoHome means that the environment names no directory for the contexts.
var ErrNoHome = errors.New("neither " + here.config.variable + " nor XDG_CONFIG_HOME is an absolute path, so contexts cannot be stored")

// Context names a cluster and the credentials for it. It holds absolute paths and no file contents, so it has no secret, and it follows
// files that are renewed in place. With neither a certificate nor a token, commands use the session of conclave login.
type Context struct {
	Name              string   `yaml:"name" json:"name"`
	Addresses         []string `yaml:"addresses" json:"addresses"`
	CACert            string   `yaml:"cacert" json:"cacert"`
	Cert              string   `yaml:"cert,omitempty" json:"cert"`
	Key               string   `yaml:"key,omitempty" json:"key"`
	KeyPassphraseFile string   `yaml:"key_passphrase_file,omitempty" json:"key_passphrase_file"`
	TokenFile         string   `yaml:"token_file,omitempty" json:"token_file"`
}

// Files returns the fields that name a file and are set.
func (c *Context) Files() []*string {
	all := []*string{&c.CACert, &c.Cert, &c.Key, &c.KeyPassphraseFile, &c.TokenFile}
	return slices.DeleteFunc(all, func(path *string) bool { return *path == "" })
}

// Validate checks the name, and that nothing is missing. It reads no file.
func (c *Context) Validate() error {
	switch {
	case !isContextName(c.Name):
		return fmt.Errorf("%q is not a context name: use up to 100 letters, digits and . _ @ -, starting with a letter or digit", c.Name)
	case len(c.Addresses) == 0 || c.CACert == "":
		return fmt.Errorf("context %s needs the addresses of nodes and the cluster's CA certificate", c.Name)
	case (c.Cert == "") != (c.Key == ""):
		return fmt.Errorf("context %s needs both a certificate and its private key, or neither", c.Name)
	}
	return nil
}

// Contexts is the content of a user's contexts file.
type Contexts struct {
	Current string    `yaml:"current,omitempty"` // empty: none
	Items   []Context `yaml:"contexts,omitempty"`
}

func (all *Contexts) index(name string) int {
	return slices.IndexFunc(all.Items, func(c Context) bool { return c.Name == name })
}

// Get returns the context with the given name, or an error of kind NOT_FOUND.
func (all *Contexts) Get(name string) (Context, error) {
	if i := all.index(name); i >= 0 {
		return all.Items[i], nil
	}
	return Context{}, kind.New(kind.NotFound, fmt.Sprintf("there is no context %q", name),
		map[string]string{kind.MetaTry: "conclave context list"})
}

// Put adds a context, or replaces the one with its name. Relative paths start at the working directory.
func (all *Contexts) Put(c Context) (err error) {
	if err := c.Validate(); err != nil {
		return BadArgument(err.Error(), "")
	}
	for _, path := range c.Files() {
		if *path, err = filepath.Abs(*path); err != nil {
			return err
		}
	}
	if i := all.index(c.Name); i >= 0 {
		all.Items[i] = c
	} else {
		all.Items = append(all.Items, c)
	}
	return nil
}

// Remove forgets a context. No other one becomes current in its place: the next command would go to a cluster that nobody chose.
func (all *Contexts) Remove(name string) error {
	if _, err := all.Get(name); err != nil {
		return err
	}
	all.Items = slices.DeleteFunc(all.Items, func(c Context) bool { return c.Name == name })
	if all.Current == name {
		all.Current = ""
	}
	return nil
}

// contextsFile is empty if there is no home. A relative directory is ignored, or the working directory would choose the cluster.
func contextsFile(getenv func(string) string) string {
	for _, dir := range []string{getenv("XDG_CONFIG_HOME"), here.config.path(getenv)} {
		if filepath.IsAbs(dir) {
			return filepath.Join(dir, "conclave", "contexts.yaml")
		}
	}
	return ""
}

// CredentialsDir returns the directory for the credentials that the user has taken over. It is beside the contexts.
func CredentialsDir(getenv func(string) string) (string, error) {
	path := contextsFile(getenv)
	if path == "" {
		return "", ErrNoHome
	}
	return filepath.Join(filepath.Dir(path), "credentials"), nil
}

// LoadContexts reads the user's contexts. Without a home or a file, there are none.
func LoadContexts(getenv func(string) string) (all Contexts, _ error) {
	path := contextsFile(getenv)
	file, err := textfile.Read(path, maxContextsBytes)
	if path == "" || errors.Is(err, fs.ErrNotExist) {
		return all, nil
	}
	if err == nil {
		all, err = parseContexts(file)
	}
	if err != nil {
		return Contexts{}, BadArgument(fmt.Sprintf("the contexts in %s: %v", path, err), "correct or remove that file")
	}
	return all, nil
}

func parseContexts(file []byte) (all Contexts, _ error) {
	if err := yamlfile.Decode(file, &all, yamlfile.Options{}); err != nil {
		return all, err
	}
	for i, c := range all.Items {
		if err := c.Validate(); err != nil {
			return all, err
		}
		if all.index(c.Name) != i {
			return all, fmt.Errorf("context %s appears twice", c.Name)
		}
		for _, path := range c.Files() {
			if !filepath.IsAbs(*path) {
				return all, fmt.Errorf("context %s: %q is not an absolute path", c.Name, *path)
			}
		}
	}
	return all, nil
}

// UpdateContexts changes the user's contexts under the file's lock. After an error, the file is as it was.
func UpdateContexts(getenv func(string) string, change func(*Contexts) error) error {
	path := contextsFile(getenv)
	if path == "" {
		return ErrNoHome
	}
	if err := wholefile.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	var refused error // reported by itself, because it is not a failure to write
	err := wholefile.Write(path, func(w io.Writer) error {
		var all Contexts
		if all, refused = LoadContexts(getenv); refused == nil {
			refused = change(&all)
		}
		if refused != nil {
			return refused
		}
		text, err := yaml.Marshal(all)
		if err != nil {
			return err
		}
		_, err = fmt.Fprintf(w, "# conclave context rewrites this file, and keeps no comments.\n%s", text)
		return err
	})
	if refused != nil {
		return refused
	}
	return err
}
