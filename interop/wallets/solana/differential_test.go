package solana

import (
	"bytes"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"testing"

	sol "github.com/gagliardetto/solana-go"
	"github.com/gagliardetto/solana-go/bip39"
	ata "github.com/gagliardetto/solana-go/programs/associated-token-account"
	budget "github.com/gagliardetto/solana-go/programs/compute-budget"
	"github.com/gagliardetto/solana-go/programs/memo"
	"github.com/gagliardetto/solana-go/programs/system"
	"github.com/gagliardetto/solana-go/programs/token"
	"pgregory.net/rapid"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/seed/property"
	"github.com/conclave-vault/conclave/vault/wallet/chain"
	"github.com/conclave-vault/conclave/vault/wallet/hd"
	ours "github.com/conclave-vault/conclave/vault/wallet/solana"
)

var (
	key     = sol.PrivateKey(ed25519.NewKeyFromSeed(bytes.Repeat([]byte{1}, 32)))
	own     = key.PublicKey()
	account = must(ours.Chain{}.Open(fsm.Account{}, must(x509.MarshalPKIXPublicKey(ed25519.PublicKey(own[:]))), 0))
	// customer is named as a recipient in every request.
	customer = sol.PublicKey(bytes.Repeat([]byte{2}, 32))
)

func decode(b []byte) (chain.Decoded, error) {
	return account.Decode(chain.Request{Transaction: base64.StdEncoding.AppendEncode(nil, b), Recipients: []string{customer.String()}})
}

func drawAddress(t *rapid.T) sol.PublicKey {
	return sol.PublicKey(rapid.SliceOfN(rapid.Byte(), 32, 32).Draw(t, "address"))
}

func drawReference(t *rapid.T, in sol.Instruction) sol.Instruction {
	if !rapid.Bool().Draw(t, "reference") {
		return in
	}
	reference := sol.Meta(sol.PublicKey(bytes.Repeat([]byte{0x77}, 32)))
	return sol.NewInstruction(in.ProgramID(), append(in.Accounts(), reference), must(in.Data()))
}

func drawPayment(t *rapid.T) []sol.Instruction {
	to, amount := rapid.SampledFrom([]sol.PublicKey{own, customer, drawAddress(t)}).Draw(t, "to"), rapid.Uint64().Draw(t, "amount")
	if rapid.Bool().Draw(t, "SOL") {
		return []sol.Instruction{drawReference(t, system.NewTransferInstruction(amount, own, to).Build())}
	}
	mint := drawAddress(t)
	all := []sol.Instruction{drawReference(t, payTokens(own, to, mint, amount, rapid.Byte().Draw(t, "decimals")))}
	if to != own && to != customer || rapid.Bool().Draw(t, "create") {
		all = append(all, rapid.SampledFrom([]sol.Instruction{
			ata.NewCreateIdempotentInstruction(own, to, mint).Build(), ata.NewCreateInstruction(own, to, mint).Build(),
		}).Draw(t, "creation"))
	}
	return all
}

// drawTransaction draws one that a wallet signs, unless it is given other instructions.
func drawTransaction(t *rapid.T, all ...sol.Instruction) *sol.Transaction {
	for range rapid.IntRange(1, 3).Draw(t, "payments") {
		all = append(all, drawPayment(t)...)
	}
	has := func(what string) bool { return rapid.Bool().Draw(t, what) }
	if has("memo") {
		signers := []sol.PublicKey{own}[:rapid.IntRange(0, 1).Draw(t, "signers")]
		all = append(all, memo.NewMemoInstruction([]byte(rapid.StringN(1, -1, 200).Draw(t, "text")), signers...).Build())
	}
	version := rapid.SampledFrom([]sol.MessageVersion{sol.MessageVersionLegacy, sol.MessageVersionV0, sol.MessageVersionV1}).Draw(t, "version")
	var config sol.TransactionConfig
	units, price := rapid.Uint32().Draw(t, "units"), rapid.Uint64().Draw(t, "price")
	for i := range 4 {
		switch {
		case !has("setting"):
		case version == sol.MessageVersionV1:
			config = []sol.TransactionConfig{
				config.WithComputeUnitLimit(units), config.WithPriorityFee(price), config.WithLoadedAccountsDataSizeLimit(units),
				config.WithHeapSize(64 << 10),
			}[i]
		case i == 0:
			all = append(all, budget.NewSetComputeUnitLimitInstruction(units).Build())
		case i == 1:
			all = append(all, budget.NewSetComputeUnitPriceInstruction(price).Build())
		case i == 2:
			all = append(all, budget.NewSetLoadedAccountsDataSizeLimitInstruction(units).Build())
		default:
			all = append(all, budget.NewRequestHeapFrameInstruction(64<<10).Build())
		}
	}
	options := []sol.TransactionOption{sol.TransactionPayer(own), sol.TransactionMessageVersion(version)}
	if version == sol.MessageVersionV1 {
		options = append(options, sol.TransactionV1Config(config))
	}
	return must(sol.NewTransaction(rapid.Permutation(all).Draw(t, "order"), sol.Hash(drawAddress(t)), options...))
}

