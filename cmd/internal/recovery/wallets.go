package recovery

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/soft"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/wallet"
	"github.com/conclave-vault/conclave/vault/wallet/chain"
	"github.com/conclave-vault/conclave/vault/wallet/hd"
)

// RecoveredWallet identifies a wallet whose private key was written.
type RecoveredWallet struct {
	Wallet  fsm.KeyName `json:"wallet"`
	Chain   string      `json:"chain"`
	Address string      `json:"address"` // of an HD wallet: at the path 0/0
}

// walletSecrets is one wallet in the file, with its chain.Secrets.
type walletSecrets struct {
	RecoveredWallet
	Keys        []addressKey `json:"keys,omitempty"`
	XPrv        string       `json:"xprv,omitempty"`
	Descriptors []string     `json:"descriptors,omitempty"`
	Electrum    string       `json:"electrum,omitempty"`
	Cosigners   []string     `json:"electrum_cosigners,omitempty"`
	KeyFile     string       `json:"key_file,omitempty"`
}

type addressKey struct {
	Path       string `json:"path,omitempty"`
	Address    string `json:"address"`
	PrivateKey string `json:"private_key"`
}

// OpenWallets is Open for a recovery of wallets. It includes those that are only in the backup's increment.
func OpenWallets(cfg config.Config, path string, tell Progress) (*Restoration, error) {
	later, err := WithIncrement(path, nil)
	if err != nil {
		return nil, err
	}
	return Open(cfg, path, later, tell)
}

// RequestWallets writes a request that tells the custodians which wallets' keys are to be taken from the backup.
func (r *Restoration) RequestWallets(ctx context.Context, names []fsm.KeyName, reason, out string) (epoch.Request, error) {
	r.wallets = names
	return r.Request(ctx, reason, false, true, out)
}

// RecoverWallets writes the private keys of the requested wallets to the new file out. The paths are those of
// chain.Account.Recover. After a failure the answers stay usable, so that a full disk does not cost another ceremony. After
// success this machine can no longer open them.
func (r *Restoration) RecoverWallets(names []fsm.KeyName, paths []hd.Path, files []string, out string) ([]RecoveredWallet, error) {
	state, master, err := r.openForWallets(names, files)
	defer master.Wipe()
	if err != nil {
		return nil, err
	}
	var found []RecoveredWallet
	var secrets []walletSecrets
	for _, name := range names {
		w, err := recoverWallet(state, master, name, paths)
		if err != nil {
			return nil, err
		}
		found, secrets = append(found, w.RecoveredWallet), append(secrets, w)
	}
	text, err := json.MarshalIndent(secrets, "", "  ")
	if err != nil {
		return nil, err
	}
	text = append(text, '\n')
	defer clear(text)
	if err := wholefile.Create(out, text, 0o600); err != nil {
		return nil, err
	}
	return found, r.wipe()
}

// openForWallets returns the backup's state and its master, which the caller wipes.
func (r *Restoration) openForWallets(names []fsm.KeyName, files []string) (state *fsm.State, master *hsm.Master, err error) {
	q, err := waitingRequest(r.cfg.DataDir)
	if err != nil {
		return nil, nil, err
	}
	if err := r.same(q); err != nil {
		return nil, nil, err
	}
	for _, name := range names {
		if !slices.Contains(q.Wallets, name) {
			return nil, nil, kind.New(kind.Denied, fmt.Sprintf("the custodians were not asked for the wallet %q: make a new request", name), nil)
		}
	}
	answers, err := readAnswers(files)
	if err == nil {
		err = q.Enough(answers)
	}
	if err != nil {
		return nil, nil, err
	}
	content, _, err := r.open(q, answers, func(secret ceremony.Secret) (err error) {
		master, err = hsm.DeriveMaster(secret, r.saved.Cluster, r.saved.Master.Generation)
		return err
	})
	if err == nil {
		state, err = readState(content)
	}
	return state, master, err
}

func recoverWallet(state *fsm.State, master *hsm.Master, name fsm.KeyName, paths []hd.Path) (walletSecrets, error) {
	key, _ := state.Key(name)
	stored := state.Wallets().Of(name)
	if stored == nil || len(key.Versions) == 0 || len(key.Versions[0].Blob) == 0 {
		return walletSecrets{}, kind.New(kind.NotFound, fmt.Sprintf("the backup has no wallet %q, or its key was already destroyed", name),
			map[string]string{kind.MetaTry: "the same answers without this name, or a new request"})
	}
	version := key.Versions[0] // a wallet never rotates
	private, err := unwrapWallet(state, master, guard.Wrapped(state.ClusterID(), key, version))
	if err != nil {
		return walletSecrets{}, fmt.Errorf("wallet %s: %w", name, err)
	}
	defer clear(private)
	c, err := wallet.ChainOf(stored.Account.Chain)
	if err != nil {
		return walletSecrets{}, err
	}
	// Every index is allowed: the declared range may have grown since the backup.
	account, err := c.Open(stored.Account, version.PublicKey, fsm.MaxAddresses)
	if err == nil {
		account, err = chain.Joined(account, stored.Rules.Descriptor)
	}
	if err != nil {
		return walletSecrets{}, err
	}
	first, err := account.Address("")
	if err != nil {
		return walletSecrets{}, err
	}
	secrets, err := account.Recover(private, paths)
	if errors.Is(err, hd.ErrInvalid) {
		err = kind.New(kind.InvalidArgument, err.Error(), nil)
	}
	w := walletSecrets{
		RecoveredWallet: RecoveredWallet{Wallet: name, Chain: string(c.Family()), Address: first.Address},
		XPrv:            secrets.XPrv, Descriptors: secrets.Descriptors, Electrum: secrets.Electrum, KeyFile: secrets.KeyFile,
		Cosigners: secrets.Cosigners,
	}
	for _, k := range secrets.Keys {
		w.Keys = append(w.Keys, addressKey(k))
	}
	return w, err
}

// unwrapWallet also finds a key that a rotation of the master had not reached yet.
func unwrapWallet(state *fsm.State, master *hsm.Master, k hsm.WrappedKey) ([]byte, error) {
	if k.Binding.Generation == master.Generation {
		return soft.RecoverWalletKey(master, k)
	}
	former, err := ceremony.OpenFormer(master, state.Rotation().Former)
	if err != nil {
		return nil, fmt.Errorf("it is wrapped under the previous master key, which cannot be recovered: %w", err)
	}
	defer former.Wipe()
	return soft.RecoverWalletKey(former, k)
}
