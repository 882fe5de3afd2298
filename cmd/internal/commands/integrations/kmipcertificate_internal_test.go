package integrations

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestAKMIPCertificateFitsTheCluster(t *testing.T) {
	const day = 24 * time.Hour
	for name, c := range map[string]struct {
		sealed  bool
		o       onboarding
		ttl     *durationpb.Duration
		life    time.Duration
		chained bool
	}{
		"a database":              {life: 365 * day, chained: true},
		"a database while sealed": {sealed: true, life: 365 * day},
		"two years while sealed":  {sealed: true, ttl: durationpb.New(730 * day), life: 730 * day, chained: true},
		"an appliance":            {o: onboarding{product: appliance}, life: 1825 * day, chained: true},
	} {
		c.o.request = &vaultpb.IssueCertificateRequest{Ttl: c.ttl}
		c.o.fitTo(&vaultpb.StatusReply{Nodes: []*vaultpb.NodeStatus{{Sealed: c.sealed, Lease: true}}})
		if r := c.o.request; r.GetTtl().AsDuration() != c.life || r.GetChained() != c.chained {
			t.Errorf("%s: %v", name, r)
		}
	}
}
