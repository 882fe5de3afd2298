package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Family is the kind of chain that a wallet is for. It is fixed when the key is made, and such a key signs nothing else: anyone who
// could have it sign a bare hash could make any transaction.
type Family string

// The families of wallets.
const (
	Ethereum Family = "ethereum" // and every chain with its transactions
	Bitcoin  Family = "bitcoin"
	Tron     Family = "tron"
	Solana   Family = "solana"
)

// families holds everything that Apply knows about chains. No other file of this package names a chain. A released row never changes,
// because its values are in the results and refusals of stored entries. See "Adding a chain" in vault/wallet/DESIGN.md.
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

// family is a row of families.
type family struct {
	name       Family
	title      string   // the name in a sentence
	level      uint32   // the feature level from which such a wallet can be created
	curve      string   // the curve of its algorithms, as error messages name it
	algorithms []string // the algorithms that a wallet's key can have
	coin       Asset    // the chain's own coin; rules can give it another symbol
	exclusion  exclusion
	fields     []ruleField // the fields that its ChainRules can have beside fees and limits
	messages   bool        // it signs plain messages
	delegates  bool        // it lends what staked coins yield: see Delegation
}

// exclusion is what keeps a chain from executing two transactions that compete. SignTransfer.Consumes names it.
type exclusion uint8

const (
	byBytes  exclusion = iota // no exclusion: the chain only refuses to execute the same bytes twice
	byNonce                   // they have the same nonce
	byInputs                  // they share an input, so paying an input back to the wallet cancels a transaction
)

// ruleField is a field of ChainRules that only some families have, by its name in a rules file.
type ruleField string

const (
	fieldChainID     ruleField = "chain_id" // required where it applies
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

// Level is the feature level that introduced the family; 0 if it is unknown.
func (f Family) Level() uint32 { return f.row().level }

// Replaces reports whether a transaction can replace another one, by a nonce or an input. Otherwise the chain can execute both.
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

// rowForChain returns the row that applies to a chain id in a wallet of the family.
func (f Family) rowForChain(id uint64) *family {
	if row := f.row(); row.level > walletLevel {
		return row
	}
	// Feature level 2 tells its two families apart by the chain id alone, and replay depends on that. For example, a plain message of an
	// Ethereum wallet has no chain id, so the terms in its stored request for approval name Bitcoin's coin.
	if id == 0 {
		return Bitcoin.row()
	}
	return Ethereum.row()
}

// nameInTerms returns the family as Terms record it. That is empty for the families of feature level 2: see Family.rowForChain.
func (f *family) nameInTerms() Family {
	if f.level > walletLevel {
		return f.name
	}
	return ""
}

// chainName names a chain of the family in a sentence.
func (f Family) chainName(id uint64) string {
	if id == 0 {
		return string(f.rowForChain(id).name)
	}
	return fmt.Sprintf("chain %d", id)
}

func (f *family) has(field ruleField) bool { return slices.Contains(f.fields, field) }

// checkFields refuses rules that set a field which the family does not have, or lack a field which it requires.
func (f *family) checkFields(c *ChainRules) error {
	for field, given := range map[ruleField]bool{
		fieldChainID: c.ChainID != 0, fieldTokens: len(c.Tokens) > 0, fieldCalls: len(c.Calls) > 0, fieldTypedData: len(c.TypedData) > 0,
		fieldSafes: len(c.Safes) > 0, fieldMaxCalldata: c.MaxCalldata != 0, fieldDataPerByte: c.Fees.DataPerByte != "",
	} {
		if given && !f.has(field) { // the refusal is the same for every field, so the map's order does not matter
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

// checkKind refuses a transfer that the family's chain does not have.
func (f *family) checkKind(t *Transfer) error {
	if t.Kind == KindCancellation && f.exclusion == byBytes || t.Kind.delegates() && !f.delegates {
		return invalid("a %s wallet has no transactions of the kind %s", f.title, t.Kind)
	}
	return nil
}

// enumerate writes "a, b and c", with any conjunction.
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

// chainView is the rules of one chain, with the row that says what their amounts mean.
type chainView struct {
	*ChainRules
	family *family
}

// view returns the rules of a chain in a wallet of the family; the zero value for nil.
func (f Family) view(c *ChainRules) chainView {
	if c == nil {
		return chainView{}
	}
	return chainView{c, f.rowForChain(c.ChainID)}
}

// coin is the chain's own asset.
func (c chainView) coin() Asset {
	return Asset{Symbol: cmp.Or(c.Native, c.family.coin.Symbol), Decimals: c.family.coin.Decimals}
}
