package vaultmove

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm/warrant"
)

const healthy = `{"version": "2.6.2", "cluster_id": "c1"}`

// serve answers sys/health with a text, and everything else with the handler.
func serve(t *testing.T, health string, rest http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v1/sys/health" {
			rest(w, r)
			return
		}
		if r.Header.Get("X-Vault-Token")+r.Header.Get("X-Vault-Namespace") != "" {
			t.Error("sys/health got a token or a namespace")
		}
		_, _ = fmt.Fprint(w, health)
	}
}

func open(t *testing.T, address string, env map[string]string) (*Source, error) {
	s, err := Open(t.Context(), address, func(name string) string { return env[name] })
	if err == nil {
		t.Cleanup(s.Close)
	}
	return s, err
}

func wantError(t *testing.T, err error, words string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), words) {
		t.Errorf("got %v, want an error with %q", err, words)
	}
}

func TestNoTokenGoesToTheWrongServer(t *testing.T) {
	secret, _ := warrant.NewSecret()
	ours := warrant.FormatToken(strings.Repeat("a", 32), secret, false)
	for _, row := range []struct{ health, token, want string }{
		{`{"version": "1.15.0+conclave"}`, "hvs.x", "is a Conclave"},
		{`{"version": "2.6.2", "sealed": true}`, "hvs.x", "sealed"},
		{`{}`, "hvs.x", "no cluster_id"},
		{`<html>`, "hvs.x", "Vault's JSON"},
		{healthy, ours, "token of Conclave"},
		{healthy, `"` + ours + `"`, "token of Conclave"},
		{healthy, "ABCDEFGHIJKLMNOPQRSTUVW234\n", "token of Conclave"}, // of an agent
		{healthy, "two words", "more than a token"},
		{healthy, "", "no token"},
	} {
		server := httptest.NewServer(serve(t, row.health, func(_ http.ResponseWriter, r *http.Request) { t.Errorf("%s was called", r.URL) }))
		_, err := open(t, server.URL+"/transit", map[string]string{"VAULT_TOKEN": row.token, "VAULT_NAMESPACE": "eu"})
		if wantError(t, err, row.want); strings.Contains(fmt.Sprint(err), secret) {
			t.Error("the error has the token")
		}
		server.Close()
	}
}

func TestAnAddressNeedsAMount(t *testing.T) {
	for _, address := range []string{
		"", "vault:8200/transit", "https://vault", "https://u:secret@vault/transit", "https://vault/a/../b", "https://vault/a?b",
	} {
		if _, _, err := parseAddress(address); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: %v", address, err)
		}
	}
}

func TestSettingsAreReadAsByVaultsCommand(t *testing.T) {
	server := httptest.NewTLSServer(serve(t, healthy, func(w http.ResponseWriter, r *http.Request) {
		_, _ = fmt.Fprintf(w, `{"data": {"keys": ["%s %s %s"]}}`, r.Header.Get("X-Vault-Token"), r.Header.Get("X-Vault-Namespace"), r.URL.Path)
	}))
	defer server.Close()
	home, authorities := t.TempDir(), t.TempDir()
	ca, caFile := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), filepath.Join(authorities, "ca.pem")
	for name, content := range map[string][]byte{filepath.Join(home, ".vault-token"): []byte("stored\n"), caFile: ca} {
		if err := os.WriteFile(name, content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, row := range []struct {
		mount, request, folder, id string
		env                        map[string]string
	}{
		{"/transit", "stored  /v1/transit/keys", "", "transit", map[string]string{"HOME": home, "VAULT_CACERT": caFile}},
		{"/v1/shop/", "v  /v1/shop/keys", "shop", "shop", map[string]string{"HOME": home, "VAULT_TOKEN": "v", "VAULT_CAPATH": authorities}},
		{"/eu/transit", "b  /v1/eu/transit/keys", "eu", "eu/transit", map[string]string{
			"VAULT_TOKEN": "v", "BAO_TOKEN": "b", "BAO_CACERT": caFile,
		}},
		{"/transit", "v eu /v1/transit/keys", "eu", "eu/transit", map[string]string{
			"VAULT_TOKEN": "v", "VAULT_NAMESPACE": "/eu/", "VAULT_CACERT_BYTES": string(ca), "VAULT_RATE_LIMIT": "1000:5",
		}},
	} {
		s, err := open(t, server.URL+row.mount, row.env)
		if err != nil {
			t.Fatalf("%v: %v", row.env, err)
		}
		if got, err := s.names(t.Context()); !slices.Equal(got, []string{row.request}) {
			t.Errorf("the server got %q (%v), want %q", got, err, row.request)
		}
		if id := "vault:c1/" + row.id + "/keys/k"; s.Folder() != row.folder || s.keyID("k") != id {
			t.Errorf("got %q and %q, want %q and %q", s.Folder(), s.keyID("k"), row.folder, id)
		}
	}
}

func TestOnlyAStandbysRedirectIsFollowed(t *testing.T) {
	active := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = fmt.Fprintf(w, `{"data": {"keys": [%q]}}`, r.Header.Get("X-Vault-Token"))
	}))
	defer active.Close()
	for _, row := range []struct {
		start    func(http.Handler) *httptest.Server
		status   int
		followed bool
	}{
		{httptest.NewServer, http.StatusTemporaryRedirect, true},
		{httptest.NewServer, http.StatusFound, false},
		{httptest.NewTLSServer, http.StatusTemporaryRedirect, false}, // the token would leave TLS
	} {
		standby := row.start(serve(t, healthy, func(w http.ResponseWriter, r *http.Request) {
			http.Redirect(w, r, active.URL+r.URL.RequestURI(), row.status)
		}))
		s, err := open(t, standby.URL+"/transit", map[string]string{"VAULT_TOKEN": "v", "VAULT_SKIP_VERIFY": "true"})
		if err != nil {
			t.Fatal(err)
		}
		if got, err := s.names(t.Context()); slices.Equal(got, []string{"v"}) != row.followed || (err == nil) != row.followed {
			t.Errorf("%s, %d: got %q and %v", standby.URL, row.status, got, err)
		}
		standby.Close()
	}
}

func TestAListThatIsCutShortIsContinued(t *testing.T) {
	server := httptest.NewServer(serve(t, healthy, func(w http.ResponseWriter, r *http.Request) {
		if next, more := map[string]string{"": "a", "a": "b", "b": "c"}[r.URL.Query().Get("after")]; more {
			_, _ = fmt.Fprintf(w, `{"data": {"keys": [%q]}}`, next)
		} else {
			http.Error(w, `{"errors": []}`, http.StatusNotFound)
		}
	}))
	defer server.Close()
	s, err := open(t, server.URL+"/transit", map[string]string{"VAULT_TOKEN": "v"})
	if err != nil {
		t.Fatal(err)
	}
	if got, err := s.names(t.Context()); !slices.Equal(got, []string{"a", "b", "c"}) {
		t.Errorf("got %q and %v", got, err)
	}
}
