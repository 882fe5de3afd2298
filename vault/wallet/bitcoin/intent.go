package bitcoin

import (
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/vault/wallet/chain"
)

// Intent implements chain.Account. It lists the outputs that leave the wallet, sorted because wallet software shuffles them.
func (a account) Intent(r chain.Request) []byte {
	p, err := parsePSBT(r.PSBT)
	if err != nil {
		return nil
	}
	var paid []string
	for i, out := range p.tx.TxOut {
		if output, err := a.wallet.output(p.outputs[i], out); err != nil || !output.Own {
			paid = append(paid, fmt.Sprintf("%x:%d", out.PkScript, out.Value))
		}
	}
	slices.Sort(paid)
	return fmt.Append(nil, paid)
}
