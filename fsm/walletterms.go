package fsm

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"reflect"
	"slices"
)

// These types are the values that appear when a wallet's command is described to its approvers.
type (
	// Address is an address on a chain, in the spelling that nodes store.
	Address string
	// ChainID is the number of a chain (EIP-155).
	ChainID uint64
	// Network names a chain that has no ChainID.
	Network struct {
		Family Family
		Name   string // the network's name; empty if the family has only one network
	}
	// InToken names a token's contract after an amount of that token. It is used for tokens that the wallet's rules list.
	InToken Asset
	// Rescuable is the text that tells approvers which assets a rescue can move.
	Rescuable string
	// Bounds lists the settings of a Limit, such as per_period, as pairs of name and value.
	Bounds []Term
)

func (n Network) word() string {
	return string(n.Family) + FormatValue(optional(n.Name != "", " ", n.Name))
}
func (t InToken) word() string { return " (token " + t.Contract + ")" }

func (b Bounds) word() (text string) {
	for _, t := range b {
		text += " " + t.Name + "=" + FormatValue(t.Value)
	}
	return text
}

// optional returns the parts as a phrase if applies is true, and otherwise an empty phrase.
func optional(applies bool, parts ...Value) Phrase {
	if !applies {
		return nil
	}
	return parts
}

// addressFields names the struct fields that hold blockchain addresses. Each of these fields is a string or a list of strings.
var addressFields = []string{
	"Account.Address", "SetWalletRules.Address", "WalletRules.Rescue", "ChainRules.Safes", "ChainRules.Batches",
	"ChainRules.CountedSafes", "Asset.Contract", "Limit.To", "CallRule.Contract",
}

// typedField returns field i of the struct v. If addressFields lists the field, its strings are converted to the type Address.
func typedField(v reflect.Value, i int) reflect.Value {
	field := v.Field(i)
	if !slices.Contains(addressFields, v.Type().Name()+"."+v.Type().Field(i).Name) {
		return field
	}
	if list, is := field.Interface().([]string); is {
		return reflect.ValueOf(Addresses(list))
	}
	return reflect.ValueOf(Address(field.String()))
}

// Addresses converts strings to Address values.
func Addresses(list []string) (all []Address) {
	for _, a := range list {
		all = append(all, Address(a))
	}
	return all
}

func (a Asset) amount(n Units) Phrase { return Phrase{decimalOf(n.Int(), a.Decimals), " ", a.Symbol} }

func (c SignRescue) terms() []Term { return SignTransfer(c).terms() }

func (c SignTransfer) terms() []Term {
	t, chain := &c.Transfer, c.Terms.chain(c.Transfer.ChainID)
	all := []Term{{"name", c.Name}, {"kind", t.Kind}}
	add := func(name string, v Value) { all = appendIfSet(all, name, v) }
	switch {
	case t.ChainID != 0:
		add("chain", ChainID(t.ChainID))
	case c.Terms.Network != "":
		add("chain", Network{chain.family.name, c.Terms.Network})
	default:
		add("chain", Network{Family: c.Terms.Family})
	}
	add("sender", Address(t.From))
	add("signed as", optional(t.BySafe, "an owner of the sender, which is a Safe"))
	for _, p := range t.Payments {
		add("pays", chain.payment(p))
	}
	if d := t.Delegation; d.To != "" {
		add("energy of", Phrase{chain.coin().amount(d.Staked), " staked, for ", Address(d.To), ", an address of the wallet"})
	}
	add("memo", optional(t.Memo != "", Quotation{t.Memo}))
	add("contract", Address(t.Contract))
	add("method", t.Method)
	for _, p := range t.Inner {
		add("the Safe pays", chain.payment(p))
	}
	for _, d := range t.Details {
		add("detail", markAddresses(d))
	}
	if t.Kind == KindMessage {
		add("message", Quotation{string(t.Data)})
	} else if len(t.Data) > 0 {
		add("data", fmt.Sprintf("0x%x", t.Data))
	}
	add("withdrawal id", t.Withdrawal)
	add("fee at most", optional(c.Terms.FeeCeiling != "", chain.coin().amount(c.Terms.FeeCeiling)))
	return all
}

func (c chainView) payment(p Payment) Phrase {
	a, listed := c.asset(p.Token)
	text := a.amount(p.Amount)
	switch {
	case !listed:
		text = Phrase{Decimal(p.Amount.Int().String()), " of the smallest unit of the unlisted token ", Address(p.Token)}
	case p.Token != "":
		text = append(text, InToken(a))
	}
	return append(text, " to ", Address(p.To), optional(p.Own, ", an address of the wallet"),
		optional(p.Allowance != NoAllowance, ", as an allowance"), optional(p.Withdrawal != "", ", for withdrawal ", p.Withdrawal))
}

func (c SetRescue) terms() []Term {
	p := cmp.Or(c.Plan, &RescuePlan{})
	on := func(chain uint64) Phrase { return optional(chain != 0, " on chain ", chain) }
	all := []Term{
		{"name", c.Name}, {"pays", Phrase{"any amount of ", Rescuable("any asset"), " to ", Address(p.To)}},
		{"signed by", p.By}, {"open for", p.For},
	}
	all = appendIfSet(all, "addresses", optional(p.Addresses > 0, "the first ", p.Addresses))
	for _, b := range p.Budgets {
		all = append(all, Term{"fees and top-ups at most", Phrase{b.Amount, " of the chain's own coin", on(b.ChainID)}})
	}
	for _, call := range p.Calls {
		all = append(all, Term{"calls", Phrase{Address(call.Contract), on(call.ChainID), fmt.Sprintf(" with 0x%x", call.Data)}})
	}
	return appendIfSet(all, "reason", c.Reason)
}

func (c ChangeAddressList) terms() []Term {
	all, verb := []Term{{"list", Phrase{c.Name, ", ", c.Kind}}}, "adds"
	if c.Remove {
		verb = "removes"
	}
	for _, address := range c.Addresses {
		all = append(all, Term{verb, Address(address)})
	}
	all = appendIfSet(all, verb, optional(c.Count > 0, Decimal(fmt.Sprint(c.Count)), " staged addresses with SHA-256 ", c.Staged))
	return appendIfSet(all, "reason", c.Reason)
}

func (a Asset) phrase() Phrase {
	return Phrase{a.Symbol, " is ", Address(a.Contract), ", with ", a.Decimals, " decimals"}
}

func (r CallRule) phrase() Phrase {
	return Phrase{r.Method, " on ", Address(r.Contract), ", approval=", r.Approval}
}

func (l Limit) phrase() Phrase {
	or := func(v, otherwise Value) Value {
		if FormatValue(v) == "" {
			return otherwise
		}
		return v
	}
	b := Bounds{
		{"per_transaction", or(l.PerTransaction, "unlimited")}, {"per_period", or(l.PerPeriod, "unlimited")},
		{"approval_after", or(l.ApprovalAfter, Unset("never"))},
		{"confirmed_by", or(base64.StdEncoding.EncodeToString(l.ConfirmedBy), Unset("nobody"))},
	}
	b = appendIfSet(b, "approval_above", l.ApprovalAbove)
	b = appendIfSet(b, "without_approval", l.WithoutApproval)
	b = appendIfSet(b, "per_client", l.PerClient)
	b = appendIfSet(b, "per_destination", l.PerDestination)
	b = appendIfSet(b, "allow_lists", joined(l.AllowLists))
	return Phrase{l.Asset, " to ", JoinValues(Addresses(l.To), ", "), ":", b}
}
