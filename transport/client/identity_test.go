package client_test

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"math/big"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/identity/pki"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// issue signs a certificate with any names, as no cluster would.
func issue(t *testing.T, by *pki.Authority, end time.Time, uris ...string) tls.Certificate {
	t.Helper()
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: end.Add(-2 * time.Hour), NotAfter: end, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
	for _, u := range uris {
		parsed, err := url.Parse(u)
		if err != nil {
			t.Fatal(err)
		}
		template.URIs = append(template.URIs, parsed)
	}
	key := vaulttest.NewKey(t)
	der, err := x509.CreateCertificate(rand.Reader, template, by.Certificate, key.Public(), by.Key)
	if err != nil {
		t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
}

func TestARefusedClientCertificateIsNoOutage(t *testing.T) {
	home := transporttest.Serve(t, vaulttest.Found(t, "n1", "n2"))
	foreign := vaulttest.NewAuthority(t, home.ID)
	ada := "spiffe://" + home.ID + "/administrator/ada"
	for name, c := range map[string]struct {
		certificate tls.Certificate
		says        string
	}{
		"none":    {tls.Certificate{}, "no credential was presented"},
		"expired": {issue(t, foreign, time.Now().Add(-time.Minute), ada), "it expired on"},
		"foreign": {issue(t, foreign, time.Now().Add(time.Hour), ada), "is not recorded in this cluster"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := home.Client(func(cfg *client.Config) { cfg.Certificate = c.certificate }).Status(t.Context(), &vaultpb.StatusRequest{})
			if kind.ExitCode(err) != kind.ExitDenied || !strings.Contains(err.Error(), c.says) {
				t.Fatalf("%s: %v", kind.Of(err), err)
			}
		})
	}
}

func TestOnlyANodeOfTheClusterIsSpokenTo(t *testing.T) {
	home := found(t)
	foreign := vaulttest.NewAuthority(t, home.ID)
	hour, uri := time.Now().Add(time.Hour), "spiffe://"+home.ID+"/"
	good := serve(t, home, signs("n9"))
	for name, c := range map[string]struct {
		certificate tls.Certificate
		says        string
	}{
		"administrator":   {issue(t, home.NodeCA, hour, uri+"administrator/ada"), "that of a administrator, not of a node"},
		"no identity":     {issue(t, home.NodeCA, hour), "has 0 URI names"},
		"two identities":  {issue(t, home.NodeCA, hour, uri+"node/n1", uri+"node/n2"), "has 2 URI names"},
		"nested name":     {issue(t, home.NodeCA, hour, uri+"node/n1/x"), "is not spiffe://CLUSTER/ROLE/NAME"},
		"other scheme":    {issue(t, home.NodeCA, hour, "https://c1/node/n1"), "is not spiffe://CLUSTER/ROLE/NAME"},
		"other cluster":   {issue(t, home.NodeCA, hour, "spiffe://c2/node/n1"), `belongs to cluster "c2", not "` + home.ID + `"`},
		"other authority": {issue(t, foreign, hour, uri+"node/n1"), "unknown authority"},
		"not admitted":    {selfSigned(t, home.Node("n1").Token, home.ID), "have custodians admit it"},
		"expired":         {issue(t, home.NodeCA, time.Now().Add(-time.Minute), uri+"node/n1"), "expired"},
	} {
		t.Run(name, func(t *testing.T) {
			impostor := serveAs(home, listen(t, "127.0.0.1:0"), c.certificate, signs("impostor"))
			alone := connect(home, nil, impostor.Addr)
			_, err := alone.Sign(t.Context(), &vaultpb.SignRequest{Name: "k"})
			if kind.ExitCode(err) != kind.ExitDenied || !strings.Contains(err.Error(), c.says) {
				t.Errorf("%s: %v", kind.Of(err), err)
			}
			if got := signer(t, connect(home, nil, impostor.Addr, good.Addr)); got != "n9" {
				t.Errorf("signed by %s", got)
			}
			if len(impostor.received()) != 0 {
				t.Error("the impostor got a request")
			}
		})
	}
}

// TestANodesCertificateMayBeginLater: a clock was wrong when it was signed, or this machine's is now.
func TestANodesCertificateMayBeginLater(t *testing.T) {
	home := found(t)
	node := serveAs(home, listen(t, "127.0.0.1:0"), issue(t, home.NodeCA, time.Now().Add(11*24*time.Hour), "spiffe://"+home.ID+"/node/n1"), signs("n1"))
	if got := signer(t, connect(home, nil, node.Addr)); got != "n1" {
		t.Errorf("signed by %s", got)
	}
}

// selfSigned is what a node shows that has no certificate yet.
func selfSigned(t *testing.T, token hsm.Token, clusterID string) tls.Certificate {
	t.Helper()
	c, err := cluster.NewCertificate(clusterID, "n1", token.Identity())
	if err != nil {
		t.Fatal(err)
	}
	return *c
}

func TestThePinnedClusterWins(t *testing.T) {
	home := found(t)
	n1 := serve(t, home, signs("n1"))
	pinned := connect(home, func(cfg *client.Config) { cfg.ClusterID = "c2" }, n1.Addr)
	if _, err := pinned.Sign(t.Context(), &vaultpb.SignRequest{Name: "k"}); kind.Of(err) != kind.Unauthenticated {
		t.Errorf("%s: %v", kind.Of(err), err)
	}
}

// TestOlderTLSIsNoNode: the error says what is wrong, and the next address is tried.
func TestOlderTLSIsNoNode(t *testing.T) {
	home := found(t)
	good := serve(t, home, signs("n9"))
	l, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{
		Certificates: []tls.Certificate{home.Node("n1").Certificate}, MaxVersion: tls.VersionTLS12, NextProtos: []string{"h2"},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				_, _ = conn.Read(make([]byte, 1)) // the handshake fails
			}()
		}
	}()
	old := l.Addr().String()
	_, err = connect(home, nil, old).Sign(t.Context(), &vaultpb.SignRequest{Name: "k"})
	if kind.Of(err) != kind.Unauthenticated || kind.ExitCode(err) != kind.ExitDenied || !strings.Contains(err.Error(), "does not speak TLS 1.3") {
		t.Errorf("%s: %v", kind.Of(err), err)
	}
	if got := signer(t, connect(home, nil, old, good.Addr)); got != "n9" {
		t.Errorf("signed by %s", got)
	}
}

// TestAWitnessIsPassedOver: it shows a certificate that nobody has signed. The next node answers; alone it says what it is.
func TestAWitnessIsPassedOver(t *testing.T) {
	home := found(t)
	own, err := cluster.NewCertificate(home.ID, "w", vaulttest.NewKey(t))
	if err != nil {
		t.Fatal(err)
	}
	witness := serveAs(home, listen(t, "127.0.0.1:0"), *own, signs("w"))
	if got := signer(t, connect(home, nil, witness.Addr, serve(t, home, signs("n1")).Addr)); got != "n1" {
		t.Errorf("signed by %s", got)
	}
	_, err = connect(home, nil, witness.Addr).Status(t.Context(), &vaultpb.StatusRequest{})
	if kind.ExitCode(err) != kind.ExitDenied || !strings.Contains(err.Error(), "so it is the witness, or not admitted yet; call another node") {
		t.Errorf("%s: %v", kind.Of(err), err)
	}
}
