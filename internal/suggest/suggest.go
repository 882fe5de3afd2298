// Package suggest builds the commands that alerts, errors, hints and reports tell a user to run. A shell and Conclave's own
// parser read each argument back unchanged, whatever characters it has.
//
// The package is pure, so every layer may import it. Its output is for people: it belongs in no event and no signed message.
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
// The pattern is a constant. Its words without a formatting verb are printed unchanged. A word with a verb (such as %s or %d, without an
// index, and never %q) becomes exactly one argument, and is quoted if necessary. A Part that fills a whole word adds its own words. The
// word after a flag is treated as the flag's value, so write positional arguments before a flag that takes no value.
func Command(pattern string, values ...any) string { return Args(pattern, values...).String() }

// Part is a sequence of arguments, such as a flag that a command has only sometimes. The zero Part adds nothing.
type Part []word

// word is one argument, before quoting.
type word struct {
	text string
	kind wordKind
}

type wordKind int

const (
	literal  wordKind = iota // from a pattern, and never quoted
	value                    // quoted, and never read as a flag
	verbatim                 // quoted, but read as a flag if it begins with a dash
)

func (w word) isFlag() bool { return w.kind != value && w.hasDash() }

func (w word) hasDash() bool { return len(w.text) > 1 && w.text[0] == '-' }

// Args returns a part of a command. The pattern is as for Command.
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

// expand fills in one word of a pattern.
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

// Words returns arguments that are already in the form that their program reads, such as the arguments of the running process.
func Words(args ...string) Part {
	part := make(Part, len(args))
	for i, arg := range args {
		part[i] = word{arg, verbatim}
	}
	return part
}

// Each repeats a pattern, which has one verb, for each of the values. Use it for a repeatable flag.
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

// Fill replaces a placeholder, such as NAME, with a value in a text that contains finished commands. It does not change longer words or
// quoted arguments, because they are users' text. The value must not begin with a dash.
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

// List returns the value of a flag that splits at commas. Use it for a single item too.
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
// A value that begins with a dash must not be read as a flag. It is joined to its flag by "=". If it is positional, it and the
// positional arguments after it move to the end, behind "--".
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
