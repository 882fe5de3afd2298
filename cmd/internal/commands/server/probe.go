package server

import (
	"context"
	"errors"
	"runtime"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/token"
	"github.com/conclave-vault/conclave/cmd/internal/process/version"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/pkcs11"
	"github.com/conclave-vault/conclave/vault/custody/seal"
)

// runProbe tests the configured token. With an error, it returns what was found until then.
func runProbe(ctx context.Context, cfg config.Config, thorough bool) (Probe, error) {
	t, err := token.Look(cfg, thorough)
	if err != nil {
		return Probe{Backend: cfg.HSM.Type, Algorithms: []ProbeRow{}}, err
	}
	p := probe(t)
	if p.Findings, err = token.Rehearse(ctx, t, seal.Mode(cfg.Seal) == seal.Persistent); err == nil && p.Findings != nil {
		err = p.Err()
	}
	if closed := t.Close(); err == nil {
		err = closed
	}
	return p, err
}

// ProbeReport is a Probe that can be shared: it identifies the product, but not the individual token or the node.
type ProbeReport struct {
	Conclave     string           `json:"conclave"`
	Platform     string           `json:"platform"`
	Passed       bool             `json:"passed"`
	Error        string           `json:"error"`
	Backend      string           `json:"backend"`
	Model        string           `json:"model"`
	Library      string           `json:"library"`
	HardwareSafe bool             `json:"hardware_safe"`
	Device       *pkcs11.Findings `json:"device"`
	Algorithms   []ProbeRow       `json:"algorithms"`
}

// printReport prints the result of runProbe, and passes its error on. There is no report for an error of the configuration,
// which says nothing about the device and may contain paths or labels.
func printReport(env *cli.Env, p Probe, failed error) error {
	r := ProbeReport{
		Conclave: version.String(), Platform: runtime.GOOS + "/" + runtime.GOARCH, Passed: failed == nil,
		Backend: p.Backend, Model: p.Model, Library: p.Library, HardwareSafe: p.HardwareSafe, Device: p.Findings, Algorithms: p.Algorithms,
	}
	switch {
	case errors.Is(failed, pkcs11.ErrModule), errors.Is(failed, hsm.ErrDevice), errors.Is(failed, hsm.ErrLost):
		r.Error = failed.Error()
	case failed != nil:
		return failed
	}
	document, err := cli.DocumentOf(r)
	switch {
	case err != nil:
	case env.Flags.Field != "":
		err = env.PrintField(document)
	default:
		err = env.PrintTree(document)
	}
	return errors.Join(failed, err)
}
