package guard

import "github.com/conclave-vault/conclave/fsm"

// permit asks the state whether the version allows the use.
//
// A proof of possession is a special case, because NIST SP 800-57 Part 1 Rev. 5 §7.1 allows it before a key's activation. It is judged as
// if the version were already active, so a lockdown, a hold and the class's approvals still apply. A pre-active version cannot be suspended
// by itself, so the key's primary version must also be allowed to sign.
func (r *Request) permit(s *fsm.State, k *fsm.Key, v *fsm.KeyVersion) fsm.Permission {
	if r.PartOf == fsm.ActionProve {
		return s.PermitProof(r.Op, k, *v)
	}
	if !r.ProvesPossession || r.Op != fsm.OpSign || v.State != fsm.StatePreActive {
		return s.Permit(r.Op, k, *v, r.Reason)
	}
	if v.Version != k.Primary {
		if p := s.Permit(r.Op, k, k.PrimaryVersion(), r.Reason); !p.Allowed {
			p.Message = "it is pre-active, and the primary version cannot sign: " + p.Message
			return p
		}
	}
	activated := *v
	activated.State = fsm.StateActive
	return s.Permit(r.Op, k, activated, r.Reason)
}
