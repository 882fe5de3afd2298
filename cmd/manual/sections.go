package manual

import (
	"fmt"
	"strings"
)

// section is a heading of a page, with the text up to the next heading.
type section struct {
	title      string
	anchor     string // unique in the page, as on GitHub
	depth      int    // 1 for the page's title
	start, end int    // in the page's text, in bytes
}

// sections cuts the page at every heading outside a fenced block.
func (p Page) sections() []section {
	var all []section
	var at int
	var fenced bool
	seen := map[string]int{}
	for line := range strings.Lines(p.text) {
		if strings.HasPrefix(strings.TrimSpace(line), "```") {
			fenced = !fenced
		}
		if found := heading.FindStringSubmatch(line); found != nil && !fenced {
			s := section{title: found[2], anchor: Anchor(found[2]), depth: len(found[1]), start: at}
			seen[s.anchor]++
			if earlier := seen[s.anchor] - 1; earlier > 0 {
				s.anchor = fmt.Sprintf("%s-%d", s.anchor, earlier)
			}
			all = append(all, s)
		}
		at += len(line)
		if len(all) > 0 {
			all[len(all)-1].end = at
		}
	}
	return all
}

// nameOf returns the argument of "conclave help" that opens a section: its topic if it is one, or else PAGE/ANCHOR.
func (p Page) nameOf(s section) string {
	if s.depth == 1 {
		return p.Topic
	}
	for _, part := range p.Parts {
		if strings.HasPrefix(p.text[s.start:], part.text) {
			return part.Topic
		}
	}
	return p.Topic + "/" + s.anchor
}

// OpenSection returns the section that is named PAGE/ANCHOR, with its subsections. Unlike a topic, such a name changes
// with the heading.
func OpenSection(name string) (Page, bool) {
	topic, anchor, _ := strings.Cut(name, "/")
	for _, p := range pages() {
		if p.Topic == topic {
			return p.sectionAt(anchor)
		}
	}
	return Page{}, false
}

func (p Page) sectionAt(anchor string) (Page, bool) {
	all := p.sections()
	for i, s := range all {
		if s.anchor != anchor {
			continue
		}
		for _, next := range all[i+1:] {
			if next.depth <= s.depth {
				break
			}
			s.end = next.end
		}
		text := p.text[s.start:s.end]
		return Page{
			Topic: p.nameOf(s), Section: p.Section, Path: p.Path, Title: s.title, Within: p.Topic, text: text, own: text,
		}, true
	}
	return Page{}, false
}
