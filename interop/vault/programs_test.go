package vault_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/interop/rig"
)

func save(t *testing.T, s *rig.Shell, name, text string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(s.Dir, name), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func says(t *testing.T, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) {
		t.Errorf("%q is not in:\n%s", want, got)
	}
}

func TestSOPS(t *testing.T) {
	t.Parallel()
	c := rig.Start(t)
	c.Install(t, "sops")
	page := c.Page(t, "secrets.md#sops", example, c.Balancer(t))
	c.Run(t, "git init -q; git config user.name Kim; git config user.email kim@example.com")
	page.Next("key create")
	save(t, c.Shell, ".sops.yaml", page.Take("yaml"))
	says(t, page.Next("sops encrypt"), "password: correct horse")
	if kept := c.Run(t, "git show HEAD:secrets.yaml"); strings.Contains(kept, "horse") || !strings.Contains(kept, "vault:v1:") {
		t.Errorf("the repository has:\n%s", kept)
	}
	c.Failover(t, func() { says(t, c.Run(t, "sops decrypt secrets.yaml"), "correct horse") })
	says(t, page.Next("sops rotate"), "correct horse")
	says(t, c.Run(t, "cat secrets.yaml"), "vault:v2:")
	page.Next("revoke")
	says(t, c.Refuses(t, "sops decrypt secrets.yaml"), "403")
}
