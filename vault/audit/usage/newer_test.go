package usage_test

import (
	"bytes"
	"os"
	"testing"

	"github.com/conclave-vault/conclave/internal/release/releasetest"
	"github.com/conclave-vault/conclave/vault/audit/usage"
)

func TestASegmentOfANewerRelease(t *testing.T) {
	dir, cfg := written(t)
	paths := segments(t, dir)
	last := paths[len(paths)-1]
	content, err := os.ReadFile(last)
	noError(t, err)
	content = bytes.Replace(content, []byte("conclave usage 2"), []byte("conclave usage 3"), 1)
	noError(t, os.WriteFile(last, content, 0o600))
	_, err = usage.Walk(dir, testKey, nil)
	releasetest.Refused(t, "a walk", err, nil)
	_, err = usage.Open(cfg)
	releasetest.Refused(t, "a start", err, nil)
	if after, err := os.ReadFile(last); err != nil || !bytes.Equal(after, content) {
		t.Errorf("the segment was changed: %v", err)
	}
}
