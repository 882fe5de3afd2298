package upgrade_test

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/e2e/releases"
)

// An older node ignores the fields by which the agent asks for less, so no refusal may depend on them.
func TestTheAgentRefusesAsBeforeAgainstAnOlderNode(t *testing.T) {
	t.Parallel()
	c := newCluster(t, releases.Newest())
	c.dev(c.old, "--nodes", "1")
	address := reserve(t, []string{""})[0]
	spawn(c.new, "agent", "--no-renew", "--listen", address, "--listen-token-file", "agent.token")
	call := func(method, path, body string) (string, error) {
		r, err := http.NewRequestWithContext(t.Context(), method, "http://"+address+"/v1/"+path, strings.NewReader(body))
		must(t, err)
		r.Header.Set("X-Vault-Token", strings.TrimSpace(read(t, c.dir, "agent.token")))
		answer, err := http.DefaultTransport.RoundTrip(r)
		if err != nil {
			return "", err
		}
		defer func() { must(t, answer.Body.Close()) }()
		text, err := io.ReadAll(answer.Body)
		return fmt.Sprintf("%d %s", answer.StatusCode, text), err
	}
	eventually(t, "the agent has written its token", func() error { _, err := os.Stat(filepath.Join(c.dir, "agent.token")); return err })
	eventually(t, "the agent listens", func() error { _, err := call(http.MethodGet, "sys/health", ""); return err })

	for _, step := range []struct{ method, path, body, want string }{
		{http.MethodPost, "shop/keys/cards", `{"derived":true}`, "200 "},
		{http.MethodPost, "shop/encrypt/cards", `{"plaintext":"aGk=","context":"YQ=="}`, "vault:v1:"},
		{http.MethodPost, "shop/encrypt/cards", `{"plaintext":"aGk="}`, "missing 'context'"},
		{http.MethodPost, "shop/datakey/plaintext/cards", `{}`, "missing 'context'"},
		{http.MethodDelete, "sys/mounts/shop", "", "204 "},
		{http.MethodPost, "shop/encrypt/cards", `{"plaintext":"aGk=","context":"YQ=="}`, "the mount shop/ is disabled"},
	} {
		if got, err := call(step.method, step.path, step.body); err != nil || !strings.Contains(got, step.want) {
			t.Errorf("%s %s: got %s and %v, want %q", step.method, step.path, got, err, step.want)
		}
	}
}
