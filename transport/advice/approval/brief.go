package approval

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// The headings under which the parts of a Brief are shown.
const (
	SignedHeading    = "From the signed bytes"
	ChangesHeading   = "What changes (the node reports the old values, and the new ones are signed)"
	ReportedHeading  = "The node reports"
	RequesterHeading = "The requester says"
)

// Unreadable is the headline of a request that Read refuses.
const Unreadable = "A request that this program cannot read"

// maxLead is how many payments follow the headline. Of a larger batch they are the largest, and the others are among the terms.
const maxLead = 3

// Fact is one line of a brief. Its value may contain users' text.
type Fact struct {
	Name, Value string
	Warns       bool // an approver should look twice
}

// Change is a value that the request replaces.
type Change struct{ Name, Old, New string }

// Brief is a request in words.
type Brief struct {
	Signed  warrant.Request
	Command fsm.Command

	// These come from the signed bytes.
	Headline string // the act: "Pay 7 ETH on Ethereum to 0x3333…3333"
	Wallet   string // that pays; empty unless the request is for a transfer
	Lead     []Fact // the few terms that matter most
	Terms    []Fact // all others

	Changes  []Change // Old is the node's report, and New is signed
	Reported []Fact   // by the node
	Reason   string   // the requester's; empty: none was given

	open bool
}

// Read decodes a request. It fails if the request does not match its id, or if its command is of a later release.
func Read(r *vaultpb.ChangeRequest, now time.Time) (Brief, error) {
	signed, err := client.Signed(r)
	if err != nil {
		return Brief{}, err
	}
	command, err := fsm.DecodeCommand(signed.Command)
	if _, unknown := command.(fsm.Ignored); err != nil || unknown {
		return Brief{}, kind.New(kind.Unsupported,
			"this program cannot read the command of request "+r.GetId()+": use the release that the cluster runs", nil)
	}
	b := Brief{Signed: signed, Command: command, open: r.GetState() == "waiting" || r.GetState() == "approved"}
	terms := factsOf(fsm.Words(command))
	b.Headline = capital(headline(command, terms))
	if i := slices.IndexFunc(terms, named("reason")); i >= 0 {
		b.Reason = terms[i].Value
		terms = slices.Delete(terms, i, i+1)
	}
	b.Reason = cmp.Or(b.Reason, r.GetReason())
	b.Reported = notes(r)
	if c, is := command.(fsm.ChangeKey); is && c.Action == fsm.ActionDestroy {
		b.Reported = append(b.Reported, b.destruction(c, factsOf(r.GetCurrent()), now)...)
	} else if len(r.GetCurrent()) > 0 {
		b.Changes, terms = compare(factsOf(r.GetCurrent()), terms)
	}
	b.arrange(terms)
	return b, nil
}

// Requester is the name under which the request was opened, from the signed bytes.
func (b Brief) Requester() string { return string(fsm.WhoOf(fsm.Actor(b.Signed.Requester))) }

// ApprovedBy names those who have signed a request, also after it has ended.
func ApprovedBy(r *vaultpb.ChangeRequest) (all []string) {
	for _, c := range r.GetConsents() {
		name := string(fsm.WhoOf(fsm.Actor(c.GetBy())))
		if c.GetPasskey() != nil {
			name += " (with a passkey)"
		}
		all = append(all, name)
	}
	return all
}

// Says is the requester's reason in quotation marks, or that there is none.
func (b Brief) Says() string {
	if b.Reason == "" {
		return "none given"
	}
	return "“" + b.Reason + "”"
}

// Distinction is what tells a transfer from others with the same headline: its withdrawal id and its memo.
func (b Brief) Distinction() (all []string) {
	c, _ := transferOf(b.Command)
	if id := c.Transfer.Withdrawal; id != "" {
		all = append(all, "withdrawal "+id)
	}
	if memo := c.Transfer.Memo; memo != "" {
		all = append(all, fmt.Sprintf("memo %.40q", memo))
	}
	return all
}

// TermsHeading is the heading of Terms.
func (b Brief) TermsHeading() string {
	if len(b.Lead) > 0 {
		return "Also in the signed bytes"
	}
	return SignedHeading
}

func factsOf(words []string) (all []Fact) {
	for _, word := range words {
		name, value, _ := strings.Cut(word, ": ")
		all = append(all, Fact{Name: name, Value: value})
	}
	return all
}

func named(name string) func(Fact) bool { return func(f Fact) bool { return f.Name == name } }

func valuesOf(facts []Fact, name string) (all []string) {
	for _, f := range facts {
		if f.Name == name {
			all = append(all, f.Value)
		}
	}
	return all
}

// rulesPath begins the name of each field of a wallet's rules.
var rulesPath = regexp.MustCompile(`^rules\.(?:chains\.)?`)

// leading are the terms that say where funds can go.
var leading = []string{"pays", "the Safe pays", "adds", "removes"}

