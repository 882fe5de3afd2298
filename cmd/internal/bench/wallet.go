package bench

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const (
	walletSigned = "sign with a wallet"
	walletUser   = "bench-withdrawals"
	// benchTransfer sends 0.001 ether with the given nonce.
	benchTransfer = `{"chainId":"0x1","nonce":"0x%x","to":"0x1111111111111111111111111111111111111111","value":"0x38d7ea4c68000",` +
		`"gas":"0x5208","maxFeePerGas":"0x3b9aca00","maxPriorityFeePerGas":"0x1"}`
)

// walletLoad signs transfers with one wallet, through the leader. All connections are one ordinary user's, so every limit that
// applies to a single identity applies to it.
func (m *measurement) walletLoad(ctx context.Context, nodes []int) (*load, error) {
	status, err := m.writes[0].Status(ctx, &vaultpb.StatusRequest{})
	if err != nil {
		return nil, err
	}
	cfg, err := m.cluster.User(ctx, walletUser)
	if err != nil {
		return nil, err
	}
	for _, n := range status.GetNodes() {
		if n.GetId() == status.GetLeader() {
			cfg.Addresses = []string{n.GetAddr()}
		}
	}
	for range m.connections {
		c, err := client.New(cfg)
		if err != nil {
			return nil, err
		}
		m.signers = append(m.signers, c)
	}
	const name, plenty = "bench/wallet", "1000000"
	_, err = m.writes[0].CreateWallet(ctx, &vaultpb.CreateWalletRequest{
		Name: name, Chain: string(fsm.Ethereum), Labels: []*vaultpb.Label{{Name: fsm.UsersLabel, Value: walletUser}},
		Rules: &vaultpb.WalletRules{Period: durationpb.New(time.Minute), Chains: []*vaultpb.ChainRules{{
			ChainId: 1, Fees: &vaultpb.FeeRules{PerTransaction: "0.02", PerPeriod: plenty},
			Limits: []*vaultpb.WalletLimit{{Asset: "ETH", To: []string{fsm.ToAny}, PerTransaction: "5", PerPeriod: plenty}},
		}}},
	})
	var nonce atomic.Uint64
	return &load{name: walletSigned, processes: nodes, call: func(ctx context.Context, i int) error {
		_, err := m.signers[i].SignTransaction(ctx, &vaultpb.SignTransactionRequest{Name: name, Transaction: fmt.Sprintf(benchTransfer, nonce.Add(1))})
		return err
	}}, err
}
