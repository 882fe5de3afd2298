package epoch

import (
	"errors"
	"runtime"
	"strings"
	"testing"
)

func TestShortWordsInAPostscriptTakeNoExtraMemory(t *testing.T) {
	const size = 256 << 10
	allocated := func(word string) uint64 {
		file := []byte("-----END\n" + postscriptBegin + "\n" + strings.Repeat(word, size/len(word)) + postscriptEnd)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := readPostscript(file)
		runtime.ReadMemStats(&after)
		if !errors.Is(err, errPostscript) {
			t.Fatalf("got %v, want %v", err, errPostscript)
		}
		return after.TotalAlloc - before.TotalAlloc
	}
	long := allocated(strings.Repeat("a", lineWidth) + " ")
	if short := allocated("a "); short > long+4*size {
		t.Errorf("short words took %d bytes, and long words %d", short, long)
	}
}
