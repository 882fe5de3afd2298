package wallet

import (
	"cmp"
	"encoding/asn1"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/wallet/bitcoin"
	"github.com/conclave-vault/conclave/vault/wallet/ethereum"
	"github.com/conclave-vault/conclave/vault/wallet/hd"
)

// Request has exactly one of Transaction, TypedData, Message and PSBT.
type Request struct {
	Name                                  fsm.KeyName // empty: the Ethereum wallet whose first address is the sender
	Transaction, TypedData, Message, PSBT []byte

	From   string // the sender, which is checked; empty: as the transaction or the path says
	Path   string // of the sender in an HD wallet
	ToPath string // of the recipient, if it is the wallet's own

	Withdrawal   string
	Confirmation fsm.Confirmation
}

// Signed is a transaction that is ready to broadcast, or the signature of a message.
type Signed struct {
	ID                           string // the transaction's hash or id, or the message's digest
	Transaction, Signature, PSBT []byte
	Index                        uint64
}

// decoded is a request as the state machine judges it, and how it is signed.
type decoded struct {
	command  fsm.SignTransfer
	inputs   []hsm.ChildInput
	assemble func(signatures [][]byte) (Signed, error)
}

func (r Request) size() int {
	return len(r.Transaction) + len(r.TypedData) + len(r.Message) + len(r.PSBT)
}

func (r Request) check() error {
	if given := max(len(r.Transaction), len(r.TypedData), len(r.Message), len(r.PSBT)); given == 0 || given != r.size() {
		return invalid("give exactly one of transaction, typed_data, message and psbt")
	}
	if len(r.PSBT) > 0 && r.From+r.Path+r.ToPath != "" {
		return invalid("from, path and to_path are for Ethereum; a PSBT has its own paths")
	}
	return nil
}

// sender is the address by which a request without a name finds its wallet.
func (r Request) sender() (string, error) {
	if r.From != "" {
		from, err := ethereum.ParseAddress(r.From)
		return from.String(), explained(err)
	}
	if len(r.Transaction) > 0 {
		t, err := ethereum.ParseTransaction(r.Transaction)
		if err != nil {
			return "", explained(err)
		}
		if t.From != nil {
			return t.From.String(), nil
		}
	}
	return "", invalid("name the wallet, or give the sender's address in from")
}

// explained tells what no rule could allow from what is malformed.
func explained(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, ethereum.ErrRefused) || errors.Is(err, bitcoin.ErrRefused):
		return &control.Refused{Code: fsm.CodeDenied, Message: err.Error()}
	}
	return invalid("%w", err)
}

func (a account) decode(name fsm.KeyName, r Request) (d decoded, err error) {
	switch {
	case (a.Chain == fsm.Bitcoin) != (len(r.PSBT) > 0):
		return d, invalid("wallet %s is for %s: a Bitcoin wallet signs a PSBT, and an Ethereum wallet a transaction or a message", name, a.Chain)
	case a.Chain == fsm.Bitcoin:
		d, err = a.decodeBitcoin(r.PSBT)
	default:
		d, err = a.decodeEthereum(r)
	}
	d.command.Name, d.command.Transfer.Withdrawal, d.command.Confirmation = name, r.Withdrawal, r.Confirmation
	return d, explained(err)
}

// reaches notes that the transaction involves one of the wallet's own addresses.
func (d *decoded) reaches(path hd.Path) {
	if len(path) > 0 {
		d.command.Address = max(d.command.Address, path[len(path)-1])
	}
}

func (a account) decodeBitcoin(psbt []byte) (d decoded, _ error) {
	spend, err := a.bitcoin().Decode(psbt)
	if err != nil {
		return d, err
	}
	d.command = fsm.SignTransfer{Fee: fsm.UnitsOf(big.NewInt(spend.Fee)), Size: uint32(len(psbt))}
	for _, in := range spend.Inputs {
		d.command.Consumes = append(d.command.Consumes, in.Outpoint)
		d.reaches(in.Path)
	}
	t := &d.command.Transfer
	for _, out := range spend.Outputs {
		d.reaches(out.Path)
		if change := out.Own && (len(out.Path) == 0 || out.Path[0] == changeBranch); !change {
			t.Payments = append(t.Payments, fsm.Payment{To: out.Address, Amount: fsm.UnitsOf(big.NewInt(out.Amount)), Own: out.Own})
		}
	}
	// A fee bump may shuffle the outputs, and must still be the transfer that was approved.
	slices.SortFunc(t.Payments, func(p, q fsm.Payment) int {
		return cmp.Or(strings.Compare(p.To, q.To), p.Amount.Int().Cmp(q.Amount.Int()))
	})
	if t.Kind = fsm.KindTransfer; len(t.Payments) == 0 {
		t.Kind = fsm.KindCancellation
	}
	d.inputs = spend.Signings()
	d.assemble = func(signatures [][]byte) (s Signed, err error) {
		s.ID = spend.TxID
		s.PSBT, s.Transaction, err = spend.Signed(signatures)
		return s, err
	}
	return d, nil
}

