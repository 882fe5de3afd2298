package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Family is the kind of blockchain that a wallet signs for. It is fixed when the wallet's key is created, and that key signs for no other
// purpose. If the key could sign a bare hash, any caller could obtain a signature for any transaction.
type Family string

// The families of wallets.
const (
	Ethereum Family = "ethereum" // also every other chain that uses Ethereum's transaction format
	Bitcoin  Family = "bitcoin"
	Tron     Family = "tron"
	Solana   Family = "solana"
)

// families is the table of everything that Apply knows about blockchains. No other file of this package names a chain. A row must never
// change once it is released, because its values appear in the results and refusals of stored log entries. See "Adding a chain" in
// vault/wallet/DESIGN.md.
var families = []family{
	{
		name: Ethereum, title: "Ethereum", level: walletLevel,
		curve: "secp256k1", algorithms: []string{"ecdsa-secp256k1", "bip32-secp256k1"},
		coin: Asset{Symbol: "ETH", Decimals: 18}, exclusion: byNonce, messages: true,
		fields: []ruleField{fieldChainID, fieldTokens, fieldCalls, fieldTypedData, fieldSafes, fieldMaxCalldata, fieldDataPerByte},
	},
	{
		name: Bitcoin, title: "Bitcoin", level: walletLevel,
		curve: "secp256k1", algorithms: []string{"ecdsa-secp256k1", "bip32-secp256k1"},
		coin: Asset{Symbol: "BTC", Decimals: 8}, exclusion: byInputs,
	},
	{
		name: Tron, title: "Tron", level: tronSolanaLevel,
		curve: "secp256k1", algorithms: []string{"ecdsa-secp256k1", "bip32-secp256k1"},
		coin: Asset{Symbol: "TRX", Decimals: 6}, exclusion: byBytes, delegates: true, fields: []ruleField{fieldTokens, fieldDataPerByte},
	},
	{
		name: Solana, title: "Solana", level: tronSolanaLevel,
		curve: "Ed25519", algorithms: []string{"ed25519"},
		coin: Asset{Symbol: "SOL", Decimals: 9}, exclusion: byBytes, fields: []ruleField{fieldTokens},
	},
}

// family holds the properties of one kind of blockchain. It is a row of the table families.
type family struct {
	name       Family
	title      string   // the family's name as messages print it
	level      uint32   // the feature level from which such a wallet can be created
	curve      string   // the name of the key's elliptic curve, for error messages
	algorithms []string // the algorithms that a wallet's key can have
	coin       Asset    // the chain's own coin; rules can give it another symbol
	exclusion  exclusion
	fields     []ruleField // the fields that ChainRules may set, in addition to fees and limits
	messages   bool        // whether the wallet can sign plain messages
	delegates  bool        // whether the wallet can lend the resources that its staked coins yield; see Delegation
}

// exclusion is the mechanism by which a chain executes at most one of two competing transactions. SignTransfer.Consumes lists the values,
// such as a nonce, for which a given transaction competes.
type exclusion uint8

const (
	byBytes  exclusion = iota // there is no exclusion: the chain only refuses to execute the same bytes twice
	byNonce                   // two transactions compete if they have the same nonce
	byInputs                  // they compete if they share an input, so paying an input back to the wallet cancels a transaction
)

// ruleField identifies a field of ChainRules that only some families support. Its value is the field's name in a rules file.
type ruleField string

const (
	fieldChainID     ruleField = "chain_id" // a family that has this field also requires it
	fieldTokens      ruleField = "tokens"
	fieldCalls       ruleField = "calls"
	fieldTypedData   ruleField = "typed_data"
	fieldSafes       ruleField = "safes"
	fieldMaxCalldata ruleField = "max_calldata"
	fieldDataPerByte ruleField = "data_per_byte"
)

// Families lists the families for which a wallet can be created at a feature level.
func Families(level uint32) (all []Family) {
	for _, f := range families {
		if f.level <= max(level, walletLevel) {
			all = append(all, f.name)
		}
	}
	return all
}

// Replaces reports whether, on this family's chains, a transaction can replace an earlier transaction by reusing its nonce or one of its
// inputs. If not, the chain can execute both transactions.
func (f Family) Replaces() bool { return f.row().exclusion != byBytes }

// row returns the family's entry in families. For an unknown family it returns an empty entry, which allows nothing.
func (f Family) row() *family {
	for i := range families {
		if families[i].name == f {
			return &families[i]
		}
	}
	return &family{name: f}
}

