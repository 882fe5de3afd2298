package cli

import (
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/cmd/internal/duration"
	"github.com/conclave-vault/conclave/internal/lazyregexp"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// SplitPairs reads the k=v arguments of a flag; a name twice is refused, because only one of them could count.
func SplitPairs(flag string, args []string) ([]*vaultpb.Label, error) {
	var pairs []*vaultpb.Label
	seen := map[string]bool{}
	for _, arg := range args {
		name, value, ok := strings.Cut(arg, "=")
		if !ok && flag == "context" {
			return nil, BadArgument(fmt.Sprintf("--context %q is not name=value, nor the name of a saved context", arg), "")
		}
		if !ok || name == "" {
			return nil, BadArgument(fmt.Sprintf("--%s %q is not name=value", flag, arg), "")
		}
		if seen[name] {
			return nil, BadArgument(fmt.Sprintf("--%s names %q twice", flag, name), "")
		}
		seen[name] = true
		pairs = append(pairs, &vaultpb.Label{Name: name, Value: value})
	}
	return pairs, nil
}

// nextPair is where an argument goes on with what looks like another name=value.
var nextPair = lazyregexp.New(`\\?, *[\w.:/-]+=`)

// checkPairs refuses two pairs in one flag. Other programs take a=b,c=d for two. Here it would be one, and a deny or a filter would miss in silence.
// A comma that belongs to the value is written \, where it looks like that, and the backslash is taken out.
func checkPairs(cmd *cobra.Command) error {
	for _, flag := range []string{"label", "remove-label", "remove", "set", "context", "require"} {
		f := cmd.Flags().Lookup(flag)
		if f == nil || !f.Changed {
			continue
		}
		args, put := []string{f.Value.String()}, func([]string) error { return nil }
		switch v := f.Value.(type) {
		case pflag.SliceValue:
			args, put = v.GetSlice(), v.Replace
		case *single:
			put = func(args []string) error { return v.Value.Set(args[0]) }
		}
		for i, arg := range args {
			at := -1
			if name, _, _ := strings.Cut(arg, "="); flag != "context" {
				at = strings.Index(name, ",")
			}
			for _, next := range nextPair.FindAllStringIndex(arg, -1) {
				if at < 0 && arg[next[0]] == ',' {
					at = next[0]
				}
			}
			if at >= 0 {
				return BadArgument(fmt.Sprintf(`--%s takes one value at a time, but %q looks like several; write a comma inside a value as '\,'`,
					flag, arg), severally(f, arg[:at], arg[at+1:]))
			}
			args[i] = nextPair.ReplaceAllStringFunc(arg, func(next string) string { return next[strings.Index(next, ","):] })
		}
		if err := put(args); err != nil {
			return err
		}
	}
	return nil
}

// severally shows how a flag is repeated; empty if it cannot be.
func severally(f *pflag.Flag, first, rest string) string {
	if _, repeats := f.Value.(pflag.SliceValue); !repeats {
		return ""
	}
	return fmt.Sprintf("--%s %s --%[1]s %[3]s", f.Name, first, strings.TrimSpace(rest))
}

// ContextOf reads the --context arguments of a cipher.
func ContextOf(args []string) (map[string]string, error) {
	pairs, err := SplitPairs("context", args)
	if err != nil || len(pairs) == 0 {
		return nil, err
	}
	context := make(map[string]string, len(pairs))
	for _, p := range pairs {
		context[p.GetName()] = p.GetValue()
	}
	return context, nil
}

const Day = 24 * time.Hour

// period is a flag that writes a duration into a message, as people write cryptoperiods: 90d, 1y, 12h30m; 0 for none. A year has 365 days.
// VersionNumber is of a key. An explicit 0 is refused, because it would stand for all of them: a script that counts back from a new key's first one would end the key.
type VersionNumber struct{ Into *uint32 }

// String implements pflag.Value.
func (v VersionNumber) String() string {
	if *v.Into == 0 {
		return ""
	}
	return strconv.FormatUint(uint64(*v.Into), 10)
}

// Set implements pflag.Value.
func (v VersionNumber) Set(text string) error {
	n, err := strconv.ParseUint(text, 10, 32)
	if err == nil && n == 0 {
		err = errors.New("versions are counted from 1; omit the flag to use the default")
	}
	*v.Into = uint32(n)
	return err
}

// Type implements pflag.Value.
func (VersionNumber) Type() string { return "number" }

// Instant is a time as text, which parseTime and parseSince read. An empty one is refused: it is a variable that a script has not set, and without the date a key would be made that never ends.
type Instant struct{ Into *string }

// String implements pflag.Value.
func (i Instant) String() string { return *i.Into }

// Set implements pflag.Value.
func (i Instant) Set(text string) error {
	if *i.Into = text; text == "" {
		return errors.New("it is empty; omit the flag if you do not want to set a time")
	}
	return nil
}

// Type implements pflag.Value.
func (Instant) Type() string { return "time" }

type Period struct{ Into **durationpb.Duration }

// String implements pflag.Value.
func (p Period) String() string {
	return Span((*p.Into).AsDuration()).Short()
}

// Set implements pflag.Value.
func (p Period) Set(text string) error {
	d, err := ParseSpan(text)
	if *p.Into = durationpb.New(d); d == 0 {
		*p.Into = nil
	}
	return err
}

// Type implements pflag.Value.
func (Period) Type() string { return "duration" }

func ParseSpan(text string) (time.Duration, error) { return duration.Parse(text) }

// days lets a plain duration flag take what every other duration takes: 1d, 1y.
type days struct{ pflag.Value }

// Set implements pflag.Value.
func (d days) Set(text string) error {
	if _, err := time.ParseDuration(text); err == nil { // commands judge negative values themselves
		return d.Value.Set(text)
	}
	length, err := duration.Parse(text)
	if err != nil {
		return err
	}
	return d.Value.Set(length.String())
}

// allowDays wraps a flag that was made with DurationVar.
func allowDays(f *pflag.Flag) {
	if reflect.TypeOf(f.Value).String() == "*pflag.durationValue" {
		f.Value = days{f.Value}
	}
}

// single refuses a second value for a flag that takes one: --name a --name b would else revoke b alone, and say done.
type single struct {
	pflag.Value
	given *string
}

// Set implements pflag.Value.
func (s *single) Set(text string) error {
	text = WithoutFileMarks(text)
	if s.given != nil && *s.given != text {
		return errors.New("it takes one value but is given twice; run the command once for each value")
	}
	s.given = &text
	return s.Value.Set(text)
}

// WithoutFileMarks removes what "$(cat FILE)" leaves around a value that was saved on Windows. Data to sign or encrypt never comes
// this way: it is read from a file or from stdin.
func WithoutFileMarks(text string) string {
	return strings.TrimSuffix(strings.TrimPrefix(text, "\ufeff"), "\r")
}
