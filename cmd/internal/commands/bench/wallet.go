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
	walletUser = "bench-withdrawals"
	benchList  = "bench/customers"
	// benchTransfer sends 0.001 ether with the given nonce, to the address with the given number.
	benchTransfer = `{"chainId":"0x1","nonce":"0x%x","to":"0x%040d","value":"0x38d7ea4c68000",` +
		`"gas":"0x5208","maxFeePerGas":"0x3b9aca00","maxPriorityFeePerGas":"0x1"}`
)

// walletLoads signs transfers with one wallet, through the leader, beside the creation of keys in the last row. All connections are one
// ordinary user's, so every limit on a single identity applies.
func (m *measurement) walletLoads(ctx context.Context, before []*load) ([]*load, error) {
	cfg, err := m.cluster.UserConfig(ctx, walletUser, m.leader)
	if err != nil {
		return nil, err
	}
	signers := make([]*client.Client, m.connections)
	for i := range signers {
		if signers[i], err = client.New(cfg); err != nil {
			return nil, err
		}
		m.closers = append(m.closers, func() { _ = signers[i].Close() })
	}
	const name, plenty = "bench/wallet", "1000000"
	if err := m.allowList(ctx); err != nil {
		return nil, err
	}
	_, err = m.writes[0].CreateWallet(ctx, &vaultpb.CreateWalletRequest{
		Name: name, Chain: string(fsm.Ethereum), Labels: []*vaultpb.Label{{Name: fsm.UsersLabel, Value: walletUser}},
		Rules: &vaultpb.WalletRules{Period: durationpb.New(time.Minute), Chains: []*vaultpb.ChainRules{{
			ChainId: 1, Fees: &vaultpb.FeeRules{PerTransaction: "0.02", PerPeriod: plenty},
			Limits: []*vaultpb.WalletLimit{{
				Asset: "ETH", To: []string{fsm.ToAny}, AllowLists: []string{benchList}, PerTransaction: "5", PerPeriod: plenty,
				PerDestination: plenty,
			}},
		}}},
	})
	var nonce atomic.Uint64
	sign := func(ctx context.Context, i int) error {
		n := nonce.Add(1)
		transfer := fmt.Sprintf(benchTransfer, n, 1+n*7919%fsm.MaxListed) // a prime, so that look-ups are spread over the list
		_, err := signers[i].SignTransaction(ctx, &vaultpb.SignTransactionRequest{Name: name, Transaction: transfer})
		return err
	}
	created := before[len(before)-1]
	return []*load{{name: "sign with a wallet", processes: created.processes, compare: rateBeside(created.name), call: sign}}, err
}

// allowList creates a list of the largest size.
func (m *measurement) allowList(ctx context.Context) error {
	for first := 0; first <= fsm.MaxListed; first += fsm.MaxStagedAddresses { // the last call has no addresses, and applies the others
		req := &vaultpb.ChangeAddressListRequest{Name: benchList, Kind: "allow", Chain: string(fsm.Ethereum), Stage: "all"}
		for n := first; n < min(first+fsm.MaxStagedAddresses, fsm.MaxListed); n++ {
			req.Addresses = append(req.Addresses, fmt.Sprintf("0x%040d", 1+n)) // no wallet pays the zero address
		}
		if _, err := m.writes[0].ChangeAddressList(ctx, req); err != nil {
			return err
		}
	}
	return nil
}
