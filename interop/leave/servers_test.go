package leave_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
	"github.com/conclave-vault/conclave/interop/rig"
)

type object = map[string]any // any: a JSON object

// transitServer is Conclave, or a server that takes its keys over.
type transitServer struct {
	t          *testing.T
	url, token string
	client     *http.Client
}

// try reads the path if there is no body.
func (s transitServer) try(path string, body object) (object, error) {
	method, content := http.MethodGet, []byte(nil)
	if body != nil {
		method, content = http.MethodPost, checked(json.Marshal(body))
	}
	request := checked(http.NewRequestWithContext(s.t.Context(), method, s.url+"/v1/"+path, bytes.NewReader(content)))
	request.Header.Set("X-Vault-Token", s.token)
	reply, err := s.client.Do(request)
	if err != nil {
		return nil, err
	}
	defer func() { _ = reply.Body.Close() }() // it was only read
	text, err := io.ReadAll(reply.Body)
	if err != nil || reply.StatusCode >= 300 {
		return nil, fmt.Errorf("%s: %s, %v: %s", path, reply.Status, err, text)
	}
	var answer struct{ Data object }
	if len(text) > 0 {
		err = json.Unmarshal(text, &answer)
	}
	return answer.Data, err
}

func (s transitServer) call(path string, body object) object {
	s.t.Helper()
	data, err := s.try(path, body)
	if err != nil {
		s.t.Fatal(err)
	}
	return data
}

// startServer runs a command that listens at ADDRESS.
func startServer(t *testing.T, m machine, command string) transitServer {
	address := fmt.Sprint("127.0.0.1:", rig.Port(t))
	s := transitServer{t, "http://" + address, "only-for-this-test", http.DefaultClient}
	m.Run(t, "export BAO_ADDR="+s.url+" BAO_TOKEN="+s.token+" BAO_DEV_ROOT_TOKEN_ID="+s.token)
	m.Background(t, "exec "+strings.ReplaceAll(command, "ADDRESS", address))
	rig.Eventually(t, command, func() error {
		_, err := s.try("sys/mounts", nil)
		if err != nil && strings.Contains(err.Error(), "no such key") { // a library has no such route
			return nil
		}
		return err
	})
	return s
}

// startLibrary serves the key library of "vault" or "openbao", with the files of a directory in its mount shop.
func startLibrary(t *testing.T, m machine, product, dir string) transitServer {
	program := filepath.Join(programs, "library-"+product)
	build := exec.Command("go", "build", "-tags", product, "-o", program, "./library")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	s := startServer(t, m, program+" ADDRESS")
	for _, file := range checked(filepath.Glob(filepath.Join(m.Dir, dir, "shop/*.transit"))) {
		s.call("shop/restore", object{"backup": string(m.read(dir + "/shop/" + filepath.Base(file)))})
	}
	return s
}

// startOpenBao restores the files of a directory with the manual's commands.
func startOpenBao(t *testing.T, m machine, dir string) transitServer {
	m.write("bao.hcl", []byte("disable_clustering = true\n")) // otherwise it also takes the next port, which is not reserved
	s := startServer(t, m, "bao server -config=bao.hcl -dev -dev-no-store-token -dev-listen-address=ADDRESS")
	_, commands, _ := strings.Cut(manualtest.Markdown(t, "leave.md"), "```sh\n")
	commands, _, _ = strings.Cut(commands, "```")
	m.Run(t, strings.ReplaceAll(commands, "back/", dir+"/"))
	return s
}
