package tron

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
)

const (
	// MaxInput bounds a transaction's JSON or hex, in bytes.
	MaxInput = 64 << 10

	maxRaw = 2 << 10 // several times what a token transfer with the longest memo has
)

// built is what TronWeb or a node answers when it has built a transaction. Only raw_data_hex is signed, and raw_data is
// compared with it.
type built struct {
	unsigned
	Transaction *unsigned `json:"transaction"` // in the answer of triggersmartcontract
	Error       string    `json:"Error"`
}

type unsigned struct {
	Raw  string          `json:"raw_data_hex"`
	ID   string          `json:"txID"`
	Data json.RawMessage `json:"raw_data"`
}

// readInput returns the bytes of Transaction.raw, from their hex or from JSON that has it, and that JSON's raw_data.
func readInput(text []byte) ([]byte, json.RawMessage, error) {
	if len(text) > MaxInput {
		return nil, nil, fmt.Errorf("it has %d bytes; the limit is %d", len(text), MaxInput)
	}
	b, err := readBuilt(bytes.TrimSpace(text))
	if err != nil {
		return nil, nil, err
	}
	raw, err := hex.DecodeString(strings.TrimPrefix(b.Raw, "0x"))
	switch id := sha256.Sum256(raw); {
	case err != nil:
		return nil, nil, errors.New("give raw_data_hex, which is an even number of hex digits, or the JSON object that has it")
	case len(raw) > maxRaw:
		return nil, nil, fmt.Errorf("raw_data_hex has %d bytes; the limit is %d", len(raw), maxRaw)
	case b.ID != "" && !strings.EqualFold(strings.TrimPrefix(b.ID, "0x"), hex.EncodeToString(id[:])):
		return nil, nil, fmt.Errorf("txID is not the hash of raw_data_hex, which is %x: one of them was changed, so build it again", id)
	}
	return raw, b.Data, nil
}

func readBuilt(text []byte) (b built, _ error) {
	if !bytes.HasPrefix(text, []byte("{")) {
		return built{unsigned: unsigned{Raw: string(bytes.Trim(text, `"`))}}, nil
	}
	if err := json.Unmarshal(text, &b); err != nil {
		return b, fmt.Errorf("it is not the JSON of a Tron transaction: %w", err)
	}
	if inner := b.Transaction; inner != nil {
		if b.Raw != "" {
			return b, errors.New("the JSON has both raw_data_hex and transaction")
		}
		b.unsigned = *inner
	}
	switch {
	case b.Error != "":
		return b, fmt.Errorf("it is an error of the node that should have built it: %.200q", b.Error)
	case b.Raw == "":
		return b, errors.New("the JSON has no raw_data_hex; a Tron wallet signs only that, and neither raw_data nor a txID. " +
			`A Tron node adds it: in tronpy, pass client.get_sign_weight(txn)["transaction"]["transaction"] instead of txn.to_json()`)
	}
	return b, nil
}
