package aws_test

import (
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

// Each protocol gets a version of its own, so that no call can pass for another.
func TestADecryptionByAnyProtocolHoldsADestruction(t *testing.T) {
	f := start(t)
	id, version := f.key("k", "aes-256-gcm", "user", "rewrap"), fsm.Version(0)
	replaceAndSchedule := func() {
		version++
		f.rotate("k")
		f.cluster.ScheduleDestruction("k", version)
	}
	for name, call := range f.protocols() {
		for _, operation := range []string{"decrypt", "rewrap"} {
			t.Log(name, operation)
			ciphertext := must(call("encrypt", []byte("hello"), pairs{}))
			replaceAndSchedule()
			if _, err := call(operation, ciphertext, pairs{}); err == nil {
				t.Errorf("%s can %s with a version that waits for destruction", name, operation)
			}
			f.cluster.WantHeld("k", version, "shop")
		}
	}
	sealed := f.xks(keyPath(id, "encrypt"), sealing, 200, "")
	replaceAndSchedule()
	f.xks(keyPath(id, "decrypt"), opening(sealing, sealed), 400, "InvalidStateException")
	f.cluster.WantHeld("k", version, "shop")
}

func TestAKeyThatIsPendingDeletionIsHeldByAUseOnly(t *testing.T) {
	f := start(t)
	id := f.key("k", "aes-256-gcm", "user")
	f.cluster.ScheduleDestruction("k", 0)
	f.kms("DescribeKey", object{"KeyId": "alias/k"}, "")
	f.xks(keyPath(id, "metadata"), metadata, 200, "")
	f.cluster.WantDated("k", 0)
	f.kms("Encrypt", hello, "KMSInvalidStateException")
	f.cluster.WantHeld("k", 0, "shop")
}
