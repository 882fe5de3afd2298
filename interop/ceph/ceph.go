// Package ceph runs a small Ceph with an S3 gateway, from the packages that scripts/packages.sh has unpacked.
package ceph

import (
	"crypto/hmac"
	"crypto/sha1"
	_ "embed"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/interop/rig"
)

//go:embed ceph.conf
var conf string

// Gateway is an S3 gateway.
type Gateway struct {
	url     string
	shell   *rig.Shell
	process *rig.Process
}

// Start runs Ceph until the test ends. settings are added to the gateway's section of ceph.conf.
func Start(t *testing.T, s *rig.Shell, settings string) *Gateway {
	unpacked := rig.Root() + "/.cache/debian"
	libraries, _ := filepath.Glob(unpacked + "/usr/lib/*/rados-classes")
	if len(libraries) != 1 {
		t.Fatal("Ceph is not unpacked: run ./scripts/test.sh radosgw")
	}
	lib, monitor, s3 := filepath.Dir(libraries[0]), fmt.Sprint(rig.Port(t)), fmt.Sprint(rig.Port(t))
	values := map[string]string{"DIR": s.Dir, "LIB": lib, "MON_PORT": monitor, "S3_PORT": s3}
	text := os.Expand(conf, func(name string) string { return values[name] }) + settings
	if err := os.WriteFile(filepath.Join(s.Dir, "ceph.conf"), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	s.Run(t, fmt.Sprintf(`export CEPH_CONF=$PWD/ceph.conf PATH=$PATH:%s/usr/bin LD_LIBRARY_PATH=%s
		mkdir mon osd; touch keyring
		monmaptool --create --fsid "$(sed -n 's/^fsid = //p' ceph.conf)" --addv a '[v2:127.0.0.1:%s]' monmap
		ceph-mon -i a --mkfs --monmap monmap`, unpacked, lib, monitor))
	s.Background(t, "exec ceph-mon -i a -d")
	s.Run(t, `/usr/bin/python3 -B -c 'import rados
with rados.Rados(conffile="ceph.conf") as ceph: assert ceph.mon_command("{\"prefix\": \"osd create\"}", b"")[0] == 0'
		ceph-osd -i 0 --mkfs`)
	s.Background(t, "exec ceph-osd -i 0 -f")
	s.Run(t, "radosgw-admin user create --uid test --display-name test --access-key test --secret test")
	g := &Gateway{url: "http://127.0.0.1:" + s3, shell: s}
	g.start(t)
	t.Cleanup(func() {
		if log := g.process.Output(); t.Failed() {
			t.Logf("the end of the gateway's log:\n%s", log[max(0, len(log)-3000):])
		}
	})
	return g
}

func (g *Gateway) start(t *testing.T) {
	g.process = g.shell.Background(t, "exec radosgw -d")
	rig.Eventually(t, "the gateway", func() error { _, err := g.shell.Try("curl -sS " + g.url); return err })
}

// Restart replaces the gateway's process. The OSD, which has the objects, keeps running.
func (g *Gateway) Restart(t *testing.T) {
	g.process.Stop()
	g.start(t)
}

// S3 sends a request with S3's signature version 2, and returns the status and the body. headers are x-amz- lines in sorted order.
func (g *Gateway) S3(t *testing.T, method, path, body string, headers ...string) string {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, g.url+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range headers {
		name, value, _ := strings.Cut(line, ":")
		req.Header.Set(name, value)
	}
	date, mac := time.Now().UTC().Format(http.TimeFormat), hmac.New(sha1.New, []byte("test"))
	mac.Write([]byte(strings.Join(slices.Concat([]string{method, "", "", date}, headers, []string{path}), "\n")))
	req.Header.Set("Date", date)
	req.Header.Set("Authorization", "AWS test:"+base64.StdEncoding.EncodeToString(mac.Sum(nil)))
	answer, err := new(http.Transport).RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = answer.Body.Close() }()
	content, err := io.ReadAll(answer.Body)
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("%d %s", answer.StatusCode, content)
}
