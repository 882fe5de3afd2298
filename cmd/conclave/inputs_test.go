package main

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/e2e/releases"
	"github.com/conclave-vault/conclave/cmd/internal/ports"
	"github.com/conclave-vault/conclave/internal/textfile"
)

func TestFilesSavedInUTF16WithCRLFVerify(t *testing.T) {
	s := unpack(t, releases.Level1.Corpus())
	for _, name := range []string{
		"log/export.jsonl", "log/earlier.checkpoint", "log/nodes.keys", "log/data.proof", "log/n1.log-key",
		"custodians/minutes.json", "custodians/alice.identity",
	} {
		mark, text := []byte("\xff\xfe"), bytes.ReplaceAll(s.read(name), []byte("\n"), []byte("\r\n"))
		s.check(os.WriteFile(s.path(name), append(mark, textfile.EncodeLike(mark, text)...), 0o600))
	}
	s.prints("log verify log/export.jsonl --from log/earlier.checkpoint --keys log/nodes.keys -o json", `"ok":true`)
	s.prints("log verify log/data.proof -o json", `"key":"data"`)
	s.prints("usage list -o json --data-dir data --log-key log/n1.log-key", `"key.sign"`)
	s.run("ceremony verify-minutes --batch custodians/minutes.json --identity custodians/alice.identity")
}

func TestANodeStartsWithMisreadSettingsAndWarns(t *testing.T) {
	dir, err := os.MkdirTemp("", "node") // t.TempDir is too long for the path of a socket
	s := &shell{t: t, dir: dir}
	s.check(err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	r, err := ports.Reserve(2)
	s.check(err)
	t.Cleanup(func() { _ = r.Close() })
	s.check(os.WriteFile(s.path("n1.yaml"), fmt.Appendf(nil, `node: n1
data_dir: data
backup: none
api: {bind: %q}
cluster: {bind: %q}
hsm: {pin: {file: n1.pin}, soft: {argon2: {passes: 1, memory_kib: 020000, threads: 1}}}
`, r.Addrs[0], r.Addrs[1]), 0o600))
	s.run("init --dev --config n1.yaml --out admin")
	output, err := os.Create(s.path("output"))
	s.check(err)
	defer func() { _ = output.Close() }()
	server := s.command(t.Context(), "server --config n1.yaml")
	server.Stderr = output
	s.check(server.Start())
	t.Cleanup(func() { _ = server.Wait() }) // the end of the test kills it
	eventually(t, "the node answers", func() bool {
		_, _, code := s.try("status --addr "+r.Addrs[0]+" --cacert admin/ca.crt --cert admin/admin.crt --key admin/admin.key", nil)
		return code == 0
	})
	const want = `warning: n1.yaml: line 6: memory_kib: "020000" is not a whole number like 100000; it is read as 8192`
	if said := string(s.read("output")); !strings.Contains(said, want) {
		t.Errorf("no warning in:\n%s", said)
	}
}
