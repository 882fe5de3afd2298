// Package rulesfile reads and writes a wallet's rules as YAML.
package rulesfile

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/cmd/internal/yamlfile"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/lazyregexp"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// privateInDescriptor finds an xprv in any of its versions before it is sent to a cluster.
var privateInDescriptor = lazyregexp.New(`\b[A-Za-z]prv[0-9A-Za-z]{20}`)

// File is a wallet's rules as people write them. The cluster checks what they mean.
type File struct {
	Period            time.Duration `yaml:"period"`
	Approvers         *approvers    `yaml:"approvers,omitempty,flow"`
	Rescue            Word          `yaml:"rescue,omitempty"`
	Addresses         uint32        `yaml:"addresses,omitempty"`
	Messages          []string      `yaml:"messages,omitempty"`
	DenyLists         names         `yaml:"deny_lists,omitempty,flow"`
	StopAfterRefusals uint32        `yaml:"stop_after_refusals,omitempty"`
	ChangeAddresses   uint32        `yaml:"change_addresses,omitempty"`
	Descriptor        Word          `yaml:"descriptor,omitempty"`
	Chains            []chainRules  `yaml:"chains"`
}

type approvers struct {
	Group    Word   `yaml:"group,omitempty"`
	Count    uint32 `yaml:"count"`
	Passkeys uint32 `yaml:"passkeys,omitempty"`
}

type chainRules struct {
	ChainID     uint64           `yaml:"chain_id,omitempty"`
	Native      Word             `yaml:"native,omitempty"`
	Fees        fees             `yaml:"fees,flow"`
	Tokens      map[string]token `yaml:"tokens,omitempty"`
	Limits      []limit          `yaml:"limits,omitempty"`
	Calls       []call           `yaml:"calls,omitempty"`
	TypedData   []typedData      `yaml:"typed_data,omitempty"`
	Safes       []Word           `yaml:"safes,omitempty"`
	MaxCalldata uint32           `yaml:"max_calldata,omitempty"`
	Batches     []Word           `yaml:"batches,omitempty"`

	CountedSafes []Word `yaml:"counted_safes,omitempty"`
}

type fees struct {
	PerTransaction Word `yaml:"per_transaction"`
	PerPeriod      Word `yaml:"per_period"`
	DataPerByte    Word `yaml:"data_per_byte,omitempty"`
}

type token struct {
	Contract Word    `yaml:"contract"`
	Decimals *uint32 `yaml:"decimals"`
}

type limit struct {
	Asset          Word         `yaml:"asset"`
	To             destinations `yaml:"to"`
	PerTransaction Word         `yaml:"per_transaction,omitempty"`
	PerPeriod      Word         `yaml:"per_period,omitempty"`
	ApprovalAfter  Word         `yaml:"approval_after,omitempty"`
	ConfirmedBy    Word         `yaml:"confirmed_by,omitempty"`

	ApprovalAbove   Word  `yaml:"approval_above,omitempty"`
	WithoutApproval Word  `yaml:"without_approval,omitempty"`
	PerClient       Word  `yaml:"per_client,omitempty"`
	PerDestination  Word  `yaml:"per_destination,omitempty"`
	AllowLists      names `yaml:"allow_lists,omitempty,flow"`
}

type call struct {
	Contract Word `yaml:"contract"`
	Method   Word `yaml:"method"`
	Approval bool `yaml:"approval,omitempty"`
}

type typedData struct {
	Contract Word `yaml:"contract"`
	Type     Word `yaml:"type"`
	Approval bool `yaml:"approval,omitempty"`
}

// Word is a value as it is written, so that an amount or an address without quotes never passes through a number. It cannot be empty:
// a template's variable that is not set would otherwise remove a limit.
type Word string

// UnmarshalYAML implements yaml.Unmarshaler.
func (w *Word) UnmarshalYAML(n *yaml.Node) error {
	if n.Kind != yaml.ScalarNode || strings.TrimSpace(n.Value) == "" {
		return fmt.Errorf("line %d: a value is empty, or is not a single one; write it, or remove the field", n.Line)
	}
	*w = Word(n.Value)
	return nil
}

