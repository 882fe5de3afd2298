package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"syscall"

	"github.com/smallstep/certificates/acme"
	"github.com/smallstep/certificates/authority/provisioner"
)

// parseChallenges reads the value of --challenges.
func parseChallenges(list string) (all []provisioner.ACMEChallenge, _ error) {
	known := []provisioner.ACMEChallenge{provisioner.HTTP_01, provisioner.DNS_01, provisioner.TLS_ALPN_01}
	for name := range strings.SplitSeq(list, ",") {
		challenge := provisioner.ACMEChallenge(strings.TrimSpace(name))
		if !slices.Contains(known, challenge) {
			return nil, fmt.Errorf("%q is not http-01, dns-01 or tls-alpn-01", name)
		}
		all = append(all, challenge)
	}
	return all, nil
}

// parseResolver reads the value of --resolver. It takes no host name, because nothing could resolve it.
func parseResolver(text string) (*net.Resolver, error) {
	server, err := netip.ParseAddrPort(text)
	if err != nil {
		address, err := netip.ParseAddr(text)
		if err != nil {
			return nil, errors.New("give an IP address, with or without a port")
		}
		server = netip.AddrPortFrom(address, 53)
	}
	return &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, server.String())
	}}, nil
}

// maxAnswer is more than the library accepts as a key authorization, so it still notices an answer that is too long.
const maxAnswer = 4 << 10

// validator is the library's client for challenges, with two corrections.
type validator struct{ acme.Client }

// Get reads the answer at once. The library would take an answer that breaks off for its own failure, and leave the challenge pending.
func (v validator) Get(address string) (*http.Response, error) {
	answer, err := v.Client.Get(address)
	if err != nil {
		return nil, err
	}
	body, err := io.ReadAll(io.LimitReader(answer.Body, maxAnswer))
	if _ = answer.Body.Close(); err != nil {
		return nil, &url.Error{Op: "Get", URL: address, Err: err}
	}
	answer.Body = io.NopCloser(bytes.NewReader(body))
	return answer, nil
}

// LookupTxt looks up an absolute name. A record below one of this machine's search domains proves nothing about the name.
func (v validator) LookupTxt(name string) ([]string, error) { return v.Client.LookupTxt(name + ".") }

// UpdateChallenge implements acme.DB. It makes a failure final for the challenge and its authorization, and so for the order
// (RFC 8555 §7.1.6). The library leaves them pending, and clients would poll without end.
func (r *records) UpdateChallenge(ctx context.Context, c *acme.Challenge) error {
	if c.Error == nil {
		return r.DB.UpdateChallenge(ctx, c)
	}
	// The library also validates when a client only reads the challenge, although that client has not said that it is ready (§7.5.1).
	if len(payloadOf(ctx)) == 0 {
		c.Status, c.Error = acme.StatusPending, nil
		return nil
	}
	c.Status, c.Error = acme.StatusInvalid, failure(c)
	r.log.Warn("challenge failed", "type", c.Type, "name", c.Value, "account", c.AccountID, "reason", c.Error.Detail)
	if err := r.DB.UpdateChallenge(ctx, c); err != nil {
		return err
	}
	a, err := r.GetAuthorization(ctx, c.AuthorizationID)
	if err != nil {
		return err
	}
	if err := a.UpdateStatus(ctx, r); err != nil || a.Status != acme.StatusPending { // another challenge may have succeeded
		return err
	}
	a.Status = acme.StatusInvalid
	return r.UpdateAuthorization(ctx, a)
}

// failure says why a challenge failed. It never quotes what a host sent: with a redirect, a client could otherwise read pages that only
// this server can reach.
func failure(c *acme.Challenge) *acme.Error {
	problem := func(kind, detail string) *acme.Error { return &acme.Error{Type: problemPrefix + kind, Detail: detail} }
	target := map[acme.ChallengeType]string{
		acme.HTTP01:    "http://" + net.JoinHostPort(c.Value, "80") + "/.well-known/acme-challenge/" + c.Token,
		acme.DNS01:     "the TXT record _acme-challenge." + c.Value,
		acme.TLSALPN01: net.JoinHostPort(c.Value, "443"),
	}[c.Type]
	cause, wrong := c.Error.Err, hasType(c.Error, acme.ErrorRejectedIdentifierType)
	lookup, inDNS := errors.AsType[*net.DNSError](cause)
	network, inNetwork := errors.AsType[net.Error](cause)
	errno, inSystem := errors.AsType[syscall.Errno](cause)
	switch {
	case wrong && c.Type == acme.TLSALPN01: // the library's text says what the certificate lacks
		return problem("incorrectResponse", target+": "+cause.Error())
	case wrong:
		return problem("incorrectResponse", target+" does not have the value that this challenge expects")
	case inDNS && lookup.IsNotFound:
		return problem("dns", target+": the name was not found in DNS")
	case inDNS:
		return problem("dns", target+": the DNS server failed or did not answer")
	case inNetwork && network.Timeout():
		return problem("connection", target+": the connection timed out")
	case inSystem:
		return problem("connection", target+": "+errno.Error())
	case c.Type == acme.TLSALPN01:
		return problem("tls", target+": the TLS handshake for acme-tls/1 failed")
	case inNetwork:
		return problem("connection", target+": the answer is not valid HTTP, or its address or redirect is not allowed")
	}
	return problem("unauthorized", cause.Error()) // the library's text has the URL and the status code
}