// inToken matches a payment in a listed token. The token's contract gets a line of its own, so that nobody takes it for the destination.
var inToken = regexp.MustCompile(`^(\S+ (\S+)) \(token (\S+)\)(.*)$`)

func (b *Brief) arrange(terms []Fact) {
	transfer, pays := transferOf(b.Command)
	b.Wallet = string(transfer.Name)
	leads := len(slices.DeleteFunc(slices.Clone(terms), func(f Fact) bool { return !slices.Contains(leading, f.Name) })) <= maxLead
	var tokens []Fact
	for _, f := range largestFirst(terms, transfer.Transfer.Payments) {
		switch {
		case f.Name == "action" && f.Value == string(fsm.ActionOf(b.Command)), pays && f == Fact{Name: "kind", Value: string(fsm.KindTransfer)}:
			continue
		case slices.Contains(leading, f.Name):
			f.Value = Checksummed(f.Value)
			if m := inToken.FindStringSubmatch(f.Value); m != nil {
				f.Value = m[1] + m[4]
				if token := (Fact{Name: m[2] + " contract", Value: m[3]}); !slices.Contains(tokens, token) {
					tokens = append(tokens, token)
				}
			}
			if strings.Contains(f.Value, " ") { // a bare address may begin with digits
				f.Value = plain.Amount(f.Value)
			}
			if !leads && f.Name == "pays" && len(b.Lead) < maxLead {
				b.Lead = append(b.Lead, Fact{Name: "pays (largest)", Value: f.Value})
				continue
			}
			if leads {
				b.Lead = append(b.Lead, f)
				continue
			}
		case f.Name == "rules.descriptor" && len(signersOf(b.Command).keys) > 0:
			b.Lead = append(b.Lead, signersOf(b.Command).facts()...)
			continue
		case pays && f.Name == "name":
			f.Name = "wallet"
		case pays && f.Name == "chain" && chains[transfer.Transfer.ChainID] != "":
			f.Value = strings.TrimPrefix(OnChain(transfer.Transfer.ChainID), "on ") + " (chain ID " + f.Value + ")"
		case strings.HasSuffix(f.Name, "rules.chains.limits"):
			f = Fact{Name: "limit", Value: Checksummed(limitInWords(f.Value))}
		default:
			f = Fact{Name: label(rulesPath.ReplaceAllString(f.Name, "")), Value: b.reword(f)}
		}
		b.Terms = append(b.Terms, f)
	}
	b.Terms = append(b.Terms, tokens...)
}

// label is the name of a field for people. A key's label keeps its own name.
func label(field string) string {
	if strings.HasPrefix(field, "label ") {
		return field
	}
	return strings.NewReplacer("_", " ", ".", " ").Replace(field)
}

// reword is value, but it also knows the grants of the command.
func (b *Brief) reword(f Fact) string {
	if c, is := b.Command.(fsm.ChangeGrants); is {
		for _, r := range rulesOf(c) {
			if r.String() == f.Value {
				return grant(r) + r.Conditions()
			}
		}
	}
	return value(f.Name, f.Value)
}

// freeText are the last words of fields whose value a user chooses, and which stay exactly as they are.
var freeText = []string{
	"name", "key", "description", "purpose", "message", "messages", "memo", "data", "target", "labels", "id", "who", "list",
}

// value rewrites a value that, as a whole, is a duration, a time, an action or an identity.
func value(name, text string) string {
	const issued = " after it is issued"
	if slices.Contains(freeText, name[strings.LastIndexAny(name, " ._")+1:]) {
		return text
	}
	if name == "detail" { // a field of a typed message
		return Checksummed(text)
	}
	if d, is := plain.ParseDuration(strings.TrimSuffix(text, issued)); is && strings.HasSuffix(text, issued) {
		return plain.Duration(d) + issued
	} else if is {
		return plain.Duration(d)
	}
	if life, err := strconv.Unquote(strings.TrimPrefix(text, "life=")); err == nil && name == "context" {
		return "life=" + strconv.Quote(plain.Text(life))
	}
	if at, err := time.Parse(time.RFC3339, text); err == nil {
		return at.UTC().Format("2006-01-02 15:04:05 UTC")
	}
	if name == "owner" && strings.HasPrefix(text, "spiffe://") {
		return string(fsm.WhoOf(fsm.Actor(text)))
	}
	return Checksummed(plain.Action(text))
}

func capital(s string) string {
	if s == "" {
		return ""
	}
	first, n := utf8.DecodeRuneInString(s)
	return string(unicode.ToUpper(first)) + s[n:]
}

// some names the first few items, and counts the rest.
func some(all []string, most int) string {
	switch n := len(all); {
	case n > most:
		return strings.Join(all[:most], ", ") + " and " + plain.Amount(strconv.Itoa(n-most)) + " more"
	case n > 1:
		return strings.Join(all[:n-1], ", ") + " and " + all[n-1]
	}
	return strings.Join(all, "")
}
