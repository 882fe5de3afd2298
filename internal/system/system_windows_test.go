package system_test

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"testing"

	"github.com/conclave-vault/conclave/internal/system"
)

// TestAWindowsUser in cmd/e2e runs this file under Wine.

func TestTheShellGetsALineAsItWasWritten(t *testing.T) {
	out, err := system.Shell(t.Context(), `echo "a  b"&& exit 3`).Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 3 || string(out) != "\"a  b\"\r\n" {
		t.Errorf("it printed %q: %v", out, err)
	}
}

func TestNoHandleIsTakenForADescriptor(t *testing.T) {
	if _, err := system.Inherited(4, "secret"); err == nil {
		t.Error("descriptor 4 was accepted")
	}
}

func TestTheBrowserGetsTheWholeAddress(t *testing.T) {
	const query = "state=a%20b&scope=openid" // cmd.exe would end the address at the ampersand
	asked := make(chan string, 10)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { asked <- r.URL.RawQuery }))
	defer server.Close()
	if err := system.Browse(server.URL + "/?" + query); err != nil {
		t.Fatal(err)
	}
	if got := <-asked; got != query {
		t.Errorf("the browser asked for %q", got)
	}
}
