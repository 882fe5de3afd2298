package compose_test

import (
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
)

// chapters are the blocks of commands of the manual's page on containers, which this test follows.
type chapters struct{ bringUp, ceremonies, drills string }

// manual reads the commands that the page gives to people.
func manual(t *testing.T) chapters {
	t.Helper()
	page := manualtest.Open(t, "containers.md#compose")
	return chapters{page.Take(""), page.Take(""), page.Take("")}
}

// drill checks that the page has a command of scripts/compose.sh, for some node or for all, and returns it for a given node.
func (c chapters) drill(t *testing.T, command, node string) string {
	t.Helper()
	for line := range strings.Lines(c.drills) {
		words := strings.Fields(strings.SplitN(line, "#", 2)[0])
		if len(words) < 2 || words[1] != command || (len(words) == 3) != (node != "") {
			continue
		}
		if node != "" {
			words[2] = node
		}
		return strings.Join(words, " ")
	}
	t.Fatalf("the page does not say how to %s (a node: %t)", command, node != "")
	return ""
}
