package wallet

import (
	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/yamlfile"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// withdrawal is an entry of the file for --withdrawals. Its fields are those of vaultpb.Confirmation.
type withdrawal struct {
	ID        word  `yaml:"withdrawal_id"`
	To        word  `yaml:"to"`
	Amount    word  `yaml:"amount"`
	IssuedAt  int64 `yaml:"issued_at"`
	Signature word  `yaml:"signature"` // in base64 or hex
}

func readWithdrawals(e *cli.Env, path string) (all []*vaultpb.Confirmation, _ error) {
	file, err := e.ReadInput(path, cli.MaxMessage, "the withdrawals of one transaction")
	if err != nil {
		return nil, err
	}
	var listed []withdrawal
	if err := yamlfile.Decode(file, &listed, yamlfile.Options{}); err != nil {
		return nil, cli.BadArgument(path+": "+cli.OneLine(err.Error()), "conclave help wallet-rules")
	}
	if len(listed) == 0 {
		return nil, cli.BadArgument(path+" lists no withdrawal", "conclave help wallet-rules")
	}
	for _, w := range listed {
		all = append(all, &vaultpb.Confirmation{
			WithdrawalId: string(w.ID), To: string(w.To), Amount: string(w.Amount), IssuedAt: w.IssuedAt,
			Signature: textfile.Signature([]byte(w.Signature)),
		})
	}
	return all, nil
}
