package wallet

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// maxSignature bounds the file with a confirmation's signature, also in hex and UTF-16.
const maxSignature = 1 << 10

// signFlags are what sign and check have in common.
type signFlags struct {
	transaction, typedData, message, psbt, signature string

	path, toPath, withdrawal, withdrawals string
	issuedAt                              int64
	recipients                            []string
}

func (s *signFlags) add(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&s.transaction, "transaction", "", "`file` with an Ethereum, Tron or Solana transaction; - is stdin")
	f.StringVar(&s.typedData, "typed-data", "", "`file` with an EIP-712 message in JSON; - is stdin")
	f.StringVar(&s.message, "message", "", "`file` with a plain message (EIP-191), which is signed byte for byte; - is stdin")
	f.StringVar(&s.psbt, "psbt", "", "`file` with a Bitcoin PSBT, in binary, base64 or hex; - is stdin")
	f.StringVar(&s.path, "path", "", "Ethereum, Tron: the sender's `path` in an HD wallet (default: 0/0)")
	f.StringVar(&s.toPath, "to-path", "", "Ethereum, Tron: the recipient's `path`, if it is one of the wallet's own addresses")
	listflag.Var(f, &s.recipients, "recipient", "Solana: the `address` that owns a token account which is paid; repeatable")
	f.StringVar(&s.withdrawal, "withdrawal-id", "", "single-use `id` of the withdrawal")
	f.Int64Var(&s.issuedAt, "issued-at", 0, "when the second service confirmed the withdrawal, in Unix `seconds`")
	f.StringVar(&s.signature, "confirmation", "", "`file` with the second service's signature, in binary, base64 or hex")
	f.StringVar(&s.withdrawals, "withdrawals", "", "`file` in YAML or JSON with a withdrawal id for each payment of a batch")
	for _, single := range []string{"withdrawal-id", "issued-at", "confirmation"} {
		c.MarkFlagsMutuallyExclusive("withdrawals", single)
	}
	c.MarkFlagsOneRequired("transaction", "typed-data", "message", "psbt")
	c.MarkFlagsMutuallyExclusive("transaction", "typed-data", "message", "psbt")
}

func (s *signFlags) input() string { return cmp.Or(s.transaction, s.typedData, s.message, s.psbt) }

func (s *signFlags) request(e *cli.Env, name string) (*vaultpb.SignTransactionRequest, error) {
	file, err := e.ReadInput(s.input(), cli.MaxMessage, "one transaction or message")
	if err = cmp.Or(err, cli.NotPrivate(s.input(), file, "the transaction to sign")); err != nil {
		return nil, err
	}
	req, text := &vaultpb.SignTransactionRequest{Name: name, Path: s.path, ToPath: s.toPath, Recipients: s.recipients}, textfile.Unmarked(file)
	switch {
	case len(file) == 0:
		return nil, cli.BadArgument(s.input()+" is empty", "")
	case s.message != "":
		req.Message = file
	case s.psbt != "" && bytes.HasPrefix(file, []byte("psbt\xff")):
		req.Psbt = file
	case s.psbt != "":
		req.Psbt = text
	case s.transaction != "" && !utf8.Valid(text) && bytes.Contains(text, []byte{0}): // as a library has serialised it
		req.Transaction = hex.EncodeToString(file)
	case !utf8.Valid(text):
		return nil, cli.BadArgument(s.input()+" is not JSON", "")
	case s.transaction != "":
		req.Transaction = string(text)
	default:
		req.TypedData = string(text)
	}
	req.Confirmation = &vaultpb.Confirmation{WithdrawalId: s.withdrawal, IssuedAt: s.issuedAt}
	if s.signature != "" {
		signature, err := e.ReadInput(s.signature, maxSignature, "one signature")
		if err = cmp.Or(err, cli.NotPrivate(s.signature, signature, "the signature that the key has made")); err != nil {
			return nil, err
		}
		req.Confirmation.Signature = textfile.Signature(signature)
	}
	if s.withdrawals != "" {
		req.Withdrawals, err = readWithdrawals(e, s.withdrawals)
	}
	return req, err
}

