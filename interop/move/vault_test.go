package move_test

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/conclave-vault/conclave/interop/rig"
)

const rootToken = "test-root"

// fields is a JSON object.
type fields map[string]any

func (f fields) text(name string) string {
	text, _ := f[name].(string)
	return text
}

func (f fields) number(name string) int {
	n, _ := f[name].(float64)
	return int(n)
}

func (f fields) bytes(name string) []byte {
	decoded, _ := base64.StdEncoding.DecodeString(f.text(name)) // what is not base64 counts as absent
	return decoded
}

func (f fields) list(name string) (list []fields) {
	items, _ := f[name].([]any)
	for _, item := range items {
		list = append(list, item.(map[string]any))
	}
	return list
}

func must[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

// api is a client of Vault's API, for Vault or for Conclave.
type api struct {
	address, token string
	client         *http.Client
}

func (a api) try(method, path string, body fields) (fields, error) {
	sent, err := json.Marshal(body)
	if err != nil {
		return nil, err
	}
	if body == nil {
		sent = nil
	}
	req, err := http.NewRequest(method, a.address+"/v1/"+path, bytes.NewReader(sent))
	if err != nil {
		return nil, err
	}
	req.Header.Set("X-Vault-Token", a.token)
	response, err := a.client.Do(req)
	if err != nil {
		return nil, err
	}
	defer func() { _ = response.Body.Close() }()
	text, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode/100 != 2 {
		return nil, fmt.Errorf("%s %s: %d %.500s %v", method, path, response.StatusCode, text, err)
	}
	var reply struct{ Data fields }
	if len(text) > 0 {
		err = json.Unmarshal(text, &reply)
	}
	return reply.Data, err
}

func (a api) read(t *testing.T, path string) fields {
	t.Helper()
	return must(a.try(http.MethodGet, path, nil))(t)
}

func (a api) write(t *testing.T, path string, body fields) fields {
	t.Helper()
	return must(a.try(http.MethodPost, path, body))(t)
}

// connect returns a client of the cluster's Vault API that may use every key.
func connect(t *testing.T, c *rig.Cluster) api {
	config := &tls.Config{Certificates: []tls.Certificate{must(tls.LoadX509KeyPair(c.Getenv("CONCLAVE_CERT"), c.Getenv("CONCLAVE_KEY")))(t)}}
	config.RootCAs = x509.NewCertPool()
	config.RootCAs.AppendCertsFromPEM(must(os.ReadFile(c.CACert))(t))
	return api{address: "https://" + c.Nodes[0].API, client: &http.Client{Transport: &http.Transport{TLSClientConfig: config}}}
}

// hook stands between the command and Vault. It passes a request on by calling vault.
type hook func(w http.ResponseWriter, r *http.Request, vault http.Handler)

// vault is a source. The test reaches it directly, and the command through a front with TLS.
type vault struct {
	api
	front, caFile string
	isReal        bool
	hook          atomic.Pointer[hook]
}

func startVault(t *testing.T) *vault {
	v := &vault{api: api{token: rootToken, client: &http.Client{}}, caFile: filepath.Join(t.TempDir(), "vault-ca.crt")}
	if bao, err := exec.LookPath("bao"); err == nil {
		address := fmt.Sprint("127.0.0.1:", rig.Port(t))
		rig.NewShell(t).Background(t,
			"exec "+bao+" server -dev -dev-no-store-token -dev-root-token-id="+rootToken+" -dev-listen-address="+address)
		v.address, v.isReal = "http://"+address, true
		rig.Eventually(t, "OpenBao", func() error {
			_, err := v.try(http.MethodGet, "secret/config", nil) // its start ends with this mount
			return err
		})
	} else {
		t.Log("bao is not on the PATH, so the source is a server on Vault's key library")
		server := httptest.NewServer(newLibrary())
		t.Cleanup(server.Close)
		v.address = server.URL
	}
	quiet := log.New(io.Discard, "", 0) // a killed command ends its connections at any point
	proxy := httputil.NewSingleHostReverseProxy(must(url.Parse(v.address))(t))
	proxy.ErrorLog = quiet
	front := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if h := v.hook.Load(); h != nil {
			(*h)(w, r, proxy)
		} else {
			proxy.ServeHTTP(w, r)
		}
	}))
	front.Config.ErrorLog = quiet
	front.StartTLS()
	t.Cleanup(front.Close)
	v.front = front.URL
	must(0, os.WriteFile(v.caFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: front.Certificate().Raw}), 0o600))(t)
	return v
}

// intercept sets the hook until the test ends. nil removes it.
func (v *vault) intercept(t *testing.T, h hook) {
	if v.hook.Store(nil); h != nil {
		v.hook.Store(&h)
		t.Cleanup(func() { v.hook.Store(nil) })
	}
}

func (v *vault) enable(t *testing.T, mount string) {
	v.write(t, "sys/mounts/"+mount, fields{"type": "transit"})
}

// create makes the key MOUNT/NAME with a number of versions.
func (v *vault) create(t *testing.T, key string, versions int, settings fields) {
	t.Helper()
	v.write(t, route(key, "keys"), settings)
	for range versions - 1 {
		v.write(t, route(key, "keys")+"/rotate", nil)
	}
}

func (v *vault) configure(t *testing.T, key string, settings fields) {
	t.Helper()
	v.write(t, route(key, "keys")+"/config", settings)
}

// trim removes the versions below least.
func (v *vault) trim(t *testing.T, key string, least int) {
	t.Helper()
	v.configure(t, key, fields{"min_decryption_version": least, "min_encryption_version": least})
	v.write(t, route(key, "keys")+"/trim", fields{"min_available_version": least})
}

// snapshot returns the descriptions of all keys in a mount.
func (v *vault) snapshot(t *testing.T, mount string) map[string]fields {
	t.Helper()
	keys := map[string]fields{}
	for _, name := range v.read(t, mount+"/keys?list=true")["keys"].([]any) {
		keys[name.(string)] = v.read(t, fmt.Sprint(mount, "/keys/", name))
	}
	return keys
}

// route turns MOUNT/NAME into the path of an operation.
func route(key, operation string) string { return strings.Replace(key, "/", "/"+operation+"/", 1) }
