package scripts_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestTheFileMapOfTheStateMachineIsComplete(t *testing.T) {
	doc, err := os.ReadFile("../fsm/doc.go")
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(doc), "The files, by domain:\n//\n")
	table, _, _ = strings.Cut(table, "\n//\n")
	listed := map[string]int{"doc": 1}
	for _, row := range regexp.MustCompile(`  (\S.*)`).FindAllStringSubmatch(table, -1) {
		for name := range strings.FieldsSeq(strings.ReplaceAll(row[1], ",", " ")) {
			listed[name]++
		}
	}
	paths, err := filepath.Glob("../fsm/*.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range paths {
		name := strings.TrimSuffix(filepath.Base(path), ".go")
		if !strings.HasSuffix(name, "_test") && listed[name] != 1 {
			t.Errorf("the map in fsm/doc.go lists %s %d times, and must list it once", name, listed[name])
		}
		delete(listed, name)
	}
	for name := range listed {
		t.Errorf("the map in fsm/doc.go lists %s, which does not exist", name)
	}
}