// MarshalYAML implements yaml.Marshaler. It quotes an address, which other programs would read as a hexadecimal number.
func (w Word) MarshalYAML() (any, error) {
	if strings.HasPrefix(string(w), "0x") {
		return &yaml.Node{Kind: yaml.ScalarNode, Style: yaml.DoubleQuotedStyle, Value: string(w)}, nil
	}
	return string(w), nil
}

// destinations is a list of addresses, one address, or the name of a group.
type destinations []Word

// UnmarshalYAML implements yaml.Unmarshaler.
func (d *destinations) UnmarshalYAML(n *yaml.Node) error {
	items := []*yaml.Node{n}
	if n.Kind == yaml.SequenceNode {
		items = n.Content
	}
	*d = make(destinations, len(items))
	for i, item := range items {
		if item.Alias != nil {
			item = item.Alias
		}
		if err := (*d)[i].UnmarshalYAML(item); err != nil {
			return err
		}
	}
	return nil
}

// MarshalYAML implements yaml.Marshaler, whose result can be of any type.
func (d destinations) MarshalYAML() (any, error) {
	if len(d) == 1 && (d[0] == fsm.ToAny || d[0] == fsm.ToOwn) {
		return string(d[0]), nil
	}
	return []Word(d), nil
}

// names is one name of an address list, or several.
type names []string

// UnmarshalYAML implements yaml.Unmarshaler. It refuses an empty list, which would restrict nothing.
func (l *names) UnmarshalYAML(n *yaml.Node) error {
	var all destinations
	if err := all.UnmarshalYAML(n); err != nil {
		return err
	}
	if *l = converted[string](all); len(all) == 0 {
		return fmt.Errorf("line %d: name at least one address list, or remove the field", n.Line)
	}
	return nil
}

// Parse reads a file that has only a wallet's rules.
func Parse(file []byte) (*vaultpb.WalletRules, error) {
	var f File
	if err := yamlfile.Decode(file, &f, yamlfile.Options{}); err != nil {
		return nil, err
	}
	return f.Message()
}

// Message returns the rules as the API takes them.
func (f File) Message() (*vaultpb.WalletRules, error) {
	if f.Period == 0 {
		return nil, errors.New("period is missing: write the length of the window, such as period: 24h")
	}
	rules := &vaultpb.WalletRules{Period: durationpb.New(f.Period), Rescue: string(f.Rescue), Addresses: f.Addresses, Messages: f.Messages}
	rules.DenyLists, rules.StopAfterRefusals, rules.ChangeAddresses = f.DenyLists, f.StopAfterRefusals, f.ChangeAddresses
	if rules.MultisigDescriptor = string(f.Descriptor); privateInDescriptor.MatchString(rules.GetMultisigDescriptor()) {
		return nil, errors.New("descriptor has a private key, which must stay with its signer: give its xpub")
	}
	if a := f.Approvers; a != nil {
		if a.Count == 0 {
			return nil, errors.New("approvers needs a count of at least 1")
		}
		rules.Approvers = &vaultpb.WalletApprovers{Group: string(a.Group), Count: a.Count, Passkeys: a.Passkeys}
	}
	for _, c := range f.Chains {
		chain, err := c.toPB()
		if err != nil {
			return nil, err
		}
		rules.Chains = append(rules.Chains, chain)
	}
	return rules, nil
}