// agree compares both readings of any bytes, in both directions.
func agree(b []byte) error {
	d, err := decode(b)
	if err != nil {
		if tx, theirs := sol.TransactionFromBytes(b); theirs == nil && tx.Sanitize() == nil && bytes.Equal(must(tx.MarshalBinary()), b) {
			if _, _, signs := judge(tx, own, []sol.PublicKey{customer}); signs {
				return fmt.Errorf("only we refuse it: %w", err)
			}
		}
		return nil
	}
	message := d.Inputs[0].Plain.Message
	signed := must(d.Assemble([][]byte{ed25519.Sign(ed25519.PrivateKey(key), message)}))
	tx, err := sol.TransactionFromBase64(signed.Text)
	if err != nil {
		return fmt.Errorf("solana-go cannot read the result: %w", err)
	}
	if err := errors.Join(tx.Sanitize(), tx.VerifySignatures()); err != nil {
		return fmt.Errorf("solana-go refuses the result: %w", err)
	}
	if !bytes.Contains(b, message) || !bytes.Equal(must(tx.MarshalBinary()), signed.Transaction) || signed.ID != tx.Signatures[0].String() {
		return fmt.Errorf("the result is %+v", signed)
	}
	transfer, fee, signs := judge(tx, own, []sol.PublicKey{customer})
	if !signs || !reflect.DeepEqual(transfer, d.Command.Transfer) || fee.Cmp(d.Command.Fee.Int()) != 0 {
		return fmt.Errorf("we read %+v, and solana-go %+v with the fee %s, allowed: %t", d.Command, transfer, fee, signs)
	}
	return nil
}

func TestWhatSolanaGoBuildsIsSigned(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		tx := drawTransaction(t)
		for _, b := range [][]byte{must(tx.MarshalBinary()), must(tx.Message.MarshalBinary())} {
			if _, err := decode(b); err != nil || agree(b) != nil {
				t.Fatalf("%x: %v", b, errors.Join(err, agree(b)))
			}
		}
	})
}

func TestChangedBytesAgreeWithSolanaGo(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		whole := must(drawTransaction(t).MarshalBinary())
		mask := byte(1) << rapid.IntRange(0, 7).Draw(t, "bit")
		for i := rapid.IntRange(0, 15).Draw(t, "first"); i < len(whole); i += 16 {
			b := slices.Clone(whole)
			b[i] ^= mask
			if err := agree(b); err != nil {
				t.Fatalf("%x: %v", b, err)
			}
		}
	})
}

func TestWhatHandsOverFundsIsRefused(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		other, mint := drawAddress(t), drawAddress(t)
		source := tokenAccount(own, mint)
		for _, in := range []sol.Instruction{
			system.NewAssignInstruction(other, own).Build(),
			system.NewAdvanceNonceAccountInstruction(other, sol.SysVarRecentBlockHashesPubkey, own).Build(),
			token.NewApproveCheckedInstruction(1, 6, source, mint, other, own, nil).Build(),
			token.NewSetAuthorityInstruction(token.AuthorityAccountOwner, other, source, own, nil).Build(),
			token.NewCloseAccountInstruction(source, other, own, nil).Build(),
			token.NewTransferInstruction(1, source, other, own, nil).Build(),
		} {
			b := must(drawTransaction(t, in).MarshalBinary())
			if _, err := decode(b); len(b) <= ours.MaxPacket && !errors.Is(err, chain.ErrRefused) {
				t.Fatalf("%x: %v", b, err)
			}
		}
	})
	tables := sol.TransactionAddressTables(map[sol.PublicKey]sol.PublicKeySlice{{7}: {customer}})
	tx := must(sol.NewTransaction([]sol.Instruction{system.NewTransferInstruction(1, own, customer).Build()}, sol.Hash{9}, tables))
	if _, err := decode(must(tx.MarshalBinary())); !errors.Is(err, chain.ErrRefused) {
		t.Errorf("a lookup table: %v", err)
	}
}

func FuzzBytesAgreeWithSolanaGo(f *testing.F) {
	transactions := rapid.Custom(func(t *rapid.T) *sol.Transaction { return drawTransaction(t) })
	for i := range 24 {
		tx := transactions.Example(i)
		f.Add(must(tx.MarshalBinary()))
		f.Add(must(tx.Message.MarshalBinary()))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if err := agree(b); err != nil {
			t.Fatal(err)
		}
	})
}

func TestKeysAgreeWithSolanaGo(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		entropy := drawAddress(t)
		phrase, passphrase := must(bip39.NewMnemonic(entropy[:])), rapid.StringMatching(`[ -~]{0,20}`).Draw(t, "passphrase")
		path, want := must(ours.Chain{}.Plan(chain.Options{HD: true})).AccountPath, must(sol.PrivateKeyFromMnemonic(phrase, passphrase))
		if rapid.Bool().Draw(t, "own path") {
			path = rapid.SliceOfN(rapid.Uint32Min(hd.Hardened), 1, 5).Draw(t, "path")
			want = must(sol.PrivateKeyFromMnemonicAtPath(phrase, passphrase, "m/"+path.String()))
		}
		got, _, err := ours.Chain{}.FromPhrase([]byte(phrase), []byte(passphrase), path)
		if err != nil || !ed25519.PrivateKey(want).Equal(must(x509.ParsePKCS8PrivateKey(got))) {
			t.Fatalf("m/%s: %x, %v", path, got, err)
		}
		if again, err := (ours.Chain{}).FromKeyFile([]byte(want.String())); err != nil || !bytes.Equal(again, got) {
			t.Fatalf("%s: %x, %v", want, again, err)
		}
	})
}
