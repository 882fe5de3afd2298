package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net/http"
	"regexp"
	"strings"

	"github.com/ethereum/go-ethereum/common"
)

const maxOrderBytes = 1 << 10

var validID = regexp.MustCompile(`^[A-Za-z0-9_-]{1,64}$`)

// status is what the ledger is told about a withdrawal.
type status struct {
	State       state       `json:"state"`
	Note        string      `json:"note,omitempty"`
	Request     string      `json:"request,omitempty"`
	Transaction common.Hash `json:"transaction,omitzero"` // only when it is final
}

// orders is the API for your ledger. It answers an order only when that is stored.
func orders(db database) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("PUT /withdrawals/{id}", func(out http.ResponseWriter, r *http.Request) {
		order, err := readOrder(r.PathValue("id"), http.MaxBytesReader(out, r.Body, maxOrderBytes))
		if err != nil {
			http.Error(out, err.Error(), http.StatusBadRequest)
			return
		}
		w, err := db.add(order)
		answer(out, w, err)
	})
	mux.HandleFunc("GET /withdrawals/{id}", func(out http.ResponseWriter, r *http.Request) {
		w, err := db.find(r.PathValue("id"))
		answer(out, w, err)
	})
	return mux
}

func readOrder(id string, body io.Reader) (withdrawal, error) {
	var order struct{ To, Wei string }
	decoder := json.NewDecoder(body)
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&order); err != nil {
		return withdrawal{}, fmt.Errorf(`an order is a JSON object with the strings "to" and "wei": %w`, err)
	}
	to := common.HexToAddress(order.To)
	wei, isNumber := new(big.Int).SetString(order.Wei, 10)
	switch {
	case !validID.MatchString(id):
		return withdrawal{}, errors.New("an id has 1 to 64 letters, digits, hyphens and underscores")
	case order.To != to.Hex() && order.To != strings.ToLower(to.Hex()):
		return withdrawal{}, errors.New(`"to" must be 0x and 40 hexadecimal digits, in lower case or with a valid checksum`)
	case !isNumber || wei.Sign() <= 0 || wei.BitLen() > 256:
		return withdrawal{}, errors.New(`"wei" must be a positive decimal integer of at most 256 bits`)
	}
	return withdrawal{ID: id, To: to, Wei: wei}, nil
}

func answer(out http.ResponseWriter, w *withdrawal, err error) {
	switch {
	case errors.Is(err, errUnknown):
		http.Error(out, err.Error(), http.StatusNotFound)
	case errors.Is(err, errReused):
		http.Error(out, err.Error(), http.StatusConflict)
	case err != nil:
		http.Error(out, err.Error(), http.StatusInternalServerError)
	default:
		out.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(out).Encode(status{w.State, w.Note, w.Request, w.Mined}) // a ledger that gets no answer asks again
	}
}
