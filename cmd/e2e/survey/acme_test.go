package survey_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/http"
	"strings"
	"sync"

	"golang.org/x/crypto/acme"
	"golang.org/x/net/dns/dnsmessage"
)

const acmeHost = "acme.example.com"

func acmeRows() []row {
	// The server accepts a burst of 1,000 names.
	return []row{{name: "ACME: order a certificate", like: "X.509: sign a request", most: callers, prepare: func(s *server) call {
		if *acmeProgram == "" {
			s.b.Skip("give -survey.acme")
		}
		var records sync.Map
		address, config := s.freeAddress(), &tls.Config{RootCAs: x509.NewCertPool(), ServerName: acmeHost, MinVersion: tls.VersionTLS13}
		s.start(s.userShell(), *acmeProgram, "--authority", s.ca("acme"), "--template", "web", "--name", acmeHost, "--listen", address,
			"--file", "acme.db", "--challenges", "dns-01", "--resolver", s.serveTXT(&records))
		config.RootCAs.AppendCertsFromPEM([]byte(s.run("ca", "chain", "acme", "--root")))
		web := s.newTransport(config)
		web.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}
		c := &acme.Client{Key: clientKey, HTTPClient: &http.Client{Transport: web}, DirectoryURL: "https://" + acmeHost + "/acme/web/directory"}
		s.await(request{web: web, url: c.DirectoryURL, header: http.Header{}})
		_, err := c.Register(s.b.Context(), &acme.Account{}, acme.AcceptTOS)
		check(s.b, err)
		return func(ctx context.Context, _ int) error { return orderByACME(ctx, c, &records) }
	}}}
}

func orderByACME(ctx context.Context, c *acme.Client, records *sync.Map) error {
	name := strings.ToLower(rand.Text()) + ".example.com"
	order, err := c.AuthorizeOrder(ctx, acme.DomainIDs(name))
	if err != nil {
		return err
	}
	authorization, err := c.GetAuthorization(ctx, order.AuthzURLs[0])
	if err != nil {
		return err
	}
	challenge := authorization.Challenges[0]
	records.Store("_acme-challenge."+name+".", must(c.DNS01ChallengeRecord(challenge.Token)))
	if _, err := c.Accept(ctx, challenge); err != nil {
		return err
	}
	key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	csr := must(x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: []string{name}}, key))
	_, _, err = c.CreateOrderCert(ctx, order.FinalizeURL, csr, true)
	return err
}

// serveTXT answers DNS queries on loopback until the row is over, and returns its address.
func (s *server) serveTXT(records *sync.Map) string {
	conn, err := new(net.ListenConfig).ListenPacket(s.b.Context(), "udp", "127.0.0.1:0")
	check(s.b, err)
	var serving sync.WaitGroup
	s.b.Cleanup(func() { _ = conn.Close(); serving.Wait() })
	serving.Go(func() {
		packet := make([]byte, 1500)
		for {
			n, from, err := conn.ReadFrom(packet)
			if err != nil {
				return
			}
			var m dnsmessage.Message
			if m.Unpack(packet[:n]) != nil || len(m.Questions) != 1 {
				continue
			}
			m.Response, m.Authoritative, m.Additionals = true, true, nil
			if text, has := records.Load(m.Questions[0].Name.String()); has {
				header := dnsmessage.ResourceHeader{Name: m.Questions[0].Name, Class: dnsmessage.ClassINET}
				m.Answers = []dnsmessage.Resource{{Header: header, Body: &dnsmessage.TXTResource{TXT: []string{text.(string)}}}}
			}
			_, _ = conn.WriteTo(must(m.Pack()), from) // the resolver asks again
		}
	})
	return conn.LocalAddr().String()
}
