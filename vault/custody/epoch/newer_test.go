package epoch_test

import (
	"encoding/pem"
	"testing"

	"github.com/conclave-vault/conclave/internal/release/releasetest"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
)

func TestFilesOfANewerRelease(t *testing.T) {
	unknownField := []byte{0xa1, 0x18, 99, 1} // the CBOR map {99: 1}
	_, err := epoch.ParseRequest(pem.EncodeToMemory(&pem.Block{Type: "CONCLAVE EPOCH REQUEST", Bytes: unknownField}))
	releasetest.Refused(t, "a request", err, epoch.ErrRequest)
	_, err = epoch.ParseAnswer(pem.EncodeToMemory(&pem.Block{Type: "CONCLAVE EPOCH ANSWER", Bytes: unknownField}))
	releasetest.Refused(t, "an answer", err, epoch.ErrAnswer)
}
