package ethereum

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/wallet/chain"
)

// decoded collects the parts of a request as they are read.
type decoded struct{ chain.Decoded }

// Decode implements chain.Account.
func (a account) Decode(r chain.Request) (chain.Decoded, error) {
	if len(r.PSBT) > 0 {
		const forms = "a Bitcoin wallet signs a PSBT, and an Ethereum wallet a transaction or a message"
		return chain.Decoded{}, fmt.Errorf("wallet %s is for ethereum: %s", r.Name, forms)
	}
	d, err := a.decode(r)
	return d.Decoded, err
}

func (a account) decode(r chain.Request) (d decoded, err error) {
	child, err := a.keys.Child(r.Path)
	if err != nil {
		return d, err
	}
	sender := AddressOf(child)
	if r.From != "" {
		from, err := ParseAddress(r.From)
		if err = cmp.Or(err, a.checkSender(from, sender)); err != nil {
			return d, err
		}
	}
	var digest [32]byte
	switch {
	case len(r.Transaction) > 0:
		digest, err = d.readTransaction(a, r, sender)
	case len(r.TypedData) > 0:
		digest, err = d.readTypedData(r)
	default:
		digest, err = d.readMessage(r.Message)
	}
	if err != nil {
		return d, err
	}
	d.Inputs = []hsm.WalletInput{child.ECDSAInput(digest)}
	d.Reaches(child.Path)
	if d.Command.Transfer.BySafe {
		if r.ToPath != "" { // the limit for own addresses would let funds that need several signers pass to a single one
			return d, errors.New("to_path: an owner's address is not the Safe's own, so a payment to it counts like any other")
		}
		return d, nil
	}
	d.Command.Transfer.From = spelled(sender)
	if len(r.Transaction) == 0 { // signing a message again gives nobody anything new, so it counts once for each signer
		d.Command.Consumes = []string{fmt.Sprintf("%s/%x", spelled(sender), digest)}
	}
	return d, d.recogniseOwn(a, r.ToPath)
}

