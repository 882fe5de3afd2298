package wallet

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/fsm"
)

const someAddress = "0x1111111111111111111111111111111111111111"

// readDenyList reads a file as set-address-list does.
func readDenyList(t *testing.T, file string) ([]string, error) {
	t.Helper()
	e := &cli.Env{Ctx: t.Context(), Deps: cli.Deps{Stdin: strings.NewReader(file)}}
	sources, err := readListFiles(e, []string{cli.StandardStream})
	if err != nil {
		return nil, err
	}
	change := listChange{kind: fsm.ListKind{Chain: fsm.Ethereum, Deny: true}}
	return change.spelled(true, sources...)
}

func TestAListFileTakesNoMemoryForEachEntry(t *testing.T) {
	const n = 200_000
	for name, c := range map[string]struct{ file, want string }{
		"blank lines": {strings.Repeat("\n", n) + "x", "line 200001:"},
		"CR":          {strings.Repeat("\r", n) + "x", "line 200001:"},
		"CRLF":        {strings.Repeat("\r\n", n) + "x", "line 200001:"},
		"comments":    {strings.Repeat("#\n", n), "has no address"},
		"short lines": {someAddress + strings.Repeat("\nx", n), "line 2:"},
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := readDenyList(t, c.file)
		runtime.ReadMemStats(&after)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
		// The total includes the buffers that reading outgrows, and the conversions of the text.
		if times := int(after.TotalAlloc-before.TotalAlloc) / len(c.file); times > 10 {
			t.Errorf("%s: allocated %d times the size of the file", name, times)
		}
	}
}

func TestAListFileInJSON(t *testing.T) {
	for file, want := range map[string]string{
		`["A", "", null] null [] ["A"]`: "[" + someAddress + "] <nil>",
		`["A", ""] [null, "x"]`:         "item 4:",
		`["A"`:                          "line 1:",
		`["A",]`:                        "line 1:",
		`["A", 1]`:                      "line 1:",
		`[["A"]]`:                       "line 1:",
		`"A"`:                           "[" + someAddress + "] <nil>", // a line in quotation marks
		`[]`:                            "has no address",
	} {
		if got := fmt.Sprint(readDenyList(t, strings.ReplaceAll(file, "A", someAddress))); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", file, got, want)
		}
	}
}

func TestOnlyDistinctAddressesFillAList(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	var file []byte
	for i := range fsm.MaxListed {
		file = fmt.Appendf(file, "0x%040d\n", i+1)
	}
	if all, err := readDenyList(t, fmt.Sprintf("%s0x%040d", file, 1)); len(all) != fsm.MaxListed {
		t.Errorf("a full list with a duplicate has %d addresses: %v", len(all), err)
	}
	if _, err := readDenyList(t, string(file)+someAddress); err == nil || !strings.Contains(err.Error(), "a list holds") {
		t.Errorf("one address too many: %v", err)
	}
}
