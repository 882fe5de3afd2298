package integrations

import (
	"io"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestAKMIPCertificateFitsTheCluster(t *testing.T) {
	const day = 24 * time.Hour
	for name, c := range map[string]struct {
		level   uint32
		sealed  bool
		o       onboarding
		ttl     *durationpb.Duration
		life    time.Duration // 0: refused
		chained bool
	}{
		"level 1":                 {level: 1},
		"no fetch at level 2":     {level: 2, o: onboarding{noFetch: true}},
		"two years at level 2":    {level: 2, ttl: durationpb.New(730 * day)},
		"a database":              {level: 2, life: 365 * day, chained: true},
		"a database while sealed": {level: 3, sealed: true, life: 365 * day},
		"an appliance at level 2": {level: 2, o: onboarding{product: appliance}, life: 398 * day, chained: true},
		"an appliance":            {level: 3, o: onboarding{product: appliance}, life: 1825 * day, chained: true},
	} {
		e := &cli.Env{}
		e.Deps.Stderr = io.Discard
		c.o.request = &vaultpb.IssueCertificateRequest{Ttl: c.ttl}
		err := c.o.fitTo(e, &vaultpb.StatusReply{FeatureLevel: c.level, Nodes: []*vaultpb.NodeStatus{{Sealed: c.sealed, Lease: true}}})
		if c.life == 0 {
			if kind.Of(err) != kind.Unsupported {
				t.Errorf("%s: %v", name, err)
			}
		} else if r := c.o.request; err != nil || r.GetTtl().AsDuration() != c.life || r.GetChained() != c.chained {
			t.Errorf("%s: %v, %v", name, r, err)
		}
	}
}
