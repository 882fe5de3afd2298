package wallet

import (
	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/rulesfile"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// maxRulesFile leaves room for comments around the largest rules that the cluster accepts.
const maxRulesFile = 1 << 20

func readRules(e *cli.Env, path string) (*vaultpb.WalletRules, error) {
	file, err := e.ReadInput(path, maxRulesFile, "a wallet's rules in YAML")
	if err != nil {
		return nil, err
	}
	rules, err := rulesfile.Parse(file)
	if err != nil {
		return nil, cli.BadArgument(path+": "+cli.OneLine(err.Error()), "conclave help wallet-rules")
	}
	return rules, nil
}

type word = rulesfile.Word
