package pipeline

import (
	"cmp"

	"github.com/conclave-vault/conclave/internal/refusal"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/vault/audit/usage"
)

// recordRefusal puts a refused request into the usage log, unless the guard has done so. A call that did not come as far as its action, and is no use of a key,
// goes by its method.
func (d *door) recordRefusal(c *call, r request, err error) {
	if d.record == nil || c.refused.Load() {
		return
	}
	v := r.visitor
	quota, who := usage.Requests, v.name
	if p, nameless := v.principal(); kind.Of(err) == kind.Unauthenticated || nameless != nil || d.known(p) != nil { // anybody can claim any name
		quota, who = usage.Strangers, refusal.Source(v.remote).String()
	}
	d.record.RefuseAtDoor(quota, who, usage.Entry{
		Action: cmp.Or(string(c.asked.Action()), string(d.methods[r.method].Action), r.method), KeyID: r.subject, Principal: v.name, Credential: v.serial,
		Door: v.door, Address: v.address, RequestID: c.use.RequestID, Reason: c.use.Reason(kind.Received(err).Error()),
	})
}
