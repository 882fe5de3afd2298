package approval

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

var (
	// aside and warning match what fsm adds to a request beside the cause. Stored requests have these texts, so they do not change.
	aside   = regexp.MustCompile(`^(?:the class has \d+ keys|\d+ grants name the group|@\S+ has \d+ members)`)
	warning = regexp.MustCompile(`^(?:the requester's credential is new|version \d+ is known elsewhere)`)
	// quotedAmount matches an amount in a wallet's rules, and setting one of the values of a limit.
	quotedAmount, setting = regexp.MustCompile(`"\d+(?:\.\d+)?"`), regexp.MustCompile(` [a-z_]+=\S+`)
	// listEntry matches a step in the path of a wallet's rule: limits[ETH to any].
	listEntry = regexp.MustCompile(`\w+\[([^\]]*)\]\.`)
)

// notes has why the request needs approval, and then what else the node has added.
func notes(r *vaultpb.ChangeRequest) []Fact {
	first, differences, _ := strings.Cut(r.GetWhy(), "\n")
	var causes, needs []string
	var others []Fact
	for part := range strings.SplitSeq(first, "; ") {
		if warns := warning.MatchString(part); warns || aside.MatchString(part) {
			others = append(others, Fact{Name: "note", Value: part, Warns: warns})
		} else if part != "" {
			causes = append(causes, Checksummed(plain.Text(thousands(part))))
		}
	}
	for _, q := range r.GetQuorums() {
		needs = append(needs, q.GetNeeds())
	}
	for line := range strings.Lines(differences) {
		line = strings.TrimSpace(line)
		if path, values, is := strings.Cut(line, " changes from "); is && !strings.Contains(path, `"`) {
			values = quotedAmount.ReplaceAllStringFunc(values, func(quoted string) string { return plain.Amount(strings.Trim(quoted, `"`)) })
			line = label(listEntry.ReplaceAllString(path, "$1, ")) + " changes from " + values
		}
		others = append(others, changeOfRules(Checksummed(plain.Text(line)))...)
	}
	if r.GetAction() == string(fsm.ActionOf(fsm.SetWalletRules{})) && len(causes) > 0 { // the stored text names only the first
		causes[0] = "at least one change allows more: " + causes[0]
	}
	why := cmp.Or(strings.Join(causes, "; "), "a rule requires "+some(needs, len(needs))+" for this")
	return append([]Fact{{Name: "why it needs approval", Value: why}}, others...)
}

// replacedAddress matches a change from one address to another.
var replacedAddress = regexp.MustCompile(`^(.*) changes from "(` + address.String() + `)" to "(` + address.String() + `)"$`)

// changeOfRules puts an old address above the new one, because in a sentence nobody sees that one digit differs.
func changeOfRules(line string) []Fact {
	if strings.HasPrefix(line, `descriptor changes from unset to "`) { // the signed terms have its keys
		return []Fact{{Name: "change", Value: "the wallet gets its descriptor, which can never be changed", Warns: true}}
	}
	m := replacedAddress.FindStringSubmatch(line)
	if m == nil {
		return []Fact{{Name: "change", Value: line}}
	}
	what := m[1] + " gets another address"
	if strings.EqualFold(Short(m[2]), Short(m[3])) {
		what += ", which begins and ends like the old one"
	}
	return []Fact{{Name: "change", Value: what, Warns: true}, {Name: "old", Value: m[2]}, {Name: "new", Value: m[3], Warns: true}}
}

// limitInWords rewrites "ETH to any: per_period=2000 approval_after=never".
func limitInWords(limit string) string {
	return strings.Replace(setting.ReplaceAllStringFunc(limit, func(one string) string {
		name, value, _ := strings.Cut(one, "=")
		if value == "never" || value == "nobody" { // the rule is not set
			return ""
		}
		if quotedAmount.MatchString(`"` + value + `"`) {
			value = plain.Amount(value)
		}
		return ";" + label(name) + " " + value
	}), ":;", ":", 1)
}

var threshold = regexp.MustCompile(`(?:above|more than) \d+`)

func thousands(why string) string {
	return threshold.ReplaceAllStringFunc(why, func(s string) string {
		number := strings.LastIndex(s, " ") + 1
		return s[:number] + plain.Amount(s[number:])
	})
}

// UnknownDate is reported for a destruction whose wait is neither signed nor told by the node, as in a list.
var UnknownDate = Fact{Name: "date", Value: "after the shortest wait that the key's class allows"}

// destruction has the versions and the date. The wait begins only when the request is executed.
func (b *Brief) destruction(c fsm.ChangeKey, current []Fact, now time.Time) []Fact {
	if !b.open {
		return nil
	}
	const shown = 20
	var all []Fact
	if versions := valuesOf(current, "version"); len(versions) == 1 {
		all = append(all, Fact{Name: "destroys", Value: "version " + versions[0]})
	} else if len(versions) > 1 {
		all = append(all, Fact{Name: "destroys", Value: "versions " + some(versions, shown)})
	}
	reported, _ := plain.ParseDuration(strings.Join(valuesOf(current, "after"), ""))
	wait := cmp.Or(c.After, reported)
	if wait == 0 {
		return append(all, UnknownDate)
	}
	return append(all, Fact{
		Name: "date", Value: plain.Date(now.Add(wait)) + " at the earliest, which is " + plain.Duration(wait) + " after the request is executed",
	})
}

const unset = "none"

// compare pairs the present values with the signed ones. It returns the signed terms that stay as they are, so that a node which
// reports wrong values still hides none of them.
func compare(current, signed []Fact) (changes []Change, rest []Fact) {
	current, signed = byLabel(current), byLabel(signed)
	var changed []string
	for _, f := range slices.Concat(signed, current) {
		before, after := valuesOf(current, f.Name), valuesOf(signed, f.Name)
		if !slices.Equal(before, after) && !slices.Contains(changed, f.Name) {
			name := cmp.Or(updateNames[f.Name], label(strings.TrimPrefix(f.Name, "class.")))
			changed, changes = append(changed, f.Name), append(changes, Change{name, list(f.Name, before), list(f.Name, after)})
		}
	}
	return changes, slices.DeleteFunc(signed, func(f Fact) bool { return slices.Contains(changed, f.Name) })
}

func list(name string, values []string) string {
	for i := range values {
		values[i] = value(name, values[i])
	}
	return cmp.Or(strings.Join(values, ", "), unset)
}

// byLabel gives each label of an update a field of its own. Its value stays quoted, so that it cannot pass for the word of a removal.
func byLabel(facts []Fact) []Fact {
	facts = slices.Clone(facts)
	for i, f := range facts {
		name, quoted, _ := strings.Cut(f.Value, "=")
		if _, err := strconv.Unquote(quoted); f.Name == "set_labels" && err == nil {
			facts[i] = Fact{Name: "label " + name, Value: quoted}
		} else if f.Name == "remove_labels" {
			facts[i] = Fact{Name: "label " + f.Value, Value: "removed"}
		}
	}
	return facts
}
