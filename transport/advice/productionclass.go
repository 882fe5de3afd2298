package advice

import "github.com/conclave-vault/conclave/transport/vaultpb"

// EndsVersions reports whether old versions of a class's keys expire, as doctor --production requires.
func EndsVersions(c *vaultpb.Class) bool {
	return c.GetOriginatorPeriod().AsDuration() > 0 || c.GetAutoDestroy().AsDuration() > 0
}

// MayPin reports whether someone has made a class in which a signing key keeps its key pair. A built-in class shows no such choice.
func MayPin(c *vaultpb.Class) bool {
	return !c.GetBuiltIn() && c.GetRotateEvery().AsDuration() == 0 && c.GetPublishBefore().AsDuration() == 0
}
