package manual

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"unicode"

	"github.com/conclave-vault/conclave/docs"
	"github.com/conclave-vault/conclave/internal/lazyregexp"
)

// Match is a section that a search has found.
type Match struct {
	Title string // of the page, and then of the section
	Name  string // the argument of "conclave help" that opens it
}

const (
	// saturation and lengthPenalty are k1 and b of the ranking function BM25. The penalty is below the usual 0.75,
	// because a runbook is long and is still about one subject.
	saturation, lengthPenalty = 1.2, 0.5
	// headingBonus and pageBonus are added for a word in the section's heading and in the page's title. However often
	// the text repeats a word, it earns less than 1.
	headingBonus, pageBonus = 0.7, 0.2
	// backgroundWeight puts reference and design pages behind a guide that matches as well.
	backgroundWeight = 0.7
)

// candidate is a section, reduced to the terms that a search compares.
type candidate struct {
	Match
	page, heading []string
	counts        map[string]int // of the wanted terms, in the heading and the text
	length        int            // in terms
	background    bool
	byPhrase      bool // see docs.Phrases
	score         float64
}

// Search returns at most limit sections that have words of the query, the best first. It ignores case, punctuation and
// common English endings. Without a word to look for, it does not read the manual.
func Search(query string, limit int) []Match {
	wanted := slices.Compact(slices.Sorted(slices.Values(terms(query))))
	if len(wanted) == 0 {
		return nil
	}
	found := rank(pages(), wanted)
	return found[:min(len(found), limit)]
}

// hasPhrase reports whether the wanted terms include all those of one of a section's phrases.
func hasPhrase(wanted []string, section string) bool {
	return slices.ContainsFunc(docs.Phrases[section], func(phrase string) bool {
		return !slices.ContainsFunc(terms(phrase), func(term string) bool { return !slices.Contains(wanted, term) })
	})
}

func rank(manual []Page, wanted []string) []Match {
	var all []*candidate
	var length int
	sectionsWith := map[string]int{}
	for _, p := range manual {
		for _, s := range p.sections() {
			c := p.candidate(s, wanted)
			all = append(all, c)
			length += c.length
			for term := range c.counts {
				sectionsWith[term]++
			}
		}
	}
	total := float64(len(all))
	all = slices.DeleteFunc(all, func(c *candidate) bool { return len(c.counts) == 0 && !c.byPhrase })
	for _, c := range all {
		for _, term := range wanted {
			rarity := math.Log((total + 1) / (float64(sectionsWith[term]) + 0.5))
			c.score += rarity * c.relevance(term, float64(length)/total)
		}
		c.score *= math.Sqrt(float64(len(c.counts))) // several words of the query say more than one rare word
		if c.background {
			c.score *= backgroundWeight
		}
		if c.byPhrase {
			c.score = math.Inf(1)
		}
	}
	slices.SortStableFunc(all, func(a, b *candidate) int { return cmp.Compare(b.score, a.score) })
	var matches []Match
	for _, c := range all {
		matches = append(matches, c.Match)
	}
	return matches
}

// unseen matches what is not part of a page's prose: marks for the tests, and the targets of links.
var unseen = lazyregexp.New(`<!--.*-->|\]\([^)]*\)`)

func (p Page) candidate(s section, wanted []string) *candidate {
	c := &candidate{
		Match:      Match{Title: p.Title, Name: p.nameOf(s)},
		page:       terms(p.Title),
		heading:    terms(s.title),
		counts:     map[string]int{},
		background: strings.HasPrefix(p.Path, "reference/") || strings.HasPrefix(p.Path, "design/"),
	}
	c.byPhrase = hasPhrase(wanted, c.Name)
	if s.depth > 1 {
		c.Title += " > " + s.title
	}
	for _, term := range terms(unseen.ReplaceAllString(p.text[s.start:s.end], " ")) {
		c.length++
		if slices.Contains(wanted, term) {
			c.counts[term]++
		}
	}
	return c
}

// relevance says how much the section is about one term.
func (c *candidate) relevance(term string, meanLength float64) float64 {
	count := float64(c.counts[term])
	relativeLength := 1 - lengthPenalty + lengthPenalty*float64(c.length)/meanLength
	relevance := count / (count + saturation*relativeLength)
	if slices.Contains(c.heading, term) {
		relevance += headingBonus
	}
	if slices.Contains(c.page, term) {
		relevance += pageBonus
	}
	return relevance
}

// synonyms lead from the words that newcomers use to those of the manual.
var synonyms = map[string]string{
	stem("delete"):  stem("destroy"),
	stem("disable"): stem("suspend"),
	stem("forgot"):  stem("lost"),
	stem("cert"):    stem("certificate"),
}

// terms returns the stems of a text's words, without the words that only make it a sentence or a question.
func terms(text string) []string {
	var all []string
	separates := func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) }
	for word := range strings.FieldsFuncSeq(strings.ToLower(text), separates) {
		switch word {
		case "a", "an", "and", "are", "be", "can", "do", "does", "for", "how", "i", "in", "is", "it", "my", "of", "on", "or",
			"our", "s", "should", "the", "to", "we", "what", "when", "where", "which", "with", "you", "your":
		default:
			term := stem(word)
			all = append(all, cmp.Or(synonyms[term], term))
		}
	}
	return all
}

// minStem keeps short words and abbreviations, such as "ring" and "aws", whole. It is in bytes.
const minStem = 3

// stem removes English endings, so that "rotate", "rotating" and "rotations" are equal. The result need not be a word.
func stem(word string) string {
	if !strings.HasSuffix(word, "ss") {
		word = withoutEnding(word, "s")
	}
	word = withoutEnding(word, "ing", "ed", "ion", "al")
	word = withoutEnding(word, "ie", "e", "y", "i")
	if last := len(word) - 1; last >= minStem && word[last] == word[last-1] && unicode.IsLetter(rune(word[last])) {
		return word[:last] // "stopped"
	}
	return word
}

func withoutEnding(word string, endings ...string) string {
	for _, ending := range endings {
		if rest, found := strings.CutSuffix(word, ending); found && len(rest) >= minStem {
			return rest
		}
	}
	return word
}