func (c chainRules) toPB() (*vaultpb.ChainRules, error) {
	chain := &vaultpb.ChainRules{
		ChainId: c.ChainID, Native: string(c.Native), Safes: converted[string](c.Safes), MaxCalldata: c.MaxCalldata,
		Batches: converted[string](c.Batches), CountedSafes: converted[string](c.CountedSafes),
		Fees: &vaultpb.FeeRules{
			PerTransaction: string(c.Fees.PerTransaction), PerPeriod: string(c.Fees.PerPeriod), DataPerByte: string(c.Fees.DataPerByte),
		},
	}
	for _, symbol := range slices.Sorted(maps.Keys(c.Tokens)) {
		t := c.Tokens[symbol]
		if t.Decimals == nil {
			return nil, fmt.Errorf("token %.20s needs its decimals", symbol)
		}
		chain.Tokens = append(chain.Tokens, &vaultpb.WalletToken{Symbol: symbol, Contract: string(t.Contract), Decimals: *t.Decimals})
	}
	for _, l := range c.Limits {
		chain.Limits = append(chain.Limits, &vaultpb.WalletLimit{
			Asset: string(l.Asset), To: converted[string](l.To), PerTransaction: string(l.PerTransaction), PerPeriod: string(l.PerPeriod),
			ApprovalAfter: string(l.ApprovalAfter), ConfirmedBy: string(l.ConfirmedBy), ApprovalAbove: string(l.ApprovalAbove),
			WithoutApproval: string(l.WithoutApproval), PerClient: string(l.PerClient), PerDestination: string(l.PerDestination),
			AllowLists: l.AllowLists,
		})
	}
	for _, r := range c.Calls {
		chain.Calls = append(chain.Calls, &vaultpb.CallRule{Contract: string(r.Contract), Method: string(r.Method), Approval: r.Approval})
	}
	for _, r := range c.TypedData {
		rule := &vaultpb.TypedDataRule{Contract: string(r.Contract), Type: string(r.Type), Approval: r.Approval}
		chain.TypedData = append(chain.TypedData, rule)
	}
	return chain, nil
}

func converted[To, From ~string](all []From) []To {
	out := make([]To, len(all))
	for i, one := range all {
		out[i] = To(one)
	}
	return out
}

// Format is the inverse of Parse.
func Format(r *vaultpb.WalletRules) (string, error) {
	f := File{Period: r.GetPeriod().AsDuration(), Rescue: Word(r.GetRescue()), Addresses: r.GetAddresses(), Messages: r.GetMessages()}
	f.DenyLists, f.StopAfterRefusals, f.ChangeAddresses = r.GetDenyLists(), r.GetStopAfterRefusals(), r.GetChangeAddresses()
	f.Descriptor = Word(r.GetMultisigDescriptor())
	if a := r.GetApprovers(); a != nil {
		f.Approvers = &approvers{Word(a.GetGroup()), a.GetCount(), a.GetPasskeys()}
	}
	for _, c := range r.GetChains() {
		f.Chains = append(f.Chains, chainOf(c))
	}
	var b strings.Builder
	out := yaml.NewEncoder(&b)
	out.SetIndent(2)
	err := errors.Join(out.Encode(f), out.Close())
	return b.String(), err
}

func chainOf(c *vaultpb.ChainRules) chainRules {
	f := c.GetFees()
	chain := chainRules{
		ChainID: c.GetChainId(), Native: Word(c.GetNative()), Safes: converted[Word](c.GetSafes()), MaxCalldata: c.GetMaxCalldata(),
		Fees: fees{Word(f.GetPerTransaction()), Word(f.GetPerPeriod()), Word(f.GetDataPerByte())}, Tokens: map[string]token{},
		Batches: converted[Word](c.GetBatches()), CountedSafes: converted[Word](c.GetCountedSafes()),
	}
	for _, t := range c.GetTokens() {
		chain.Tokens[t.GetSymbol()] = token{Word(t.GetContract()), new(t.GetDecimals())}
	}
	for _, l := range c.GetLimits() {
		chain.Limits = append(chain.Limits, limit{
			Asset: Word(l.GetAsset()), To: converted[Word](l.GetTo()), PerTransaction: Word(l.GetPerTransaction()),
			PerPeriod: Word(l.GetPerPeriod()), ApprovalAfter: Word(l.GetApprovalAfter()), ConfirmedBy: Word(l.GetConfirmedBy()),
			ApprovalAbove: Word(l.GetApprovalAbove()), WithoutApproval: Word(l.GetWithoutApproval()), PerClient: Word(l.GetPerClient()),
			PerDestination: Word(l.GetPerDestination()), AllowLists: l.GetAllowLists(),
		})
	}
	for _, r := range c.GetCalls() {
		chain.Calls = append(chain.Calls, call{Word(r.GetContract()), Word(r.GetMethod()), r.GetApproval()})
	}
	for _, r := range c.GetTypedData() {
		chain.TypedData = append(chain.TypedData, typedData{Word(r.GetContract()), Word(r.GetType()), r.GetApproval()})
	}
	return chain
}
