package tang_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"syscall"
	"testing"

	"github.com/conclave-vault/conclave/interop/rig"
)

// impostor returns a URL that answers every request with the advertisement of another machine's keys.
func impostor(t *testing.T, c *rig.Cluster) string {
	advertisement := c.Run(t, `curl -fsS "$(conclave tang show laptop --field url)/adv"`)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, advertisement) }))
	t.Cleanup(server.Close)
	return server.URL + "/tang/db1"
}

// TestClevis follows the guide on a cluster with PKCS #11 nodes, with a LUKS2 header in a file.
func TestClevis(t *testing.T) {
	if !rig.Isolated(t) {
		return
	}
	c := rig.StartWithClock(t, "--hsm softhsm,soft,softhsm")
	page := c.Page(t, "storage.md#tang", "10.1.2.0/24", "127.0.0.0/8", "/dev/sda3", "disk.img")
	c.Run(t, "export PATH=$PATH:/sbin CURL_CA_BUNDLE=$CONCLAVE_CACERT")

	c.Run(t, "conclave tang create laptop -o json >laptop.json")
	for i := range c.Nodes {
		roundTrip := fmt.Sprintf(`echo secret | clevis encrypt tang "$(jq '{url: .urls[%d], thp}' laptop.json)" | clevis decrypt`, i)
		if got := c.Run(t, "for i in 1 2 3 4; do "+roundTrip+"; done"); got != strings.Repeat("secret\n", 4) {
			t.Errorf("at the API port of node %d: %q", i, got)
		}
	}

	settings := page.Take("yaml")
	c.Configure(t, func(rig.Node) string {
		address := fmt.Sprint("127.0.0.1:", rig.Port(t))
		return strings.NewReplacer("0.0.0.0:7500", address, "n1.example.com:7500", address).Replace(settings)
	}, c.Nodes...)
	c.Run(t, "unset CURL_CA_BUNDLE")
	page.Next("tang create")
	for _, path := range []string{"/api/v1/status", "/v1/sys/health", "/console/", "/metrics", "/kms/xks/v1/health"} {
		if got := c.Run(t, `curl -s -o /dev/null -w '%{http_code}' "$(jq -r .url db1.json | cut -d/ -f1-3)`+path+`"`); got != "404" {
			t.Errorf("the plain port answers %s with %s", path, got)
		}
	}
	c.Run(t, "printf offline >passphrase; truncate -s 32M disk.img")
	c.Run(t, "cryptsetup luksFormat -q --type luks2 --pbkdf pbkdf2 --pbkdf-force-iterations 1000 disk.img passphrase")
	const unlock = "clevis luks pass -d disk.img -s 1 | cryptsetup open --test-passphrase disk.img"
	bind, edit := page.Take(""), page.Take("")
	c.Run(t, "cp db1.json real.json")
	for _, commands := range []string{bind, edit} {
		c.Run(t, fmt.Sprintf(`jq '.url = "%[1]s" | .urls = ["%[1]s"]' real.json >db1.json; sha256sum disk.img >sum`, impostor(t, c)))
		if said, _ := c.Try("set +e\n" + commands + "\necho; sha256sum -c sum"); !strings.Contains(said, "disk.img: OK") {
			t.Fatalf("the disk was bound to keys with another thumbprint by:\n%s\n%s", commands, said)
		}
		if c.Run(t, "cp real.json db1.json"); commands == bind {
			c.Run(t, `jq '.urls = [.url]' real.json >db1.json`) // as if the other nodes joined later
		}
		c.Run(t, commands)
	}
	if urls := c.Run(t, "clevis luks list -d disk.img"); strings.Count(urls, "/tang/db1") != len(c.Nodes) {
		t.Errorf("the disk lacks a node after the update: %s", urls)
	}
	page.Next("key suspend")
	c.Run(t, unlock)

	c.Run(t, "conclave tang update db1 --from 10.7.0.0/24")
	c.Refuses(t, unlock)
	page.Next("tang update")
	c.Run(t, unlock)

	c.Run(t, "cp disk.img bound-before.img")
	page.Next("key rotate")
	c.Run(t, unlock)
	c.Run(t, strings.ReplaceAll(unlock, "disk.img", "bound-before.img"))
	c.Run(t, "conclave key compromise tang/db1 --version 1 --reason test")
	c.Refuses(t, strings.ReplaceAll(unlock, "disk.img", "bound-before.img"))

	c.Run(t, "conclave key rotate tang/db1/advertisement")
	c.Run(t, `echo secret | clevis encrypt tang "$(jq '{url, thp}' db1.json)" | clevis decrypt`) // with the earlier thumbprint

	c.Run(t, "cp disk.img backup.img; conclave key rotate tang/db1")
	boot := func(image string) error {
		_, err := c.Try(strings.ReplaceAll(unlock, "disk.img", image))
		return err
	}
	c.Retire(t, c.Page(t, "storage.md"), rig.OldData{
		Kind: rig.TangKey, Key: "tang/db1", Version: 2, Dependant: "disks that are bound to it",
		Read:       func() error { return boot("disk.img") },
		ReadBackup: func() error { return boot("backup.img") },
		Reencrypt:  func() { c.Run(t, "clevis luks regen -q -d disk.img -s 1") },
	})

	down := c.Nodes[0]
	if down == c.Leader(t) {
		down = c.Nodes[1]
	}
	down.Signal(t, syscall.SIGKILL)
	c.Run(t, unlock)
}
