package foreign

import (
	"errors"
	"fmt"
	"strings"
)

// template is text with placeholders. Before a placeholder stands a text, which may be empty at the beginning only; a last text stands after all of them.
type template struct {
	text  string
	texts []string
	names []string // one fewer
	stop  string   // no value has this character: it parts segments
}

// parse reads "text{name}text". Between two placeholders there is text, else nobody could say where one value ends.
func parse(text, stop string) (template, error) {
	t := template{text: text, stop: stop}
	for rest := text; ; {
		before, after, found := strings.Cut(rest, "{")
		if strings.Contains(before, "}") {
			return template{}, fmt.Errorf("%q has a } without a {", text)
		}
		if len(t.names) > 0 && before == "" && found {
			return template{}, fmt.Errorf("%q has two adjacent placeholders: put a separator between them", text)
		}
		t.texts = append(t.texts, before)
		if !found {
			return t, nil
		}
		name, behind, closed := strings.Cut(after, "}")
		if !closed || !isPlaceholder(name) {
			return template{}, fmt.Errorf("%q: write a placeholder as {name}, using a-z", text)
		}
		t.names, rest = append(t.names, name), behind
	}
}

func isPlaceholder(s string) bool {
	return s != "" && strings.Trim(s, "abcdefghijklmnopqrstuvwxyz") == ""
}

// fit finds the values by which the template is exactly s. A value has letters, digits, '.', '_' and '-'; it ends where the next text begins, and has not that text's
// first character. So there is one way to fit or none.
func (t template) fit(s string) (map[string]string, bool) {
	rest, ok := strings.CutPrefix(s, t.texts[0])
	if !ok {
		return nil, false
	}
	values := make(map[string]string, len(t.names))
	for i, name := range t.names {
		next := t.texts[i+1]
		end := len(rest)
		if next != "" {
			end = strings.IndexByte(rest, next[0])
		}
		if end <= 0 || !isValue(rest[:end]) || t.stop != "" && strings.Contains(rest[:end], t.stop) {
			return nil, false
		}
		if before, twice := values[name]; twice && before != rest[:end] {
			return nil, false
		}
		values[name] = rest[:end]
		if rest, ok = strings.CutPrefix(rest[end:], next); !ok {
			return nil, false
		}
	}
	return values, rest == ""
}

func isValue(s string) bool {
	for _, c := range []byte(s) {
		if (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && c != '.' && c != '_' && c != '-' {
			return false
		}
	}
	return true
}

var errUnreadable = errors.New("another certificate could get the same name: a value in this one contains the character that separates it from the next value")

// fill puts values in. What comes out must be read back as the same values: "{ns}.{name}" would make one name of a.b and c, and of a and b.c.
func (t template) fill(values map[string]string) (string, error) {
	var out strings.Builder
	out.WriteString(t.texts[0])
	for i, name := range t.names {
		out.WriteString(values[name])
		out.WriteString(t.texts[i+1])
	}
	back, ok := t.fit(out.String())
	if !ok {
		return "", fmt.Errorf("%q: %w", out.String(), errUnreadable)
	}
	for _, name := range t.names {
		if back[name] != values[name] {
			return "", fmt.Errorf("%q: %w", out.String(), errUnreadable)
		}
	}
	return out.String(), nil
}

// common reports whether some name fits both templates. It may wrongly report true where a placeholder stands twice, or contains the text after it.
func (t template) common(other template) bool {
	a, b := t.characters(), other.characters()
	after := make([]bool, len(b)+1) // of a[i+1:] and b[j:]
	after[len(b)] = true
	for i := len(a) - 1; i >= 0; i-- {
		now := make([]bool, len(b)+1)
		for j := len(b) - 1; j >= 0; j-- {
			switch {
			case a[i] == anyValue && b[j] == anyValue:
				now[j] = after[j+1] || after[j] || now[j+1]
			case a[i] == anyValue:
				now[j] = t.takes(b[j]) && (after[j+1] || now[j+1])
			case b[j] == anyValue:
				now[j] = other.takes(a[i]) && (after[j+1] || after[j])
			default:
				now[j] = a[i] == b[j] && after[j+1]
			}
		}
		after = now
	}
	return after[0]
}

// anyValue stands for a placeholder; no name has it.
const anyValue = 0

func (t template) takes(c byte) bool { return isValue(string(c)) && string(c) != t.stop }

func (t template) characters() []byte {
	return []byte(strings.Join(t.texts, string(rune(anyValue))))
}
