package fsm

// PermitFor is State.Permit for a key and a class that are in no state, so without duplicates, lockdowns and holds.
func PermitFor(op Action, c Class, k *Key, v KeyVersion, reason string) Permission {
	class := &c
	if c.Name == "" {
		class = nil
	}
	a := newAttempt(op, class, k, &v, reason)
	return a.decide()
}

// Permit is PermitFor with a key that is made for the operation, so that only the class and the version decide.
func Permit(op Action, c Class, v KeyVersion, reason string) Permission {
	var k Key
	if !k.Issues.permits(op).Allowed {
		k.Issues = IssuesX509
	}
	return PermitFor(op, c, &k, v, reason)
}
