package fsm

// ExplainRequest adds the requester's reason to an open request. It is for commands that have no field for a reason.
//
// The reason is not part of what approvers sign. A transfer that is sent again therefore matches its open request, whether or not it comes
// with the reason. The reason can be set only once, because approvers may already have read it.
type ExplainRequest struct {
	ID     string `cbor:"1,keyasint,omitempty"`
	Reason string `cbor:"2,keyasint,omitempty"`
}

func (c ExplainRequest) apply(x *execution) error {
	if err := ValidReason(c.Reason); err != nil {
		return err
	}
	r := x.state.Approvals().Request(c.ID)
	switch {
	case c.Reason == "":
		return invalid("the reason is empty")
	case r == nil || r.By != x.entry.Actor || r.With != x.requester().origin():
		return refuse(CodeDenied, "there is no such request, or you did not open it with this credential")
	case !r.Open(x.state.now):
		return refuse(CodeConflict, "request %s is closed", r.ID())
	case r.Explanation != "":
		return refuse(CodeExists, "request %s already has a reason", r.ID())
	}
	next := *r
	next.Explanation = c.Reason
	x.state.changeRequests.Set(r.ID(), &next)
	x.emit(Event{Subject: r.subject(), SubjectID: r.ID(), Reason: c.Reason})
	return nil
}
