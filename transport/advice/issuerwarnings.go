package advice

import (
	"slices"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// IssuerWarnings returns the cluster's warnings about a CA and its certificates, sorted and each once.
func IssuerWarnings(i *vaultpb.Issuer) []string {
	warnings := slices.Clone(i.GetWarnings())
	for _, one := range i.GetCertificates() {
		warnings = append(warnings, one.GetWarning())
	}
	slices.Sort(warnings)
	return slices.DeleteFunc(slices.Compact(warnings), func(warning string) bool { return warning == "" })
}