func signCommand(e *cli.Env) *cobra.Command {
	var flags signFlags
	var out, reason string
	c := ofWallet(e, "sign", "Sign a transaction or a message that the wallet's rules allow",
		func(cmd *cobra.Command, c *client.Client, name string) error {
			if out != "" && out != cli.StandardStream { // before anything is spent
				if err := cli.MayReplace(out); err != nil {
					return err
				}
			}
			req, err := flags.request(e, name)
			if err != nil {
				return err
			}
			req.Reason = reason
			reply, err := c.SignTransaction(cmd.Context(), req)
			if err != nil {
				return err
			}
			defer warn(e, reply.GetWarnings())
			if at := reply.GetExpiresAt(); at != nil && !e.Structured() {
				defer e.Say("The transaction expires at %s.", plain.Stamp(at.AsTime()))
			}
			if len(reply.GetPsbt()) > 0 && len(reply.GetTransaction()) == 0 {
				if field := e.Flags.Field; field == "hex" || field == "transaction" { // a script would broadcast an empty line
					return kind.New(kind.Conflict, "the wallet has signed, but the transaction needs more signers",
						map[string]string{kind.MetaTry: "the same command without --field, and give the signed PSBT to another signer"})
				}
				defer e.Say("The transaction is not finished: give the signed PSBT to another signer.")
			}
			return showSigned(e, reply, out)
		})
	c.Long = `Sign a transaction or a message. The command prints an Ethereum transaction or a message's signature in hex, and a PSBT in
base64. For Bitcoin, --field hex prints the finished transaction, and fails if it needs more signers. Nothing is broadcast.

An Ethereum transaction is the JSON of eth_signTransaction. A Tron transaction is the JSON that TronWeb or a node has built, or its
raw_data_hex, and is printed in hex. A Solana transaction or its message is in binary, base64, base58 or hex, and is printed in base64.

It exits with code 4 if the rules refuse, with 8 if a limit is used up, and with 5 if approvers must agree first. With -o json, the field
refusal is then signed-already, later or never. If you get no answer, run it again: the same transaction counts once. On Tron and Solana,
build the transaction again after any wait, and keep its withdrawal id. Without that id, a rebuilt transaction is another payment.`
	flags.add(c)
	c.Flags().StringVar(&reason, "reason", "", "reason to show to approvers, if the transfer needs them")
	c.Flags().StringVar(&out, "out", "", "output `file`, in which a PSBT is binary")
	return c
}

func showSigned(e *cli.Env, reply *vaultpb.SignTransactionReply, out string) error {
	inHex := fmt.Sprintf("0x%x%x", reply.GetTransaction(), reply.GetSignature()) // one of them is empty
	text := inHex + "\n"
	file := []byte(text)
	if psbt := reply.GetPsbt(); len(psbt) > 0 {
		inHex, text, file = strings.TrimPrefix(inHex, "0x"), base64.StdEncoding.EncodeToString(psbt)+"\n", psbt
	}
	if native := reply.GetText(); native != "" {
		inHex, text, file = fmt.Sprintf("%x", reply.GetTransaction()), native+"\n", []byte(native+"\n")
	}
	if out != "" {
		if err := e.WriteOutput(out, file); err != nil || out == cli.StandardStream {
			return err
		}
		text = reply.GetId() + "\n"
	}
	return e.PrintText(cli.Message(reply.ProtoReflect()).With("hex", inHex), text)
}

func checkCommand(e *cli.Env) *cobra.Command {
	var flags signFlags
	c := ofWallet(e, "check", "Explain what the rules say of a transaction, without signing it",
		func(cmd *cobra.Command, c *client.Client, name string) error {
			req, err := flags.request(e, name)
			if err != nil {
				return err
			}
			reply, err := c.CheckTransaction(cmd.Context(), req)
			if err != nil {
				return err
			}
			if err := e.PrintText(reply, explanation(reply)); err != nil {
				return err
			}
			warn(e, reply.GetWarnings())
			switch reply.GetDecision() {
			case "refused":
				try := suggest.Command("conclave wallet rules %s", name)
				if reply.GetSignedWithdrawal() != "" {
					try = suggest.Command("conclave wallet history %s -o wide", name)
				}
				return kind.New(kind.Denied, reply.GetReason(), map[string]string{kind.MetaTry: try})
			case "needs-approval":
				const try = "conclave wallet sign, which opens a request unless you have one"
				return kind.New(kind.NeedsApproval, reply.GetReason(), map[string]string{kind.MetaTry: try})
			}
			return nil
		})
	c.Long = `Decode a transaction, and show what the rules decide and what the limits would be afterwards. Nothing is signed or spent, and
no request is opened. The command exits with code 0 if the rules allow it or your request for it is approved, with 5 if approvers must
agree first, and with 4 if the rules refuse.`
	flags.add(c)
	return c
}

func explanation(reply *vaultpb.CheckTransactionReply) string {
	rows := []string{"decision\t" + reply.GetDecision()}
	for _, word := range reply.GetTransfer() {
		name, value, _ := strings.Cut(quote.Line(word), ": ")
		if name == "fee at most" { // approvers sign this bound for every transaction of the transfer
			name = "fee ceiling"
		}
		rows = append(rows, name+"\t"+value)
	}
	if fee := reply.GetMaxFee(); fee != "" {
		rows = append(rows, "fee at most\t"+quote.Line(fee))
	}
	if at := reply.GetExpiresAt(); at != nil {
		rows = append(rows, "expires\t"+plain.Stamp(at.AsTime()))
	}
	text := table(rows) + limitsTable(reply.GetLimits())
	if confirmed := reply.GetConfirmationText(); confirmed != "" {
		text += "\nA confirmation is a signature over these lines:\n\n" + confirmed
	}
	return text
}
