package config

import (
	"fmt"
	"os"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/conclave-vault/conclave/cmd/internal/yamlfile"
	"github.com/conclave-vault/conclave/internal/lazyregexp"
	"github.com/conclave-vault/conclave/internal/textfile"
)

// Warnings names the lines of a file that may not mean what they seem to. They are no errors, because releases started with such files.
func Warnings(path string) (all []string) {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() { // a pipe cannot be read twice
		return nil
	}
	text, err := textfile.Read(path, maxFile)
	if err != nil || checkPINShape(text) != nil {
		return nil
	}
	var c Config
	if yamlfile.Decode(text, &c, yamlfile.Options{Warn: func(w string) { all = append(all, w) }}) != nil {
		return all // Load reports the error
	}
	for _, p := range c.paths() {
		if shellSyntax.MatchString(*p) {
			shown := *p
			if at := strings.LastIndexByte(shown, '@'); at >= 0 { // it may be a proxy with its password, in the place of a file
				shown = "…" + shown[at:]
			}
			all = append(all, fmt.Sprintf("the path %.200q is read as it is written: ~ and variables are not expanded", shown))
		}
	}
	top, _ := yamlfile.Parse(text) // Decode has parsed it
	for _, m := range misreadings {
		for _, n := range valuesAt(top, strings.Split(m.setting, ".")) {
			if m.value.MatchString(n.Value) {
				all = append(all, fmt.Sprintf("line %d: %s: %.40s %s", n.Line, m.setting, n.Value, m.reading))
			}
		}
	}
	return all
}

var (
	shellSyntax = lazyregexp.New(`^~|\$[A-Za-z_{]`)
	zero        = lazyregexp.New(`^0[a-z]*$`)
	minutes     = lazyregexp.New(`^[1-9][0-9]*m$`)
)

const (
	meansDefault = "selects the default, and does not remove the limit"
	meansMinutes = "is read as minutes, not months; give days, like 180d"
)

// misreadings are valid values with which a node keeps fewer records or backups than their author probably meant.
var misreadings = []struct {
	setting string
	value   *lazyregexp.Regexp
	reading string
}{
	{"backup.keep", zero, meansDefault},
	{"usage_log.max_mib", zero, meansDefault},
	{"archive.keep", zero, meansDefault},
	{"files.keep", zero, meansDefault},
	{"files.max_mib", zero, meansDefault},
	{"archive.keep", minutes, meansMinutes},
	{"archive.keep_events", minutes, meansMinutes},
}

// valuesAt follows names down from a node, through every item of a list.
func valuesAt(n *yaml.Node, names []string) (all []*yaml.Node) {
	switch n = resolved(n); {
	case n == nil:
		return nil
	case len(names) == 0:
		return []*yaml.Node{n}
	case n.Kind == yaml.SequenceNode:
		for _, item := range n.Content {
			all = append(all, valuesAt(item, names)...)
		}
		return all
	}
	_, value := entry(n, names[0])
	return valuesAt(value, names[1:])
}