// rowForChain returns the row of the table families that applies when a wallet of family f uses the given chain id.
func (f Family) rowForChain(id uint64) *family {
	if row := f.row(); row.level > walletLevel {
		return row
	}
	// Feature level 2 has only Bitcoin and Ethereum, and tells them apart by the chain id alone. The replay of stored entries depends on
	// that behaviour. For example, a plain message of an Ethereum wallet has no chain id, so a stored request to approve the message names
	// Bitcoin's coin in its terms.
	if id == 0 {
		return Bitcoin.row()
	}
	return Ethereum.row()
}

// nameInTerms returns the value to store in Terms.Family. The value is empty for the families of feature level 2, which are told apart by
// their chain id: see Family.rowForChain.
func (f *family) nameInTerms() Family {
	if f.level > walletLevel {
		return f.name
	}
	return ""
}

// chainName returns the name by which messages refer to the chain with the given id, such as "chain 1" or "bitcoin".
func (f Family) chainName(id uint64) string {
	if id == 0 {
		return string(f.rowForChain(id).name)
	}
	return fmt.Sprintf("chain %d", id)
}

func (f *family) has(field ruleField) bool { return slices.Contains(f.fields, field) }

// checkFields refuses a chain's rules if they set a field that the family does not support, or omit a field that the family requires.
func (f *family) checkFields(c *ChainRules) error {
	for field, given := range map[ruleField]bool{
		fieldChainID: c.ChainID != 0, fieldTokens: len(c.Tokens) > 0, fieldCalls: len(c.Calls) > 0, fieldTypedData: len(c.TypedData) > 0,
		fieldSafes: len(c.Safes) > 0, fieldMaxCalldata: c.MaxCalldata != 0, fieldDataPerByte: c.Fees.DataPerByte != "",
	} {
		// Every unsupported field gets the same refusal, so the map's random order cannot make replicas disagree.
		if given && !f.has(field) {
			only := enumerate(append([]ruleField{"fees", "limits"}, f.fields...), "and")
			if !f.has(fieldChainID) {
				only += ", and no chain_id"
			}
			return invalid("the rules of a %s wallet have only %s", f.title, only)
		}
	}
	if len(c.Batches) > 0 && !f.has(fieldCalls) {
		return invalid("batches: a %s wallet %s", f.title, f.whyNoBatches())
	}
	if len(c.CountedSafes) > 0 && !f.has(fieldSafes) {
		return invalid("counted_safes: a %s wallet signs for no Safe", f.title)
	}
	if f.has(fieldChainID) && c.ChainID == 0 {
		return invalid("chain_id is missing")
	}
	return nil
}

func (f *family) whyNoBatches() string {
	if f.exclusion == byInputs {
		return "calls no contracts, and one transaction can pay many addresses anyway"
	}
	return "calls no batch contracts"
}

// checkKind refuses a kind of transfer that does not exist on the family's chains, such as a cancellation on a chain that cannot replace
// transactions.
func (f *family) checkKind(t *Transfer) error {
	if t.Kind == KindCancellation && f.exclusion == byBytes || t.Kind.changesDelegation() && !f.delegates {
		return invalid("a %s wallet has no transactions of the kind %s", f.title, t.Kind)
	}
	return nil
}

// enumerate joins items into a list such as "a, b and c". The given conjunction comes before the last item.
func enumerate[S ~string](items []S, conjunction string) string {
	var b strings.Builder
	for i, item := range items {
		switch {
		case i == 0:
		case i == len(items)-1:
			b.WriteString(" " + conjunction + " ")
		default:
			b.WriteString(", ")
		}
		b.WriteString(string(item))
	}
	return b.String()
}

// chainView combines a wallet's rules for one chain with the properties of the chain's family. The family supplies the coin and its
// decimals, which are needed to interpret the amounts in the rules.
type chainView struct {
	*ChainRules
	family *family
}

// view combines a chain's rules with the properties of the family. It returns the zero value if c is nil.
func (f Family) view(c *ChainRules) chainView {
	if c == nil {
		return chainView{}
	}
	return chainView{c, f.rowForChain(c.ChainID)}
}

// coin returns the chain's native coin, such as ETH. The rules may override its symbol.
func (c chainView) coin() Asset {
	return Asset{Symbol: cmp.Or(c.Native, c.family.coin.Symbol), Decimals: c.family.coin.Decimals}
}
