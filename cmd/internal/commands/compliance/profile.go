package compliance

import (
	"bytes"
	"crypto/sha256"
	"embed"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/yamlfile"
	"github.com/conclave-vault/conclave/internal/lazyregexp"
)

//go:embed profiles/*.yaml
var profileFiles embed.FS

// Limits of a profile. ISO/IEC 27001 has 93 controls, and PCI DSS some 250.
const (
	maxProfileBytes = 512 << 10
	maxControls     = 500
	maxUses         = 16 // of checks, in one control
)

// profile says which checks belong to which controls of a standard.
type profile struct {
	Name     string        `yaml:"name"`
	Title    string        `yaml:"title"`
	Covers   string        `yaml:"covers"` // which parts of the standard are here, and which are not
	Controls []requirement `yaml:"controls"`

	sha256 string // of the file
}

// requirement is a control as a profile states it.
type requirement struct {
	ID        string `yaml:"id"`
	Subject   string `yaml:"subject"`
	Checks    []use  `yaml:"checks"`
	Outside   string `yaml:"outside"`   // the part that is about people and premises
	Unchecked string `yaml:"unchecked"` // the part that is about the software, and that no check looks at
}

// use is a check with its parameters.
type use struct {
	Check string    `yaml:"check"`
	With  arguments `yaml:"with"`
}

// builtInProfiles lists their names.
func builtInProfiles() (names []string) {
	entries, _ := profileFiles.ReadDir("profiles") // it is in the program
	for _, e := range entries {
		names = append(names, strings.TrimSuffix(e.Name(), ".yaml"))
	}
	return names
}

// builtInText is the file of a built-in profile; nil if there is none of that name.
func builtInText(name string) []byte {
	text, _ := profileFiles.ReadFile("profiles/" + name + ".yaml")
	return text
}

func digest(text []byte) string { return fmt.Sprintf("%x", sha256.Sum256(text)) }

var profileName = lazyregexp.New(`^[a-z0-9][a-z0-9.-]{0,62}$`)

// parseProfile is strict: a misspelt "outside" would turn a part that is met into a control that is met.
func parseProfile(text []byte) (*profile, error) {
	if len(text) > maxProfileBytes {
		return nil, fmt.Errorf("it is larger than %d KiB", maxProfileBytes>>10)
	}
	p := &profile{sha256: digest(text)}
	if err := yamlfile.Decode(text, p, yamlfile.Options{}); errors.Is(err, yamlfile.ErrDocuments) {
		return nil, errors.New("unexpected data follows the profile")
	} else if err != nil {
		return nil, err
	}
	switch ours := builtInText(p.Name); {
	case !profileName.MatchString(p.Name) || blank(p.Title) || blank(p.Covers):
		return nil, errors.New("it needs a \"name\" of lower-case letters, digits and dashes, a \"title\", and \"covers\"")
	case ours != nil && !bytes.Equal(ours, text):
		return nil, fmt.Errorf("%s is the name of a built-in profile, and this one differs from it: give it another name", p.Name)
	case len(p.Controls) == 0 || len(p.Controls) > maxControls:
		return nil, fmt.Errorf("it needs 1 to %d controls", maxControls)
	}
	seen := map[string]bool{}
	for _, r := range p.Controls {
		if seen[r.ID] {
			return nil, fmt.Errorf("control %.40q appears twice", r.ID)
		}
		seen[r.ID] = true
		if err := r.validate(); err != nil {
			return nil, fmt.Errorf("control %.40q: %w", r.ID, err)
		}
	}
	return p, nil
}

func blank(s string) bool { return strings.TrimSpace(s) == "" }

func (r requirement) validate() error {
	switch {
	case blank(r.ID) || blank(r.Subject):
		return errors.New(`it needs an "id" and a "subject"`)
	case len(r.Checks) == 0 && blank(r.Outside) && blank(r.Unchecked):
		return errors.New(`it needs "checks", "outside" or "unchecked"`)
	case len(r.Checks) > maxUses:
		return fmt.Errorf("it has more than %d checks", maxUses)
	}
	for _, u := range r.Checks {
		c := checkNamed(u.Check)
		if c == nil {
			return fmt.Errorf("there is no check %.40q", u.Check)
		}
		for _, name := range slices.Sorted(maps.Keys(u.With)) {
			if _, has := c.takes[name]; !has {
				return fmt.Errorf("check %s has no parameter %.40q", c.name, name)
			}
		}
		for _, name := range slices.Sorted(maps.Keys(c.takes)) {
			if p := c.takes[name]; !p.accepts(u.With[name]) {
				return fmt.Errorf("check %s needs %s: %s, and has %.40q", c.name, name, p.is, u.With[name])
			}
		}
	}
	return nil
}

// parameter is a kind of value. None has a default: the reader of a profile sees every bound in it. None accepts what a shell would interpret, because values stand in commands.
type parameter struct {
	is      string
	accepts func(string) bool
}

var (
	number = parameter{"a number from 1 to 9999", lazyregexp.New(`^[1-9][0-9]{0,3}$`).MatchString}
	period = parameter{"days or years, like 90d or 2y", lazyregexp.New(`^([1-9][0-9]{0,3}d|[1-9][0-9]?y)$`).MatchString}
)

func oneOf(values ...string) parameter {
	return parameter{"one of " + strings.Join(values, ", "), func(s string) bool { return slices.Contains(values, s) }}
}

// arguments are values that their parameters have accepted.
type arguments map[string]string

func (a arguments) number(name string) int {
	n, _ := strconv.Atoi(strings.TrimRight(a[name], "dy"))
	return n
}

// period counts a year as 365 days, as the flags of all commands do.
func (a arguments) period(name string) time.Duration {
	days := time.Duration(a.number(name)) * 24 * time.Hour
	if strings.HasSuffix(a[name], "y") {
		return 365 * days
	}
	return days
}

// fill puts the values where a text has {name}.
func (a arguments) fill(text string) string {
	for name, value := range a {
		text = strings.ReplaceAll(text, "{"+name+"}", value)
	}
	return text
}
