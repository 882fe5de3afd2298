package ethereum

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// method takes so many params, and then optionally the options.
type method struct {
	params int
	usage  string
	run    func(*Server, context.Context, []json.RawMessage, options) (json.RawMessage, error)
}

var methods = map[string]method{
	"eth_accounts":         {0, "[]", (*Server).accounts},
	"eth_chainId":          {0, "[]", (*Server).chainID},
	"eth_signTransaction":  {1, "[transaction]", (*Server).signTransaction},
	"eth_sign":             {2, "[address, message]", (*Server).signMessage},
	"personal_sign":        {2, "[message, address]", (*Server).personalSign},
	"eth_signTypedData":    {2, "[address, typed data]", (*Server).signTypedData},
	"eth_signTypedData_v4": {2, "[address, typed data]", (*Server).signTypedData},
}

func unknownMethod(name string) string {
	if name == "eth_sendTransaction" {
		return "Conclave never contacts a chain: call eth_signTransaction, and give its result to eth_sendRawTransaction of your own node"
	}
	return fmt.Sprintf("there is no method %.64q; this signer has %s", name, strings.Join(slices.Sorted(maps.Keys(methods)), ", "))
}

// options are what Web3Signer's methods have no place for. They come from the URL, or as an object after a method's own params.
type options struct {
	Wallet       string `json:"wallet"`
	Path         string `json:"path"`
	ToPath       string `json:"to_path"`
	Confirmation *struct {
		WithdrawalID string `json:"withdrawal_id"`
		IssuedAt     int64  `json:"issued_at"`
		Signature    []byte `json:"signature"`
	} `json:"confirmation"`
	Withdrawals []struct {
		WithdrawalID string `json:"withdrawal_id"`
		IssuedAt     int64  `json:"issued_at"`
		Signature    []byte `json:"signature"`
		To           string `json:"to"`
		Amount       string `json:"amount"`
	} `json:"withdrawals"`

	chain uint64 // the URL's chain_id, which no call can override; 0: any
}

func (o *options) read(param json.RawMessage) error {
	if string(param) == `""` { // the password of personal_sign, which some libraries always send
		return nil
	}
	d := json.NewDecoder(bytes.NewReader(param))
	d.DisallowUnknownFields()
	if d.Decode(o) != nil {
		return badParams("the last param must be an object with wallet, path, to_path or " +
			"confirmation: {withdrawal_id, issued_at in Unix seconds, signature in base64}, or withdrawals: a list of those, each with to")
	}
	return nil
}

func (o options) request() *vaultpb.SignTransactionRequest {
	r := &vaultpb.SignTransactionRequest{Name: o.Wallet, Path: o.Path, ToPath: o.ToPath}
	if c := o.Confirmation; c != nil {
		r.Confirmation = &vaultpb.Confirmation{WithdrawalId: c.WithdrawalID, IssuedAt: c.IssuedAt, Signature: c.Signature}
	}
	for _, w := range o.Withdrawals {
		r.Withdrawals = append(r.Withdrawals, &vaultpb.Confirmation{
			WithdrawalId: w.WithdrawalID, IssuedAt: w.IssuedAt, Signature: w.Signature, To: w.To, Amount: w.Amount,
		})
	}
	return r
}

const family = "ethereum"

// signable lists the Ethereum wallets with which the caller may sign.
func (s *Server) signable(ctx context.Context) (all []*vaultpb.Wallet, _ error) {
	for list := (&vaultpb.ListWalletsRequest{Signable: true}); ; {
		page, err := s.wallets.ListWallets(ctx, list)
		if err != nil {
			return nil, err
		}
		all = append(all, slices.DeleteFunc(page.GetItems(), func(w *vaultpb.Wallet) bool { return w.GetChain() != family })...)
		if list.PageToken = page.GetNextPageToken(); list.PageToken == "" {
			return all, nil
		}
	}
}

func (s *Server) accounts(ctx context.Context, _ []json.RawMessage, o options) (json.RawMessage, error) {
	wallets, err := s.signable(ctx)
	if err != nil {
		return nil, err
	}
	addresses := []string{}
	for _, w := range wallets {
		if o.Wallet == "" || o.Wallet == w.GetName() {
			addresses = append(addresses, w.GetAddress())
		}
	}
	if o.Path != "" && len(addresses) > 0 {
		if o.Wallet == "" {
			return nil, badParams("a path needs the name of a wallet")
		}
		// These are senders, and not addresses for deposits, so a rescue needs them too.
		at, err := s.wallets.GetWalletAddress(ctx, &vaultpb.GetWalletAddressRequest{Name: o.Wallet, Path: o.Path, ForRescue: true})
		if err != nil {
			return nil, err
		}
		addresses[0] = at.GetAddress()
	}
	return json.Marshal(addresses)
}

func (s *Server) signTransaction(ctx context.Context, params []json.RawMessage, o options) (json.RawMessage, error) {
	if err := o.checkChain("chainId", member(params[0], "chainId")); err != nil {
		return nil, err
	}
	r := o.request()
	r.Transaction = string(params[0])
	reply, err := s.wallets.SignTransaction(ctx, r)
	return hexResult(reply.GetTransaction()), err
}

func (s *Server) signTypedData(ctx context.Context, params []json.RawMessage, o options) (json.RawMessage, error) {
	if err := o.checkChain("domain.chainId", member(member(unquoted(params[1]), "domain"), "chainId")); err != nil {
		return nil, err
	}
	r := o.request()
	r.TypedData = string(params[1])
	return s.signAs(ctx, params[0], r)
}

// signMessage takes hex after 0x, and anything else as text, as Web3Signer does.
func (s *Server) signMessage(ctx context.Context, params []json.RawMessage, o options) (json.RawMessage, error) {
	var text string
	err := json.Unmarshal(params[1], &text)
	r := o.request()
	r.Message = []byte(text)
	if digits, is := strings.CutPrefix(text, "0x"); is {
		r.Message, err = hex.DecodeString(digits)
	}
	if err != nil || len(r.Message) == 0 {
		return nil, badParams("message: it must be text, or 0x and an even number of hex digits, and not empty")
	}
	return s.signAs(ctx, params[0], r)
}

func (s *Server) personalSign(ctx context.Context, params []json.RawMessage, o options) (json.RawMessage, error) {
	return s.signMessage(ctx, []json.RawMessage{params[1], params[0]}, o)
}

func (s *Server) signAs(ctx context.Context, address json.RawMessage, r *vaultpb.SignTransactionRequest) (json.RawMessage, error) {
	if json.Unmarshal(address, &r.From) != nil || r.From == "" {
		return nil, badParams("address: it must be 0x and 40 hex digits")
	}
	reply, err := s.wallets.SignTransaction(ctx, r)
	return hexResult(reply.GetSignature()), err
}

func hexResult(b []byte) json.RawMessage { return fmt.Appendf(nil, `"0x%x"`, b) }
