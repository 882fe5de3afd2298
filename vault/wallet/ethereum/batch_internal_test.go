package ethereum

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"math/big"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

// encodeBatch writes the standard encoding of a batch's payments.
func encodeBatch(method string, all []fsm.Payment) []byte {
	text, head := method[2:], 2
	if token := all[0].Token; token != "" {
		text, head = text+fmt.Sprintf("%064s", token[2:]), 3
	}
	text += fmt.Sprintf("%064x%064x%064x", head*wordSize, (head+1+len(all))*wordSize, len(all))
	for _, p := range all {
		text += fmt.Sprintf("%064s", p.To[2:])
	}
	text += fmt.Sprintf("%064x", len(all))
	for _, p := range all {
		text += fmt.Sprintf("%064x", p.Amount.Int())
	}
	data, _ := hex.DecodeString(text)
	return data
}

// FuzzABatchHasOneEncoding: whatever is accepted is the standard encoding of the payments that are counted, and sends no other ether.
func FuzzABatchHasOneEncoding(f *testing.F) {
	one, two := spelled(Address{1}), spelled(Address{2})
	for method, token := range map[string]string{"0xe63d38ed": "", "0xc73a2d60": one} {
		data, value := encodeBatch(method, []fsm.Payment{{Token: token, To: one, Amount: "3"}, {Token: token, To: two, Amount: "4"}}), uint64(0)
		if token == "" {
			value = 7
		}
		if all, err := batchPayments(Call{Method: method, Data: data, Value: new(big.Int).SetUint64(value)}); len(all) != 2 {
			f.Fatalf("%s: %v", method, err)
		}
		f.Add(data, value)
		f.Add(data, value+1)
		f.Add(append(data, 0), value)
		f.Add(data[:selectorSize], value)
		for i := selectorSize; i < len(data); i += wordSize / 2 {
			dirty := bytes.Clone(data)
			dirty[i] = 1
			f.Add(dirty, value)
		}
	}
	f.Fuzz(func(t *testing.T, data []byte, value uint64) {
		c, err := decodeCall("data", Address{9}, new(big.Int).SetUint64(value), data, 0)
		if err != nil || c.Kind != ContractCall {
			return
		}
		all, err := batchPayments(c)
		if err != nil {
			return
		}
		ether := new(big.Int)
		for _, p := range all {
			if p.Token == "" {
				ether.Add(ether, p.Amount.Int())
			}
		}
		if !bytes.Equal(encodeBatch(c.Method, all), data) || ether.Cmp(c.Value) != 0 {
			t.Errorf("%x with %d wei is read as %+v", data, value, all)
		}
	})
}

func TestTheLastDeadlineOfAPermit(t *testing.T) {
	for message, seconds := range map[string]fsm.Time{
		`{"deadline": 100}`: 100, `{"expiry": 0}`: 0, `{"validBefore": "0x10"}`: 16, `{"deadline": "0xffffffffffffffffff"}`: 0, `{}`: 0,
		`{"sigDeadline": 5, "details": {"expiration": 0}}`: 5, `{"sigDeadline": 5, "details": [{"expiration": 9}, {"expiration": 7}]}`: 9,
		`{"sigDeadline": 5, "details": {"expiration": 281474976710655}}`: 0,
	} {
		v, err := parseJSON("message", []byte(message))
		if got := lastDeadline(v); err != nil || got != seconds*1000 {
			t.Errorf("%s: %d, %v", message, got, err)
		}
	}
}
