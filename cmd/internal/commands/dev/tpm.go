package dev

import (
	"context"
	"path/filepath"

	"github.com/conclave-vault/conclave/hsm/tpm/swtpm"
)

// tpm is the directory of a node's software TPM. It is outside the node's data directory, as a real TPM would be.
func (l layout) tpm(id string) string { return filepath.Join(l.node(id), "swtpm") }

// startTPMs starts a software TPM for each node that has one. The caller calls stop after the nodes have exited, also after an error.
func (d *dev) startTPMs(ctx context.Context) (stop func(), err error) {
	ctx, cancel := context.WithTimeout(ctx, formTime)
	defer cancel()
	var running []func()
	stop = func() {
		for _, stopOne := range running {
			stopOne()
		}
	}
	for _, p := range d.places {
		if p.HSM != hsmSWTPM {
			continue
		}
		stopOne, err := swtpm.Start(ctx, d.tpm(p.ID))
		if err != nil {
			return stop, err
		}
		running = append(running, stopOne)
	}
	return stop, nil
}
