package main

import (
	"runtime"
	"strings"
	"testing"
)

func TestABindingsFileTakesNoMemoryForEachLineOrWord(t *testing.T) {
	const n = 1_000_000
	for item, want := range map[string]string{"\n": "line 1000001: write an ID", "a ": "line 1: write an ID"} {
		file := []byte(strings.Repeat(item, n) + "x")
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := parseBindingKeys(file)
		runtime.ReadMemStats(&after)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", item, err, want)
		}
		if times := int(after.TotalAlloc-before.TotalAlloc) / len(file); times > 6 {
			t.Errorf("%q: allocated %d times the size of the file", item, times)
		}
	}
}