// changeBranch is the first index of the path of change (BIP-44).
const changeBranch = 1

func (a account) decodeEthereum(r Request) (d decoded, err error) {
	child, err := a.keys.Child(r.Path)
	if err != nil {
		return d, err
	}
	sender := ethereum.AddressOf(child)
	if r.From != "" {
		from, err := ethereum.ParseAddress(r.From)
		if err = cmp.Or(err, a.checkSender(from, sender)); err != nil {
			return d, err
		}
	}
	var digest [32]byte
	switch {
	case len(r.Transaction) > 0:
		digest, err = d.readTransaction(a, r.Transaction, sender)
	case len(r.TypedData) > 0:
		digest, err = d.readTypedData(r.TypedData)
	default:
		digest, err = d.readMessage(r.Message)
	}
	if err != nil {
		return d, err
	}
	d.command.Transfer.From, d.inputs = spelled(sender), []hsm.ChildInput{child.Signing(digest)}
	if len(r.Transaction) == 0 { // signing a message again gives nobody anything new, so it counts once for each signer
		d.command.Consumes = []string{fmt.Sprintf("%s/%x", spelled(sender), digest)}
	}
	d.reaches(child.Path)
	return d, d.recogniseOwn(a, r.ToPath)
}

func (a account) checkSender(from, sender ethereum.Address) error {
	switch {
	case from == sender:
		return nil
	case a.HD():
		return fmt.Errorf("from: the path leads to %s, not to %s; name the sender's path", sender, from)
	}
	return fmt.Errorf("from: the wallet's address is %s, not %s", sender, from)
}

// recogniseOwn marks the payments to the address at a path. Nothing is the wallet's own because a caller says so.
func (d *decoded) recogniseOwn(a account, path string) error {
	if path == "" {
		return nil
	}
	child, err := a.keys.Child(path)
	if err != nil {
		return fmt.Errorf("to_path: %w", err)
	}
	own, payments := ethereum.AddressOf(child), d.command.Transfer.Payments
	for i, p := range payments {
		payments[i].Own = p.To == spelled(own)
	}
	if len(payments) > 0 && !slices.ContainsFunc(payments, func(p fsm.Payment) bool { return p.Own }) {
		return fmt.Errorf("to_path: it leads to %s, which is not the recipient", own)
	}
	d.reaches(child.Path)
	return nil
}

func (d *decoded) readTransaction(a account, text []byte, sender ethereum.Address) (digest [32]byte, _ error) {
	tx, err := ethereum.ParseTransaction(text)
	if err == nil && tx.From != nil {
		err = a.checkSender(*tx.From, sender)
	}
	if err != nil {
		return digest, err
	}
	call := tx.Call
	t := fsm.Transfer{Kind: fsm.KindTransfer, ChainID: tx.ChainID, Payments: payments(call)}
	switch call.Kind {
	case ethereum.Transfer:
		if call.To == sender {
			t.Kind, t.Payments = fsm.KindCancellation, nil
		}
	case ethereum.TokenTransfer, ethereum.TokenApprove, ethereum.TokenIncrease:
	case ethereum.TokenTransferFrom:
		t.Details = []string{"the tokens are taken from " + spelled(call.Owner)}
	case ethereum.ContractCall:
		t.Kind, t.Contract, t.Method, t.Data = fsm.KindCall, spelled(call.To), call.Method, call.Data
	case ethereum.SafeCall:
		t.Method, t.Data = call.Method, call.Data
		describeSafe(&t, call.Safe)
	default:
		return digest, fmt.Errorf("%w: the transaction has no receiver, so it would create a contract", ethereum.ErrRefused)
	}
	d.command = fsm.SignTransfer{
		Transfer: t, Consumes: []string{fmt.Sprintf("%d/%s/%d", tx.ChainID, spelled(sender), tx.Nonce)},
		Fee: fsm.UnitsOf(tx.MaxFee()), Size: uint32(tx.Size()), Nonce: &tx.Nonce,
	}
	d.assemble = func(signatures [][]byte) (Signed, error) {
		raw, hash, err := tx.Signed(signatures[0])
		return Signed{ID: fmt.Sprintf("0x%x", hash), Transaction: raw}, err
	}
	return tx.Digest(), nil
}

