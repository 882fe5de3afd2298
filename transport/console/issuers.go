package console

import (
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// issuerHealth is what a key's state does not say about a CA: its key can be active while it issues nothing.
// The zero value stands for a healthy CA, or another key.
type issuerHealth struct {
	Stopped  bool
	Urgent   bool
	Warnings []string
}

func (v *visit) issuerHealth(k *vaultpb.Key) (issuerHealth, error) {
	if k.GetIssues() == "" {
		return issuerHealth{}, nil
	}
	reply, err := v.GetIssuer(v.ctx(), &vaultpb.GetIssuerRequest{Name: k.GetName(), Local: true})
	if kind.Of(err) == kind.NotFound { // it is destroyed
		return issuerHealth{}, nil
	}
	i := reply.GetIssuer()
	return issuerHealth{Stopped: i.GetStopped() != "", Urgent: len(i.GetWarnings()) > 0, Warnings: advice.IssuerWarnings(i)}, err
}

// issuersHealth returns the health of each key of a page, by name.
func (v *visit) issuersHealth(keys []*vaultpb.Key) (map[string]issuerHealth, error) {
	all := map[string]issuerHealth{}
	for _, k := range keys {
		health, err := v.issuerHealth(k)
		if err != nil {
			return nil, err
		}
		all[k.GetName()] = health
	}
	return all, nil
}
