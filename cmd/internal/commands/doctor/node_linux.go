package doctor

import (
	"context"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
)

// node checks what the server of this configuration meets.
func (c *checkup) node(ctx context.Context) []Result {
	if err := datadir.Check(c.cfg.DataDir); err != nil { // the other checks would open its token, write to it and misjudge its files
		return []Result{fail("data directory", err.Error(), "for the other checks of this node, run the doctor of the release that wrote it")}
	}
	c.server = c.serverOf(c.cfg.DataDir)
	if m, err := datadir.LoadMembership(c.cfg.DataDir); err != nil {
		c.notMember = err
	} else {
		c.member = &m
	}
	c.findHungPaths(ctx)
	results := []Result{c.dataDir()}
	results = append(results, c.disk()...)
	results = append(results, c.cpu(time.Sleep))
	results = append(results, c.clocks()...)
	for _, p := range c.ports() {
		if results = append(results, c.checkPort(ctx, p)); p.name != "kmip" {
			results = append(results, c.checkAddress(ctx, p))
		}
	}
	results = append(results, c.pin(), c.keyProtection())
	results = append(results, c.memory()...)
	results = append(results, c.hsm(ctx), c.nodeCertificate(), c.joinToken(), c.openFiles(), c.backups(), c.archive(), c.running(ctx))
	return append(results, c.namedFiles(ctx)...)
}
