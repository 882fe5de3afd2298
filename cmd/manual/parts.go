package manual

import (
	"path"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/internal/lazyregexp"
)

// PartMark begins the line below a "##" heading that makes its section a topic of its own: <!-- topic: NAME -->.
// An error message can then point at one runbook, although a page has several.
const PartMark = "<!-- topic: "

// Topics returns every page, each followed by its parts.
func Topics() []Page {
	var all []Page
	for _, p := range Pages() {
		all = append(append(all, p), p.Parts...)
	}
	return all
}

// findParts sets the page's parts, and the text that belongs to none of them.
func (p *Page) findParts() {
	p.own = p.text
	for at := 0; ; {
		mark := strings.Index(p.text[at:], "\n"+PartMark)
		if mark < 0 {
			return
		}
		mark += at
		start, end := strings.LastIndex(p.text[:mark], "\n")+1, len(p.text)
		if next := strings.Index(p.text[mark:], "\n## "); next >= 0 {
			end = mark + next + 1
		}
		name, _, _ := strings.Cut(p.text[mark+1+len(PartMark):], " ")
		title, text := strings.TrimPrefix(p.text[start:mark], "## "), p.text[start:end]
		p.Parts = append(p.Parts, Page{
			Topic: name, Aliases: aliasesOf(name), Section: p.Section, Path: p.Path, Title: title, Within: p.Topic, text: text, own: text,
		})
		p.own, at = strings.Replace(p.own, text, "", 1), end-1
	}
}

var punctuation = lazyregexp.New(`[^\p{L}\p{N} _-]`)

// Anchor returns the name that GitHub gives to a heading.
func Anchor(heading string) string {
	return strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(heading), ""), " ", "-")
}

// hasHeading reports whether a link with this anchor leads into the page's text.
func (p Page) hasHeading(anchor string) bool { return p.headingAt(anchor) != "" }

// headingAt returns the heading that has this anchor, or "".
func (p Page) headingAt(anchor string) string {
	for line := range strings.Lines(p.text) {
		if found := heading.FindStringSubmatch(line); found != nil && Anchor(found[2]) == anchor {
			return found[2]
		}
	}
	return ""
}

// topicAt returns the smallest topic that holds the target of a link to a page.
func topicAt(file, anchor string) string {
	topic := strings.TrimSuffix(path.Base(file), ".md")
	for _, p := range Pages() {
		if p.Topic != topic {
			continue
		}
		if i := slices.IndexFunc(p.Parts, func(part Page) bool { return part.hasHeading(anchor) }); i >= 0 {
			return p.Parts[i].Topic
		}
	}
	return topic
}