func (a account) checkSender(from, sender Address) error {
	switch {
	case from == sender:
		return nil
	case a.keys.HD():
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
	own, payments := AddressOf(child), d.Command.Transfer.Payments
	for i, p := range payments {
		payments[i].Own = p.To == spelled(own)
	}
	if len(payments) > 0 && !slices.ContainsFunc(payments, func(p fsm.Payment) bool { return p.Own }) {
		return fmt.Errorf("to_path: it leads to %s, which is not the recipient", own)
	}
	d.Reaches(child.Path)
	return nil
}

func (d *decoded) readTransaction(a account, r chain.Request, sender Address) (digest [32]byte, _ error) {
	tx, err := ParseTransaction(r.Transaction)
	if err == nil && tx.From != nil {
		err = a.checkSender(*tx.From, sender)
	}
	if err != nil {
		return digest, err
	}
	call := tx.Call
	t := fsm.Transfer{Kind: fsm.KindTransfer, ChainID: tx.ChainID, Payments: payments(call)}
	switch call.Kind {
	case Transfer:
		if call.To == sender {
			t.Kind, t.Payments = fsm.KindCancellation, nil
		}
	case TokenTransfer, TokenApprove, TokenIncrease:
	case TokenTransferFrom:
		t.Details = []string{fsm.TakenFrom + spelled(call.Owner)}
	case ContractCall:
		t.Kind, t.Contract, t.Method, t.Data = fsm.KindCall, spelled(call.To), call.Method, call.Data
		if isBatch(r.Rules, &t) {
			t.Kind, t.Data = fsm.KindBatch, nil
			if t.Payments, err = batchPayments(call); err != nil {
				return digest, err
			}
		}
	case SafeCall:
		t.Method, t.Data = call.Method, call.Data
		describeSafe(&t, call.Safe)
		if call.Method == execTransaction && len(t.Payments) == 0 && rescuesSafe(r, t.ChainID, call.Safe) {
			t.Kind, t.Payments, t.Inner, t.Details = fsm.KindTransfer, t.Inner, nil, []string{fsm.TakenFrom + t.Contract}
		}
	default:
		return digest, fmt.Errorf("%w: the transaction has no receiver, so it would create a contract", chain.ErrRefused)
	}
	d.Command = fsm.SignTransfer{
		Transfer: t, Consumes: []string{fsm.ConsumedNonce(tx.ChainID, spelled(sender), tx.Nonce)},
		Fee: fsm.UnitsOf(tx.MaxFee()), Size: uint32(tx.Size()), Nonce: &tx.Nonce,
	}
	d.Assemble = func(signatures [][]byte) (chain.Signed, error) {
		raw, hash, err := tx.Signed(signatures[0])
		return chain.Signed{ID: fmt.Sprintf("0x%x", hash), Transaction: raw}, err
	}
	return tx.Digest(), nil
}

// payments lists what a call moves. Ether goes along with a call of any kind.
func payments(c Call) (all []fsm.Payment) {
	if c.Kind == Transfer || c.Value.Sign() > 0 {
		all = append(all, fsm.Payment{To: spelled(c.To), Amount: fsm.UnitsOf(c.Value)})
	}
	change, ofToken := tokenCalls[c.Kind]
	if ofToken {
		all = append(all, fsm.Payment{Token: spelled(c.To), To: spelled(c.Recipient), Amount: fsm.UnitsOf(c.Amount), Allowance: change})
	}
	return all
}

var tokenCalls = map[Kind]fsm.AllowanceChange{
	TokenTransfer: fsm.NoAllowance, TokenTransferFrom: fsm.NoAllowance,
	TokenApprove: fsm.SetsAllowance, TokenIncrease: fsm.AddsAllowance,
}

func describeSafe(t *fsm.Transfer, s *SafeTransaction) {
	t.Kind, t.Contract, t.Inner = fsm.KindSafe, spelled(s.Safe), payments(s.Inner)
	t.Details = []string{s.String()}
	if s.Nonce != nil {
		t.Details = append(t.Details, "the Safe's nonce is "+s.Nonce.String())
	}
}

// countedTransfer describes a SafeTx as a transaction of the Safe itself, if the rules, which may be nil, count that Safe and the inner
// call only pays. The Safe executes at most one message for each nonce. Its execTransaction names no nonce, and so never counts.
// A rescue describes the payment of any listed Safe in the same way.
func countedTransfer(r chain.Request, m *TypedData) (t fsm.Transfer, counts bool) {
	s, rules := m.Safe, r.Rules
	if s == nil || rules == nil || !s.Nonce.IsUint64() {
		return t, false
	}
	listed := rules.Chain(m.ChainID)
	_, ofToken := tokenCalls[s.Inner.Kind]
	counted := listed != nil && slices.Contains(listed.CountedSafes, spelled(s.Safe)) && (ofToken || s.Inner.Kind == Transfer)
	if !counted && !rescuesSafe(r, m.ChainID, s) {
		return t, false
	}
	t = fsm.Transfer{Kind: fsm.KindTransfer, ChainID: m.ChainID, From: spelled(s.Safe), BySafe: true, Payments: payments(s.Inner)}
	if s.Inner.Kind == Transfer && s.Inner.To == s.Safe { // what Safe's own software calls a rejection
		t.Kind, t.Payments = fsm.KindCancellation, nil
	} else if s.Inner.Kind == TokenTransferFrom {
		t.Details = []string{fsm.TakenFrom + spelled(s.Inner.Owner)}
	}
	return t, true
}

func (d *decoded) readTypedData(r chain.Request) (digest [32]byte, _ error) {
	m, err := ParseTypedData(r.TypedData)
	if err != nil {
		return digest, err
	}
	d.Warnings = m.Warnings
	if t, counts := countedTransfer(r, m); counts {
		nonce := m.Safe.Nonce.Uint64()
		d.signsMessage(t, m.Digest)
		d.Command.Nonce, d.Command.Consumes = &nonce, []string{fsm.ConsumedNonce(t.ChainID, t.From, nonce)}
		return m.Digest, nil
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
	d.Command.Expires = m.Expires
	return m.Digest, nil
}

func (d *decoded) readMessage(message []byte) ([32]byte, error) {
	digest, err := MessageDigest(message)
	if err == nil && !utf8.Valid(message) {
		err = fmt.Errorf("%w: the message is not text in UTF-8", chain.ErrRefused)
	}
	d.signsMessage(fsm.Transfer{Kind: fsm.KindMessage, Data: message}, digest)
	return digest, err
}

func (d *decoded) signsMessage(t fsm.Transfer, digest [32]byte) {
	id := fmt.Sprintf("0x%x", digest)
	d.Command = fsm.SignTransfer{Transfer: t}
	d.HasID = func(other string) bool { return other == id }
	d.Assemble = func(signatures [][]byte) (chain.Signed, error) {
		signature, err := MessageSignature(signatures[0])
		return chain.Signed{ID: id, Signature: signature}, err
	}
}
