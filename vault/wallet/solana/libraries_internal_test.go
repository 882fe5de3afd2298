package solana

import (
	"encoding/binary"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/wallet/chain"
)

// and appends accounts.
func (in instruction) and(more ...address) instruction {
	in.accounts = slices.Concat(in.accounts, more)
	return in
}

func budget(tag byte, value uint32) instruction {
	return instruction{program: budgetProgram, data: binary.LittleEndian.AppendUint32([]byte{tag}, value)}
}

// withReadOnly marks the last accounts of a compiled message as read-only.
func withReadOnly(count byte, m []byte) []byte {
	if m[0] >= version0 {
		m[3] = count
	} else {
		m[2] = count
	}
	return m
}

func TestEveryFormOfCreationCountsTheRent(t *testing.T) {
	for _, data := range [][]byte{nil, {0}, {1}} {
		in := instruction{accountProgram, create(customer).accounts, data}
		for _, form := range []instruction{in, in.and(rentSysvar)} {
			c := decoded(t, request(compile(legacy, nil, form, payTokens(customer, 1)))).Command
			if c.Fee != units(2_044_280) || c.Transfer.Payments[0].To != customer.String() || len(c.Transfer.Details) != 0 {
				t.Errorf("%v: %+v", form, c)
			}
		}
		fails(t, request(compile(legacy, nil, in.and(other), payTokens(customer, 1))), chain.ErrRefused, "6 accounts")
		fails(t, request(compile(legacy, nil, in, pay(customer, 1))), chain.ErrRefused, "transfers no tokens")
	}
}

func TestTheHeapAndTheDataLimitAddNoFee(t *testing.T) {
	one, heap, data := pay(customer, 1), budget(1, 64<<10), budget(4, 1<<20)
	if fee := decoded(t, request(compile(legacy, nil, heap, data, limit(300), price(1e6), one))).Command.Fee; fee != units(5300) {
		t.Errorf("the fee is %s", fee)
	}
	fails(t, request(compile(legacy, nil, budget(1, 1000), one)), ErrInvalid, "heap size")
	for _, in := range []instruction{heap, data} {
		fails(t, request(compile(legacy, nil, in, in, one)), ErrInvalid, "twice")
		fails(t, request(compile(version1, nil, in, one)), ErrInvalid, "no effect")
	}
}

func TestReferencesMustBeReadOnly(t *testing.T) {
	want := []string{"reference " + other.String(), "reference " + filled(8).String()}
	for _, version := range versions {
		for _, in := range []instruction{pay(customer, 1), payTokens(own, 1)} {
			m := compile(version, nil, in.and(own, other, filled(8), other))
			if got := decoded(t, request(withReadOnly(2, m))).Command.Transfer; !slices.Equal(got.Details, want) || len(got.Payments) != 1 {
				t.Errorf("%+v", got)
			}
			fails(t, request(withReadOnly(1, m)), chain.ErrRefused, other.String()+" is writable")
		}
	}
}

func TestOnlyARescueMovesToken2022(t *testing.T) {
	held := token{token2022Program, mint}
	opens := create(customer).with(1, held.account(customer)).with(5, token2022Program)
	pays := payTokens(customer, 7).with(0, held.account(own)).with(2, held.account(customer))
	pays.program = token2022Program
	rescue := func(m []byte) chain.Request {
		return chain.Request{Transaction: request(m).Transaction, Rescue: true, Rules: &fsm.WalletRules{Rescue: customer.String()}}
	}
	want := []fsm.Payment{{Token: mint.String(), To: customer.String(), Amount: units(7)}}
	for fee, m := range map[uint64][]byte{5000: compile(legacy, nil, pays), 2_677_640: compile(legacy, nil, opens, pays)} {
		fails(t, request(m), chain.ErrRefused, "only a rescue")
		if c := decoded(t, rescue(m)).Command; c.Fee != units(fee) || !slices.Equal(c.Transfer.Payments, want) {
			t.Errorf("%+v", c)
		}
	}
	approves := instruction{token2022Program, pays.accounts, append(le64([]byte{13}, 1), 6)}
	fails(t, rescue(compile(legacy, nil, pays, approves)), chain.ErrRefused, "with TransferChecked")
	fails(t, rescue(withReadOnly(1, compile(legacy, nil, pays.and(other)))), chain.ErrRefused, "hook")
	fails(t, rescue(compile(legacy, nil, pays.with(0, other))), chain.ErrRefused, "must come from")
	fails(t, rescue(compile(legacy, nil, pays.with(2, tokenAccount(customer, mint)))), ErrInvalid, "is not known")
}

func TestATokenAccountIsADoubtfulRecipient(t *testing.T) {
	ofOwner, ofAccount := Chain{}.Doubt(own.String()), Chain{}.Doubt(tokenAccount(own, mint).String())
	if ofOwner != "" || !strings.Contains(ofAccount, "off the curve") {
		t.Errorf("the owner: %q; their token account: %q", ofOwner, ofAccount)
	}
}
