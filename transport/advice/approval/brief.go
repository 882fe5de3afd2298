package approval

import (
	"cmp"
	"fmt"
	"slices"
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
	terms := termsOf(command)
	b.Headline = capital(headline(command, terms))
	if i := slices.IndexFunc(terms, named("reason")); i >= 0 {
		b.Reason = fsm.FormatValue(terms[i].Value)
		terms = slices.Delete(terms, i, i+1)
	}
	b.Reason = cmp.Or(b.Reason, r.GetReason())
	b.arrange(b.report(r, terms, now))
	b.Lead = append(b.Lead, signOffMeaning(command)...)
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

// Distinction is what tells a transfer from others with the same headline: its withdrawal id, its memo and its references.
func (b Brief) Distinction() (all []string) {
	c, _ := transferOf(b.Command)
	if id := c.Transfer.Withdrawal; id != "" {
		all = append(all, "withdrawal "+id)
	}
	if memo := c.Transfer.Memo; memo != "" {
		all = append(all, fmt.Sprintf("memo %.40q", memo))
	}
	if references := c.Transfer.References(); len(references) > 0 {
		for i, address := range references {
			references[i] = Short(address)
		}
		all = append(all, "reference "+some(references, inHeadline))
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

// termsOf is fsm.TermsOf with the largest payments of a batch first, and with a term of its own for each label of an update.
func termsOf(command fsm.Command) []fsm.Term {
	if c, _ := transferOf(command); len(c.Transfer.Payments) > maxLead {
		c.Transfer.Payments = slices.SortedStableFunc(slices.Values(c.Transfer.Payments), larger)
		command = c
	}
	use, _ := command.(fsm.UseKey)
	issues := use.Operation == fsm.OpIssue || use.Operation == fsm.OpIssueCA // the node writes the context of these, and not the caller
	terms := fsm.TermsOf(command)
	for i, t := range terms {
		switch l, _ := t.Value.(fsm.Label); {
		case t.Name == "set_labels":
			terms[i] = fsm.Term{Name: "label " + l.Name, Value: fsm.Quotation{Of: l.Value}}
		case t.Name == "remove_labels":
			terms[i] = fsm.Term{Name: "label " + fsm.FormatValue(t.Value), Value: fsm.Unset("removed")}
		case issues && l.Name == "life":
			if life, err := time.ParseDuration(l.Value); err == nil {
				terms[i].Value = fsm.Label{Name: l.Name, Value: plain.Duration(life)}
			}
		}
	}
	return terms
}

func named(name string) func(fsm.Term) bool { return func(t fsm.Term) bool { return t.Name == name } }

func valuesOf(terms []fsm.Term, names ...string) (all []fsm.Value) {
	for _, t := range terms {
		if slices.Contains(names, t.Name) {
			all = append(all, t.Value)
		}
	}
	return all
}

// leading are the terms that say where funds can go.
var leading = []string{"pays", "the Safe pays", "adds", "removes"}

func (b *Brief) arrange(terms []fsm.Term) {
	transfer, pays := transferOf(b.Command)
	b.Wallet = string(transfer.Name)
	few := len(valuesOf(terms, leading...)) <= maxLead
	for _, t := range terms {
		switch {
		case t.Name == "action" && t.Value == fsm.ActionOf(b.Command), t.Value == fsm.KindTransfer: // the headline says it
		case few && slices.Contains(leading, t.Name):
			b.Lead = append(b.Lead, fact(t.Name, t.Value))
		case t.Name == "pays" && len(b.Lead) < maxLead:
			b.Lead = append(b.Lead, fact("pays (largest)", t.Value))
		case t.Name == "rules.descriptor" && len(signersOf(b.Command).keys) > 0:
			b.Lead = append(b.Lead, signersOf(b.Command).facts()...)
		case pays && t.Name == "name":
			b.Terms = append(b.Terms, fact("wallet", t.Value))
		case strings.HasSuffix(t.Name, "rules.chains.limits") && !isLabel(t.Name):
			b.Terms = append(b.Terms, fact("limit", t.Value))
		default:
			b.Terms = append(b.Terms, fact(label(t.Name), t.Value))
		}
	}
	b.Terms = append(b.Terms, contracts(terms)...)
}

// contracts gives the contract of each token that is paid a line of its own, so that nobody takes it for the destination.
func contracts(terms []fsm.Term) (all []Fact) {
	seen := map[fsm.InToken]bool{}
	for _, t := range terms {
		parts, _ := t.Value.(fsm.Phrase)
		for _, part := range parts {
			if token, is := part.(fsm.InToken); is && !seen[token] {
				all, seen[token] = append(all, fact(token.Symbol+" contract", fsm.Address(token.Contract))), true
			}
		}
	}
	return all
}

// isLabel reports whether a term is one of a key's labels, whose name a user has chosen.
func isLabel(term string) bool { return strings.HasPrefix(term, "label ") }

// label is the name of a term for people.
func label(term string) string {
	if isLabel(term) {
		return term
	}
	return strings.NewReplacer("_", " ", ".", " ").Replace(strings.TrimPrefix(strings.TrimPrefix(term, "rules.chains."), "rules."))
}

func capital(s string) string {
	if s == "" {
		return ""
	}
	first, n := utf8.DecodeRuneInString(s)
	return string(unicode.ToUpper(first)) + s[n:]
}

// several names the first few items, and counts the rest.
func several[T fsm.Value](all []T, most int) fsm.Phrase {
	switch n := len(all); {
	case n > most:
		return append(fsm.JoinValues(all[:most], ", "), " and ", plain.Number(n-most), " more")
	case n > 1:
		return append(fsm.JoinValues(all[:n-1], ", "), " and ", all[n-1])
	}
	return fsm.JoinValues(all, "")
}

func some(all []string, most int) string { return fsm.FormatValue(several(all, most)) }
