package pipeline

import (
	"crypto/x509"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/identity/foreign"
)

// vouched asks the foreign authorities for whoever names himself in no way that is the cluster's. Without such authorities the certificate is an unknown one as any other.
func (v *visitor) vouched(state func() *fsm.State, chain []*x509.Certificate) {
	s := state()
	if len(chain) == 0 || foreign.Own(chain[0], s.ClusterID()) {
		return
	}
	v.foreign, v.judged, v.state = true, s.Foreign().NewestRule(), state
	if v.judged == 0 {
		return
	}
	now, _ := v.clock()
	who, until, err := foreign.Identify(s, chain, now)
	v.who, v.err = who, err
	if err == nil {
		v.name, v.until = string(who.ID), until
	}
}

// outdated: who he is follows from a rule that was recorded, replaced or removed since he connected. He connects again, because a chain is verified only then.
func (v *visitor) outdated() bool {
	if !v.foreign {
		return false
	}
	trusted := v.state().Foreign()
	if v.who.Vouched == 0 {
		return v.judged < trusted.NewestRule()
	}
	a := trusted.Vouching(v.who.ID)
	return a == nil || a.Since != v.who.Vouched
}
