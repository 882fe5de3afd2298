package ca

import (
	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// sayReplaced tells the operator of a CA with several certified versions where verifiers get all of its CRLs.
func sayReplaced(e *cli.Env, i *vaultpb.Issuer) {
	if len(i.GetCertificates()) < 2 {
		return
	}
	source := suggest.Command("conclave ca crl %s --chain", i.GetName())
	if i.GetUrl() != "" {
		source = i.GetUrl() + "/-/crls.pem"
	}
	e.Say("each key version signs its own CRL, and latest.crl and Vault's crl/pem have only the issuing version's; "+
		"verifiers that read CRLs from a file need all of them: %s", source)
}