// payments lists what a call moves. Ether goes along with a call of any kind.
func payments(c ethereum.Call) (all []fsm.Payment) {
	if c.Kind == ethereum.Transfer || c.Value.Sign() > 0 {
		all = append(all, fsm.Payment{To: spelled(c.To), Amount: fsm.UnitsOf(c.Value)})
	}
	change, ofToken := tokenCalls[c.Kind]
	if ofToken {
		all = append(all, fsm.Payment{Token: spelled(c.To), To: spelled(c.Recipient), Amount: fsm.UnitsOf(c.Amount), Allowance: change})
	}
	return all
}

var tokenCalls = map[ethereum.Kind]fsm.AllowanceChange{
	ethereum.TokenTransfer: fsm.NoAllowance, ethereum.TokenTransferFrom: fsm.NoAllowance,
	ethereum.TokenApprove: fsm.SetsAllowance, ethereum.TokenIncrease: fsm.AddsAllowance,
}

func describeSafe(t *fsm.Transfer, s *ethereum.SafeTransaction) {
	t.Kind, t.Contract, t.Inner = fsm.KindSafe, spelled(s.Safe), payments(s.Inner)
	t.Details = []string{s.String()}
	if s.Nonce != nil {
		t.Details = append(t.Details, "the Safe's nonce is "+s.Nonce.String())
	}
}

func (d *decoded) readTypedData(text []byte) (digest [32]byte, _ error) {
	m, err := ethereum.ParseTypedData(text)
	if err != nil {
		return digest, err
	}
	t := fsm.Transfer{Kind: fsm.KindTypedData, ChainID: m.ChainID, Contract: spelled(m.Contract), Method: m.PrimaryType, Data: m.Digest[:]}
	for _, a := range m.Allowances {
		t.Payments = append(t.Payments, fsm.Payment{
			Token: spelled(a.Token), To: spelled(a.Spender), Amount: fsm.UnitsOf(a.Amount), Allowance: fsm.AddsAllowance,
		})
	}
	if m.Safe != nil {
		describeSafe(&t, m.Safe)
	}
	for _, f := range m.Fields {
		t.Details = append(t.Details, f.Name+" = "+f.Value)
	}
	d.signsMessage(t, m.Digest)
	return m.Digest, nil
}

func (d *decoded) readMessage(message []byte) ([32]byte, error) {
	digest, err := ethereum.MessageDigest(message)
	if err == nil && !utf8.Valid(message) {
		err = fmt.Errorf("%w: the message is not text in UTF-8", ethereum.ErrRefused)
	}
	d.signsMessage(fsm.Transfer{Kind: fsm.KindMessage, Data: message}, digest)
	return digest, err
}

func (d *decoded) signsMessage(t fsm.Transfer, digest [32]byte) {
	id := fmt.Sprintf("0x%x", digest)
	d.command = fsm.SignTransfer{Transfer: t}
	d.assemble = func(signatures [][]byte) (Signed, error) {
		signature, err := ethereum.MessageSignature(signatures[0])
		return Signed{ID: id, Signature: signature}, err
	}
}

// PlainSignature returns a confirmation's signature as replicas verify it. Most libraries write ECDSA in DER, which replicas do not parse.
func PlainSignature(signature []byte) []byte {
	var v struct{ R, S *big.Int }
	if rest, err := asn1.Unmarshal(signature, &v); err != nil || len(rest) > 0 || v.R.Sign() <= 0 || v.S.Sign() <= 0 {
		return signature
	}
	for _, half := range []int{32, 48} { // P-256 and P-384
		if max(v.R.BitLen(), v.S.BitLen()) <= 8*half {
			return append(v.R.FillBytes(make([]byte, half)), v.S.FillBytes(make([]byte, half))...)
		}
	}
	return signature
}
