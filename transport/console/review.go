package console

// review is a request's place among those that wait for the viewer, who can go through them from the oldest to the newest.
// The address alone says that a review is in progress, so nothing is stored and nothing is signed in advance.
type review struct {
	Active  bool
	Waiting []request // in a review, the later requests; otherwise all others
}

// Next is the address at which the review begins or continues. It ends in the list, which has whatever was skipped.
func (r review) Next() string {
	if len(r.Waiting) == 0 {
		return to("requests")
	}
	return to("request", "id", r.Waiting[0].GetId(), "review", "on")
}

// Review covers all that waits for the viewer.
func (in inbox) Review() review { return review{Waiting: in.ForYou} }

func (v *visit) reviewing() bool { return v.get("review") != "" }

// reviewFrom returns nil if the requests cannot be listed, which must not keep the viewer from deciding this one.
func (v *visit) reviewFrom(current request) *review {
	v, cancel := v.limited(scanTime)
	defer cancel()
	in, err := v.inbox(false)
	if err != nil {
		return nil
	}
	rest := &review{Active: v.reviewing()}
	for _, r := range in.ForYou {
		passed := rest.Active && r.Signed.Index < current.Signed.Index
		if r.GetId() != current.GetId() && !passed {
			rest.Waiting = append(rest.Waiting, r)
		}
	}
	return rest
}

// confirmDecision says what was done with a request. In a review, it does so above the next one.
func (v *visit) confirmDecision(r request, decision string) error {
	next := to("request", "id", r.GetId())
	if v.reviewing() {
		if rest := v.reviewFrom(r); rest != nil {
			next = rest.Next()
		}
	}
	return v.confirm(next, decisions[decision]+": "+r.Brief.Headline+".")
}
