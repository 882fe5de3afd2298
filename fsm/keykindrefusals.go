package fsm

import "cmp"

// ifNotOfKind refuses an operation that the key's kind does not allow, with the most specific message available. The messages and their
// order are the same as at feature levels 1 and 2. At those levels, an operation that has no specific message is not refused here, and is
// left to the check of the algorithm and to the rules that run later.
func (a attempt) ifNotOfKind(p Permission) Permission {
	switch is, op := a.kind.Marks, a.op; {
	case is.PublicOnly && a.deed.Has(NeedsMaster):
		return denyUse(CodeUnsupported, "the cluster has only the public key: %s needs the private key", op.Verb())
	case op == OpIssue || op == OpIssueCA || op == OpSignStatus:
		return denyUse(CodeUnsupported, notAnIssuer)
	case is.Issues != "" && op == OpSign:
		return denyUse(CodeUnsupported, "the key issues %s from templates, and signs nothing else: see conclave ca", is.Issues)
	case op == OpSignTransfer || op == OpSignRescue:
		return denyUse(CodeUnsupported, "the key is not a wallet: see conclave wallet create")
	case is.Wallet:
		return denyUse(CodeState, "the key is a wallet, which signs only what its rules allow and cannot be used to %s: see conclave wallet sign",
			op.Verb())
	case op == OpFetch:
		return denyUse(CodeUnsupported, "the key is not a KMIP object, and is never handed out")
	case (op == OpObjectEncrypt || op == OpObjectDecrypt) && !a.is(belowStrictKinds):
		return denyUse(CodeUnsupported, "the key is not a KMIP object")
	case is.Object:
		return denyUse(CodeUnsupported, "the key is a KMIP object, which clients fetch: it cannot be used to %s", op.Verb())
	case op.ServesTang():
		return denyUse(CodeUnsupported, "the key was not made for this part of Tang: see conclave tang create")
	case is.Tang:
		return denyUse(CodeUnsupported, "the key serves Tang and nothing else: see conclave help tang")
	case a.is(belowStrictKinds) || !a.deed.Uses():
		return p
	case op == OpExport: // CodeState, because every other refusal of an export has that code
		return denyUse(CodeState, "the key is %s, and can never be exported", a.kind.Noun)
	}
	return denyUse(CodeUnsupported, "the key is %s, and cannot be used to %s", a.kind.Noun, a.op.Verb())
}

const notAnIssuer = "the key is not an issuer: see conclave ca create"

// checkKind refuses a new key if its kind does not allow its settings. For the kinds that existed at feature levels 1 and 2, checks that
// run before this one already refuse such settings, with messages of their own.
func (k Key) checkKind(m Material) error {
	switch kind := k.Kind(); {
	case !kind.Known():
		return invalid("the settings of key %s belong to different kinds of key", k.Name)
	case m.Exportable && !kind.Allows(OpExport):
		return invalid("key %s is %s, and cannot be exportable", k.Name, kind.Noun)
	}
	return k.checkOwnPeriod()
}

// checkOwnPeriod returns an error if the key has a rotation period (RotateEvery) although it must not rotate on a schedule.
func (k Key) checkOwnPeriod() error {
	switch kind := k.Kind(); {
	case k.RotateEvery == 0:
	case k.NoRotation || kind.Rotation == RotatesNever:
		return k.errNoRotation()
	case kind.Rotation != RotatesByTime:
		return invalid("key %s is %s and cannot have a rotation period: %s", k.Name, kind.Noun, kind.WhyNotRotated())
	}
	return nil
}

// errNoRotation returns the error for an attempt to rotate a key that never rotates. The message gives the reason, which is either the
// key's kind or its setting NoRotation.
func (k Key) errNoRotation() error {
	switch kind := k.Kind(); {
	case kind.Marks.Wallet:
		return k.errWalletRotation()
	case kind.Marks.Object:
		return k.errObjectIsFixed()
	case k.OnTrial():
		return invalid("key %s was moved from another vault, and does not rotate, so that you can go back: end its trial first (%s)",
			k.Name, AllowRotationCommand(k.Name))
	case k.NoRotation:
		return invalid("imported key %s does not allow rotation within the cluster (allow_rotation=false): import its next version", k.Name)
	default:
		return invalid("key %s cannot be rotated: %s", k.Name, kind.WhyNotRotated())
	}
}

// WhyNotRotated explains why keys of this kind do not rotate on a schedule. It returns NotRotated, or a generic reason if that is empty.
func (kind *KeyKind) WhyNotRotated() string { return cmp.Or(kind.NotRotated, "it is "+kind.Noun) }
