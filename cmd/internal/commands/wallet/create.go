package wallet

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"errors"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/lazyregexp"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/wallet"
	"github.com/conclave-vault/conclave/vault/wallet/chain"
	"github.com/conclave-vault/conclave/vault/wallet/hd"
)

// maxSecretFile bounds a phrase, a passphrase or a private key, also in UTF-16.
const maxSecretFile = 4 << 10

// newWallet is a command that creates one. Prepare may complete the request before it is sent.
func newWallet(e *cli.Env, use, short string, prepare func(context.Context, *client.Client, *vaultpb.CreateWalletRequest) error,
) (*cobra.Command, *vaultpb.CreateWalletRequest) {
	req := &vaultpb.CreateWalletRequest{}
	var rules string
	var labels []string
	c := &cobra.Command{Use: use + " NAME", Short: short, Args: cobra.ExactArgs(1), ValidArgsFunction: cobra.NoFileCompletions}
	c.RunE = e.WithClient(func(cmd *cobra.Command, c *client.Client, args []string) (err error) {
		req.Name, req.RequestId = args[0], e.Flags.RequestID
		if req.Labels, err = cli.SplitPairs("label", labels); err != nil {
			return err
		}
		if req.Rules, err = readRules(e, rules); err != nil {
			return err
		}
		if err := prepare(cmd.Context(), c, req); err != nil {
			return err
		}
		reply, err := c.CreateWallet(cmd.Context(), req)
		if err == nil {
			e.WarnOfBoundary(cmd.Context(), c, req.GetClass())
		}
		return showWallet(e, reply, err)
	})
	f := c.Flags()
	f.StringVar(&req.Chain, "chain", "", "ethereum (also for other EVM chains), bitcoin, tron or solana")
	f.StringVar(&rules, "rules", "", "`file` with the rules, in YAML or JSON; - is stdin")
	f.StringVar(&req.Network, "network", "", "Bitcoin: mainnet, testnet, signet or regtest (default: mainnet)")
	f.StringVar(&req.Script, "script", "", "Bitcoin: p2wpkh, or with soft tokens on every node taproot or multisig (default: p2wpkh)")
	f.StringVar(&req.Class, "class", fsm.ClassStandard, "class whose controls apply to the wallet's key, except for its periods")
	f.StringVar(&req.Description, "description", "", "description of the wallet")
	listflag.LinesVar(f, &labels, "label", "`name=value`, repeatable; users=a,b lists who may use the wallet")
	cli.Required(c, "chain", "rules")
	cli.Complete(c, "chain", wallet.Families()...)
	cli.Complete(c, "network", "mainnet", "testnet", "signet", "regtest")
	cli.Complete(c, "script", "p2wpkh", "taproot", "multisig")
	e.CompleteFlag(c, "class", cli.ClassNames)
	return c, req
}

func createCommand(e *cli.Env) *cobra.Command {
	generated := func(context.Context, *client.Client, *vaultpb.CreateWalletRequest) error { return nil }
	c, req := newWallet(e, "create", "Generate a wallet with rules", generated)
	c.Example = "  conclave wallet create treasury/hot --chain ethereum --rules rules.yaml"
	c.Flags().BoolVar(&req.Hd, "hd", false, "derive many addresses from one key (BIP-32); needs soft tokens on every node")
	return c
}

// secretFiles say where the key of an imported wallet is.
type secretFiles struct {
	phrase, passphrase, key, path string
}

func importCommand(e *cli.Env) *cobra.Command {
	var from secretFiles
	c, _ := newWallet(e, "import", "Import a wallet from a BIP-39 phrase, an xprv or a private key",
		func(ctx context.Context, c *client.Client, req *vaultpb.CreateWalletRequest) error {
			key, plan, err := from.read(e, req)
			if errors.Is(err, hd.ErrInvalid) {
				return cli.BadArgument(err.Error(), "")
			} else if err != nil {
				return err
			}
			defer clear(key)
			req.ImportKey, req.Wrapped, err = e.WrapForImport(ctx, c, &vaultpb.CreateImportKeyRequest{
				Name: req.GetName(), Algorithm: string(plan.Algorithm), Form: "ecdh", AnyForm: true,
			}, key)
			return err
		})
	c.Long = `Import a wallet. A phrase or an extended private key (xprv) gives an HD wallet, and a private key a wallet with one address.
The xprv is a master key, or an account's key such as conclave wallet recover writes. For Bitcoin, it can be in an output descriptor.

A Solana wallet always has one address. Its key can also be a file of solana-keygen, or the base58 that wallet apps export. A phrase
gives the key at m/44h/501h/0h/0h. For a phrase that solana-keygen new has printed, add --account-path m.

The command wraps the key to a one-time key of a node's HSM, so only the wrapped form leaves this machine. The rules do not bind
anyone who still has the phrase or the key.`
	f := c.Flags()
	f.StringVar(&from.phrase, "phrase-file", "", "`file` with the words of an English BIP-39 phrase; - is stdin")
	f.StringVar(&from.passphrase, "passphrase-file", "", "`file` with the phrase's passphrase, if it has one")
	f.StringVar(&from.path, "account-path", "",
		"`path` of the account below the master key (default: the first account of BIP-44, BIP-48, BIP-84 or BIP-86)")
	f.StringVar(&from.key, "key-file", "", "`file` with an xprv, or a private key as 64 hexadecimal digits; - is stdin")
	c.MarkFlagsOneRequired("phrase-file", "key-file")
	for _, ofPhrase := range []string{"phrase-file", "passphrase-file"} {
		c.MarkFlagsMutuallyExclusive("key-file", ofPhrase)
	}
	return c
}

