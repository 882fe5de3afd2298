package kmip_test

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/transport/kmip/ttlv"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

func TestCBCWithAnObjectForGCMIsLoggedOnce(t *testing.T) {
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = log.Close() })
	nodes := vaulttest.FoundWith(t, func(c *vault.Config) { c.Logger = slog.New(slog.NewTextHandler(log, nil)) })
	nodes.Genesis()
	nodes.Unseal()
	served := transporttest.Serve(t, nodes)
	c := cluster{served, t, served.Client(nil)}
	p := c.delegating("app")
	warnings := func() int {
		text, err := os.ReadFile(log.Name())
		c.ok(text, err)
		return strings.Count(string(text), "registered for GCM is used in CBC")
	}
	object := func(mode ttlv.Item) ttlv.Item {
		return uid(p.activated(p.create(ttlv.Attribute("Cryptographic Parameters", mode))))
	}
	forGCM := object(gcm)
	p.do(ttlv.OpEncrypt, forGCM, gcm, hello)
	p.do(ttlv.OpEncrypt, object(cbc), cbc, hello)
	p.do(ttlv.OpEncrypt, uid(p.activated(p.create())), cbc, hello)
	equal(t, warnings(), 0)
	p.do(ttlv.OpDecrypt, opening(p.do(ttlv.OpEncrypt, forGCM, cbc, hello), cbc)...)
	equal(t, warnings(), 1)
	p.fails(ttlv.CryptographicFailure, ttlv.OpDecrypt, object(gcm), cbc, hello)
	equal(t, warnings(), 2)
}
