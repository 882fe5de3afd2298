package node

import (
	"testing"

	"github.com/conclave-vault/conclave/internal/system"
)

// TestAnImageOfTheDiskIsAnotherPlace: it has the directory's inode and birth time, and its original may be running.
func TestAnImageOfTheDiskIsAnotherPlace(t *testing.T) {
	t.Parallel()
	dir := system.Inode{Device: 1, Number: 7}
	original := placeName([]byte("one boot"), dir, "1.0")
	if placeName([]byte("another"), dir, "1.0") == original {
		t.Error("on another machine it has the same name")
	}
	if dir.Device++; placeName([]byte("one boot"), dir, "1.0") == original {
		t.Error("mounted beside the original it has the same name")
	}
}
