package main

import (
	"encoding/pem"
	"fmt"
	"io"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

// memoryCap in the environment limits the program to that many MiB of address space beyond what it has at its start.
const memoryCap = "CONCLAVE_TEST_MEMORY_MIB"

// The cap is relative because the Go runtime reserves over 1 GiB that it never uses. It is set before TestMain runs the program.
var _ = func() error {
	mib, err := strconv.ParseUint(os.Getenv(memoryCap), 10, 64)
	if err != nil {
		return nil
	}
	var pages uint64
	statm, err := os.ReadFile("/proc/self/statm")
	if err == nil {
		_, err = fmt.Sscan(string(statm), &pages)
	}
	if limit := pages*uint64(os.Getpagesize()) + mib<<20; err == nil {
		err = syscall.Setrlimit(syscall.RLIMIT_AS, &syscall.Rlimit{Cur: limit, Max: limit})
	}
	if err != nil {
		panic(err)
	}
	return nil
}()

// capped runs a command with a cap on its memory, and expects a short refusal that contains want.
// The command has an address and a CA certificate, but no cluster: it must fail before it connects.
func capped(t *testing.T, dir string, mib int, line, want string) {
	t.Helper()
	if build, _ := debug.ReadBuildInfo(); slices.Contains(build.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		t.Skip("the race detector multiplies the address space")
	}
	server := httptest.NewTLSServer(nil)
	defer server.Close()
	s := &shell{t: t, dir: dir, env: []string{
		memoryCap + "=" + strconv.Itoa(mib), "CONCLAVE_ADDR=" + server.Listener.Addr().String(), "CONCLAVE_CACERT=ca.crt",
		"GOMAXPROCS=2", "MALLOC_ARENA_MAX=1", // threads take address space too
	}}
	s.check(os.WriteFile(s.path("ca.crt"), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
	stdout, stderr, code := s.try(line, nil)
	if said := stdout + stderr; code == 0 || !strings.Contains(said, want) || len(said) > 4096 {
		t.Errorf("conclave %s in %d MiB: exit code %d, want %q in:\n%.600s", line, mib, code, want, said)
	}
}

// repeated writes head, n items and tail to the file "in" of a new directory. An item may have a verb for its number.
func repeated(t *testing.T, head, item string, n int, tail string) (dir string) {
	t.Helper()
	s := &shell{t: t, dir: t.TempDir()}
	f, err := os.Create(s.path("in"))
	s.check(err)
	batch, numbered := []byte(head), strings.Contains(item, "%")
	for i := range n {
		if numbered {
			batch = fmt.Appendf(batch, item, i)
		} else {
			batch = append(batch, item...)
		}
		if len(batch) > 1<<20 {
			_, err = f.Write(batch)
			s.check(err)
			batch = batch[:0]
		}
	}
	_, err = io.WriteString(f, string(batch)+tail)
	s.check(err)
	s.check(f.Close())
	return s.dir
}

const (
	refusalMiB = 320  // for a refusal
	largestMiB = 704  // for a file at its limit
	resultsMiB = 1024 // for a results file at its limit
)

func TestOversizedInputIsRefusedUnderAMemoryCap(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	dir := repeated(t, "{", "", 0, "")
	if err := os.Truncate(filepath.Join(dir, "in"), 1<<30); err != nil { // sparse
		t.Fatal(err)
	}
	for line, want := range map[string]string{
		"bulk continue in --yes":                            "not a results file",
		"bulk continue /dev/zero --yes":                     "regular file",
		"status --cacert in":                                "too large",
		"status --cert /dev/zero --key /dev/zero":           "too large",
		"status --token-file /dev/zero":                     "token",
		"apply -f /dev/zero --dry-run":                      "limit",
		"class create c --file in":                          "limit",
		"server --config /dev/zero":                         "too large",
		"login corp --file /dev/zero":                       "not overwritten",
		"ca sign c --template t --csr /dev/zero":            "limit",
		"key import k --algorithm ed25519 --plain-file in":  "limit",
		"key import k --algorithm ed25519 --public-file in": "limit",
		"verify k --in ca.crt --signature-file /dev/zero":   "limit",
		"log verify /dev/zero":                              "first line",
		"ceremony verify-minutes /dev/zero":                 "too large",
	} {
		capped(t, dir, refusalMiB, line, want)
	}
}

func TestHostileShapesAreRefusedUnderAMemoryCap(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	const apply, resume = "apply -f in --dry-run", "bulk continue in --yes"
	long, key := strings.Repeat("a", 1<<20), "keys:\n- name: a\n  algorithm: ed25519\n"
	for name, c := range map[string]struct {
		line, head, item string
		n                int
		tail, want       string
	}{
		"flow list":     {apply, "keys: [", "a,a,a,a,a,", 3_000_000, "a]", "names and values"},
		"deep YAML":     {apply, "keys: ", "[", 1 << 20, "", "depth"},
		"deep JSON":     {apply, `{"keys":`, "[", 1 << 20, strings.Repeat("]", 1<<20) + "}", "depth"},
		"comments":      {apply, key, "#\n\n#\n\n", 5_000_000, "", "names and values"},
		"long alias":    {apply, key + "  users: [&a " + long, ", *a", 10_000, "]", "aliases"},
		"many aliases":  {apply, key + "  users: &a [" + strings.Repeat("a,", 10_000) + "a]\n", "- users: *a\n", 10_000, "", "aliases"},
		"alias cycle":   {apply, "keys: &a [*a]", "", 0, "", "aliases"},
		"tag prefix":    {apply, "%TAG !e! " + long + "\n---\nkeys: [", "!e!a a,", 10_000, "a]", "%TAG"},
		"long result":   {resume, `{"action":"`, long, 8, "\"}\n", "more than 1 MiB"},
		"nameless keys": {resume, `{"keys":[`, "{},", 1 << 20, "{}]}\n", "no valid name"},
	} {
		t.Run(name, func(t *testing.T) { capped(t, repeated(t, c.head, c.item, c.n, c.tail), refusalMiB, c.line, c.want) })
	}
}

// These files have the largest size and few values. Their errors come after the check of the size.
func TestInputAtItsLimitIsReadUnderAMemoryCap(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for _, c := range []struct {
		line, head string
		mib        int
		want       string
	}{
		{"apply -f in --dry-run", "keys:\n- name: last\n  description: ", 32, "(last)"},
		{"ceremony verify-minutes in", "{", 16, "is not the file"},
		{"report verify in", "{", 64, "is not what"},
		{"status --cacert in", "", 4, "no PEM certificate"},
	} {
		capped(t, repeated(t, c.head, strings.Repeat("d", 1<<10), c.mib<<10-1, ""), largestMiB, c.line, c.want)
	}
}

// Each error comes from a check that runs after the whole file is decoded.
func TestTheMostValuesFitUnderAMemoryCap(t *testing.T) {
	if testing.Short() {
		t.Skip("parses files of up to 1 GiB")
	}
	const apply, resume = "apply -f in --dry-run", "bulk continue in --yes"
	const last = "- {name: last, algorithm: none}\n"
	exported := "- name: shop/key-%06d\n  algorithm: aes-256-gcm\n  class: standard\n  users: [app]\n  labels: {team: shop}\n  description: " +
		strings.Repeat("d", 130) + "\n  purpose: \"\"\n  links: []\n  rotate_every: 90d\n  exportable: false\n"
	const job, endOfJob = `{"action":"none","keys":[`, `{"name":"a"}]}` + "\n"
	chosen := `{"name":"` + strings.Repeat("k", 100) + `%07d","id":"` + strings.Repeat("0", 36) + `"},`
	result := `{"name":"a","detail":"` + strings.Repeat("d", 64<<10-25) + "\"}\n" // 64 KiB
	for name, c := range map[string]struct {
		line, head, item string
		n                int
		tail, want       string
	}{
		"export":       {apply, "keys:\n", exported, (32<<20)/(len(exported)+2) - 1, last, "(last)"},
		"most keys":    {apply, "keys:\n", "- name: k%06d\n  algorithm: ed25519\n  class: low\n", 499_999, last, "(last)"},
		"most values":  {apply, `{"keys":[`, `{"name":"a","users":["","",""]},`, 499_990, "{}]}", "key 1"},
		"largest tree": {apply, "keys:\n", "- users:\n" + strings.Repeat("  - abcdefghijk\n", 996), 1999, "", "key 1"},
		"largest job":  {resume, job, chosen, 1_999_999, endOfJob, "no action"},
		"most results": {resume, job + endOfJob, result, 16<<10 - 1, "", "no action"},
	} {
		mib := map[string]int{apply: largestMiB, resume: resultsMiB}[c.line]
		t.Run(name, func(t *testing.T) { capped(t, repeated(t, c.head, c.item, c.n, c.tail), mib, c.line, c.want) })
	}
}
