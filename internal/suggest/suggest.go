// Package suggest builds the commands that alerts, errors, hints and reports tell a user to run. It quotes each argument so that the
// argument passes unchanged through a shell and Conclave's own parser, whatever characters it has.
//
// The package has no side effects, so every layer may import it. Its output is only for people to read, and must not go into an
// event or a signed message.
package suggest

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Command returns a command for this system's shell.
//
//	suggest.Command("conclave key suspend %s --reason %s", name, reason)
//
// The pattern must be a constant. A word of the pattern that has no formatting verb is printed unchanged. A word with a verb becomes
// exactly one argument, and is quoted if necessary. Use verbs such as %s or %d, but never %q or an argument index. If a word is just %s and
// its value is a Part, the word is replaced by that Part's arguments.
//
// The word after a flag is treated as the flag's value, so write positional arguments before a flag that takes no value.
func Command(pattern string, values ...any) string { return Args(pattern, values...).String() }

// Part is a sequence of arguments that can be inserted into a command, such as an optional flag. The zero Part inserts no arguments.
type Part []word

// word is one argument, before quoting.
type word struct {
	text string
	kind wordKind
}

type wordKind int

const (
	literal  wordKind = iota // a fixed word of a pattern; never quoted
	value                    // a caller's value; quoted if necessary, and never treated as a flag
	verbatim                 // quoted if necessary, and treated as a flag if it begins with a dash
)

func (w word) isFlag() bool { return w.kind != value && w.hasDash() }

func (w word) hasDash() bool { return len(w.text) > 1 && w.text[0] == '-' }

// Args formats a sequence of arguments that can be inserted into a command. The pattern follows the same rules as in Command.
func Args(pattern string, values ...any) Part {
	if false {
		_ = fmt.Sprintf(pattern, values...) // makes go vet check the callers' patterns
	}
	var part Part
	for field := range strings.FieldsSeq(pattern) {
		verbs := strings.Count(field, "%")
		if verbs == 0 {
			part = append(part, word{field, literal})
			continue
		}
		own := values[:min(verbs, len(values))]
		values = values[len(own):]
		part = append(part, expand(field, own)...)
	}
	return part
}

// expand substitutes values for the formatting verbs in one word of a pattern, and returns the resulting arguments.
func expand(field string, values []any) Part {
	if field == "%s" && len(values) == 1 {
		if part, ok := values[0].(Part); ok {
			return part
		}
	}
	if strings.HasPrefix(field, "-") {
		return Part{{fmt.Sprintf(field, values...), verbatim}}
	}
	return Part{{fmt.Sprintf(field, values...), value}}
}

// Words makes a Part from arguments that are already complete, such as those of the running process. An argument that begins
// with a dash remains a flag.
func Words(args ...string) Part {
	part := make(Part, len(args))
	for i, arg := range args {
		part[i] = word{arg, verbatim}
	}
	return part
}

// Each formats the pattern once for each value, and joins the results. The pattern must have one verb. Use it for a repeatable flag.
func Each[S ~string](pattern string, values []S) (part Part) {
	for _, v := range values {
		part = append(part, Args(pattern, v)...)
	}
	return part
}

// With returns the part followed by more arguments. The pattern is as for Command.
func (p Part) With(pattern string, values ...any) Part {
	return slices.Concat(p, Args(pattern, values...))
}

// Fill replaces a placeholder such as NAME with a value, in a text whose commands are already formatted. It replaces only whole, unquoted
// words, because a longer word or a quoted argument that contains the placeholder came from a user. The value must not begin with a dash.
func Fill(text, placeholder, value string) string {
	return argument.ReplaceAllStringFunc(text, func(found string) string {
		if rest, is := strings.CutPrefix(found, " "+placeholder); is && strings.Trim(rest, ".,;:)") == "" {
			return " " + Local.Word(value) + rest
		}
		return found
	})
}

// argument matches a space and the word after it.
var argument = regexp.MustCompile(` (\$?('[^']*'|\\')+|\S+)`)

// List joins items into the value of a flag that takes a comma-separated list. Use it even for a single item, which may
// contain a comma and need quotes.
func List[S ~string](items ...S) string {
	fields := make([]string, len(items))
	for i, item := range items {
		field := string(item)
		if strings.ContainsAny(field, ",\"\n") || strings.TrimSpace(field) != field {
			field = `"` + strings.ReplaceAll(field, `"`, `""`) + `"`
		}
		fields[i] = field
	}
	return strings.Join(fields, ",")
}

// String returns the arguments as a line for this system's shell.
func (p Part) String() string { return p.For(Local) }

// For returns the arguments as a line for the given shell.
//
// A value that begins with a dash needs care, so that it is not read as a flag. A flag's value is joined to the flag by "=". A positional
// value moves to the end of the line, behind "--", together with all later positional arguments.
func (p Part) For(shell Shell) string {
	var line, last []string
	for i, w := range p {
		text := w.text
		if w.kind != literal {
			text = shell.Word(text)
		}
		ofFlag := i > 0 && p[i-1].isFlag() && !strings.Contains(p[i-1].text, "=")
		switch {
		case w.isFlag():
			line = append(line, text)
		case ofFlag && w.hasDash() && strings.HasPrefix(p[i-1].text, "--"):
			line[len(line)-1] = shell.Word(p[i-1].text + "=" + w.text)
		case !ofFlag && (w.hasDash() || last != nil):
			last = append(last, text)
		default:
			line = append(line, text)
		}
	}
	if last != nil {
		line = slices.Concat(line, []string{"--"}, last)
	}
	return strings.Join(line, " ")
}

// Grantee returns a user's name as the first argument of conclave grant, which would take some names for its subcommands.
func Grantee(user string) string {
	if slices.Contains([]string{"history", "list", "remove", "rollback"}, user) {
		return "user/" + user
	}
	return user
}