// extendedKey finds an xprv, or an xpub that was given by mistake, in any of their versions and inside other text.
var extendedKey = lazyregexp.New(`(prv|pub)[0-9A-Za-z]{20}`)

// read returns the private key in PKCS #8, and puts the xpub of an HD wallet into the request.
func (f secretFiles) read(e *cli.Env, req *vaultpb.CreateWalletRequest) (key []byte, plan chain.Plan, err error) {
	file, err := readSecretFile(e, cmp.Or(f.phrase, f.key))
	if err != nil {
		return nil, plan, err
	}
	secret := textfile.Secret(file)
	defer clear(secret)
	spec := wallet.Spec{Chain: fsm.Family(req.GetChain()), Network: req.GetNetwork(), Script: req.GetScript()}
	spec.HD = f.phrase != "" || extendedKey.Match(secret)
	keys, plan, err := spec.Plan()
	if err != nil {
		return nil, plan, cli.BadArgument(err.Error(), "")
	}
	switch importer, imports := keys.(chain.ExtendedImporter); {
	case f.phrase != "":
		key, req.Xpub, err = f.fromPhrase(e, keys, secret, plan.AccountPath)
	case spec.HD && imports:
		key, req.Xpub, err = importer.FromExtended(secret, plan, f.path)
	case f.path != "":
		err = cli.BadArgument("--account-path is for a phrase or an xprv, and the file has neither", "")
	default:
		key, err = singleKey(keys, secret)
	}
	return key, plan, err
}

func (f secretFiles) fromPhrase(e *cli.Env, keys chain.Keys, phrase []byte, path hd.Path) (key []byte, xpub string, err error) {
	var passphrase []byte
	if f.passphrase != "" {
		if passphrase, err = readPassphrase(e, f.passphrase); err != nil {
			return nil, "", err
		}
		defer clear(passphrase)
		if len(passphrase) == 0 { // it would silently give another wallet
			return nil, "", cli.BadArgument("the passphrase is empty", "without --passphrase-file, if the phrase has none")
		}
	}
	if f.path != "" {
		if path, err = hd.ParsePath(f.path); err != nil {
			return nil, "", err
		}
	}
	return keys.FromPhrase(phrase, passphrase, path)
}

// readPassphrase refuses a file that releases read differently, because every passphrase gives a wallet, and nothing shows a wrong one.
func readPassphrase(e *cli.Env, path string) ([]byte, error) {
	file, err := readSecretFile(e, path)
	if err != nil {
		return nil, err
	}
	if textfile.IsAmbiguous(file) {
		clear(file)
		return nil, cli.BadArgument("the passphrase is in big-endian or damaged UTF-16, which could give another wallet; save it as UTF-8, "+
			"and check the address after the import", "")
	}
	return textfile.Secret(file), nil
}

func readSecretFile(e *cli.Env, path string) ([]byte, error) {
	if path == cli.StandardStream && cli.IsTerminal(e.Deps.Stdin) {
		return nil, cli.BadArgument("a terminal would show the secret as it is typed", "name its file, or pipe it into this command")
	}
	return e.ReadInput(path, maxSecretFile, "a file with only the secret")
}

func singleKey(keys chain.Keys, text []byte) ([]byte, error) {
	if importer, imports := keys.(chain.KeyImporter); imports {
		return importer.FromKeyFile(text)
	}
	scalar := make([]byte, 32)
	defer clear(scalar)
	digits := bytes.TrimPrefix(bytes.TrimSpace(text), []byte("0x"))
	if len(digits) == hex.EncodedLen(len(scalar)) {
		if _, err := hex.Decode(scalar, digits); err == nil { // its error would quote a part of the secret
			return keys.PKCS8(scalar)
		}
	}
	return nil, cli.BadArgument("the file does not hold a private key as 64 hexadecimal digits, or an xprv",
		"--phrase-file, for a BIP-39 phrase")
}
