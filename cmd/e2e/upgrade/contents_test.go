package upgrade_test

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"
	"strings"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// contents are what the released program stored in a cluster.
type contents struct {
	*cluster
	client  shell // checks them; operators upgrade it after the nodes
	proofs  map[string]proof
	request string              // is open, with one of two approvals
	listed  map[string]document // by command, as the released command line printed them

	hadOutage bool // all nodes were stopped after the listings were taken
}

// document is decoded JSON. Its values have no type, so that fields which this test does not know are compared too.
type document = map[string]any

// listings show what the load does not change.
var listings = []string{
	"key list --prefix kept", "class show guarded", "grant list", "group list", "request list",
	"client-cert list", "token list", "ca certificates pki/servers",
}

// states names a key for each state that can be reached without waiting for a day.
var states = []string{"pre-active", "suspended", "deactivated", "compromised", "destroy-scheduled"}

// fill uses the released program alone. Mandatory are the algorithms that the token must support; the others are skipped if it does not.
func fill(c *cluster, mandatory []string) *contents {
	c.t.Helper()
	s := &contents{cluster: c, client: c.old, proofs: map[string]proof{}, listed: map[string]document{}}
	c.write("message", string(message))
	var supported []string
	for _, algorithm := range algorithms {
		r := c.old.run("key create kept/" + algorithm + " --algorithm " + algorithm)
		switch {
		case r.Code == 0:
			supported = append(supported, algorithm)
			s.remember("kept/"+algorithm, algorithm)
		case r.Code != kind.ExitUsage || slices.Contains(mandatory, algorithm):
			c.t.Fatalf("creating a key of %s: exit %d\n%s", algorithm, r.Code, r.Stderr)
		}
	}
	c.t.Logf("algorithms: %s", supported)
	s.fillStates()
	s.fillRights()
	s.fillApprovals()
	s.fillCA()
	if c.release.Level >= 2 {
		s.fillLevel2()
	}
	if c.release.Level >= 3 {
		s.fillLevel3()
	}
	if c.release.Level >= 4 {
		s.fillLevel4()
	}
	if c.release.Level >= 5 {
		s.fillLevel5()
	}
	if c.release.Level >= 6 {
		s.fillLevel6()
	}
	if c.release.Level >= 7 {
		s.fillLevel7()
	}

	c.old.ok("ceremony rotate-master --batch --reason test --identity dev-secrets/carol.custodian " + custodians)
	c.old.ok("ceremony retire-master --backup released.backup")
	for _, algorithm := range supported { // so keys have one version that was rewrapped, and one made under the new master
		if !strings.HasPrefix(algorithm, "rsa") { // which takes seconds to generate
			c.old.ok("key rotate kept/" + algorithm)
			s.remember("kept/"+algorithm, algorithm)
		}
	}
	c.old.ok(`
		encrypt kept/aes-256-gcm --envelope --in message --out released.envelope
		log checkpoint --out released.note`)
	for _, command := range listings {
		s.listed[command] = decode[document](c.old, command)
		if items, isList := s.listed[command]["items"].([]any); isList && len(items) == 0 {
			c.t.Fatalf("%s lists nothing", command)
		}
	}
	return s
}

func (s *contents) remember(name, algorithm string) {
	s.t.Helper()
	p, err := use(s.t.Context(), s.api, name, algorithm)
	if err != nil {
		s.t.Fatalf("using %s: %v", name, err)
	}
	s.proofs[fmt.Sprintf("%s (result %d)", name, len(s.proofs))] = p
}

func (s *contents) fillStates() {
	s.old.ok(`
		key create kept/pre-active --algorithm aes-256-gcm --activate-at 2099-01-01T00:00:00Z
		key create kept/suspended --algorithm aes-256-gcm --label team=a --description paused
		key create kept/deactivated --algorithm aes-256-gcm
		key create kept/compromised --algorithm aes-256-gcm
		key create kept/destroy-scheduled --algorithm aes-256-gcm
		key create kept/limited --algorithm ecdsa-p256
		key create resumed --algorithm aes-256-gcm`)
	s.remember("kept/deactivated", "aes-256-gcm")
	s.old.ok(`
		encrypt resumed --in message --out resumed.ciphertext
		key suspend resumed --reason test
		key suspend kept/suspended --reason test
		key deactivate kept/deactivated --reason test
		key revoke kept/compromised --reason key-compromise --occurred 2026-01-02T03:04:05Z
		key deactivate kept/destroy-scheduled --reason test
		key destroy kept/destroy-scheduled
		key limit kept/limited --ops 1 --exact
		sign kept/limited --in message`)
	for _, state := range states {
		if got := s.old.ok("key show kept/" + state + " --field state"); got != state {
			s.t.Fatalf("kept/%s is %s", state, got)
		}
	}
}

func (s *contents) fillRights() {
	s.old.ok(`
		client-cert issue --role user --name app
		client-cert issue --role user --name revoked
		token create --name batch --ttl 7d --out batch.token
		grant app sign kept
		grant revoked sign kept
		grant batch sign kept/ecdsa-p256
		deny app sign kept/rsa-2048 --reason test`)
	s.old.as("revoked").ok("sign kept/ecdsa-p256 --in message")
	s.old.ok("client-cert revoke --role user --name revoked --reason test")
}

func (s *contents) fillApprovals() {
	s.old.ok(`
		client-cert issue --role user --name officer1
		client-cert issue --role user --name officer2
		group add officers officer1 officer2
		class create guarded --approval deactivate:2:officers
		key create kept/approved --algorithm aes-256-gcm --class guarded
		key create kept/waiting --algorithm aes-256-gcm --class guarded`)
	s.complete(s.old, s.open("kept/approved"), "kept/approved")
	s.request = s.open("kept/waiting")
}

// open asks for a deactivation that needs two approvals, and gives it one.
func (s *contents) open(key string) (request string) {
	s.t.Helper()
	request = strings.Split(s.old.exits(5, "nothing was done yet", "key deactivate "+key+" --reason test -o json").Stdout, `"`)[3]
	s.old.as("officer1").ok("request approve " + request)
	return request
}

// complete gives the second approval, and sees the request executed.
func (s *contents) complete(with shell, request, key string) {
	s.t.Helper()
	with.as("officer2").ok("request approve " + request)
	with.ok("request wait " + request)
	if state := with.ok("key show " + key + " --field state"); state != "deactivated" {
		s.t.Fatalf("%s is %s after its approved deactivation", key, state)
	}
}

func (s *contents) fillCA() {
	s.old.ok(`
		ca create pki/root --subject CN=Root
		ca create pki/servers --parent pki/root --subject CN=Servers --permit dns:example.com
		ca template set pki/servers web --allow dns:*.example.com --usage server --life 30d
		ca chain pki/servers --root --out root.pem
		ca issue pki/servers --template web --name good.example.com --out good
		ca issue pki/servers --template web --name bad.example.com --out bad
		ca revoke pki/servers --certificate bad.crt --cause key-compromise --reason test`)
}

// volatile are the fields of listings that change when keys are used or time passes, and advice that a release may reword.
var volatile = []string{"index", "last_used_at", "encryptions", "encryption_bound", "reserved", "reserved_bytes", "reserved_operations",
	"spent_bytes", "spent_operations", "needed_until", "protected_until", "why"}

// intact checks on every node that results still open and restrictions still hold, and that the listings are unchanged.
func (s *contents) intact() {
	s.t.Helper()
	ctx := s.t.Context()
	for _, n := range s.nodes {
		s.keysOpen(n)
		for _, state := range states {
			_, err := n.api.Encrypt(ctx, &vaultpb.EncryptRequest{Name: "kept/" + state, Plaintext: message})
			if kind.Of(err) != kind.KeyState {
				s.t.Errorf("%s encrypts with a key that is %s: %v", n.ID, state, err)
			}
		}
		cli := s.client.at(n)
		cli.exits(8, "usage limit", "sign kept/limited --in message")
		cli.as("app").ok("sign kept/ecdsa-p256 --in message")
		cli.as("app").exits(4, "", "sign kept/rsa-2048 --in message")
		cli.as("revoked").exits(4, "", "sign kept/ecdsa-p256 --in message")
		cli.ok("sign kept/ecdsa-p256 --in message --token-file batch.token")
		if got := cli.ok("decrypt kept/aes-256-gcm --in released.envelope"); got != string(message) {
			s.t.Errorf("%s decrypts the envelope to %q", n.ID, got)
		}
		if s.release.Level >= 2 {
			s.level2Works(n)
		}
		if s.release.Level >= 3 {
			s.level3Works(n)
		}
		if s.release.Level >= 4 {
			s.level4Works(n)
		}
		if s.release.Level >= 5 {
			s.level5Works(n)
		}
		if s.release.Level >= 6 {
			s.level6Works(n)
		}
		if s.release.Level >= 7 {
			s.level7Works(n)
		}
	}
	ignore := cmpopts.IgnoreMapEntries(func(name string, _ any) bool { return slices.Contains(volatile, name) })
	// The command that a kept version's fate suggests has a flag that releases below level 7 lack.
	withoutNewFlag := cmpopts.AcyclicTransformer("trim", func(text string) string { return strings.TrimSuffix(text, " --unneeded") })
	for command, listed := range s.listed {
		now := decode[document](s.client, command)
		if s.client.program != s.old.program {
			dropAddedFields(now, listed)
		}
		if s.hadOutage {
			s.acceptLaterIssuing(listed, now)
		}
		dropMACRotations(listed)
		dropMACRotations(now)
		if diff := cmp.Diff(listed, now, ignore, withoutNewFlag); diff != "" {
			s.t.Errorf("conclave %s has changed:\n%s", command, diff)
		}
	}
}

// dropMACRotations removes the schedule of HMAC keys from a listing, because only a node of an earlier release has one.
// level7Holds checks that it is gone.
func dropMACRotations(listing document) {
	items, _ := listing["items"].([]any) // any: as JSON is decoded
	for _, item := range items {
		key, _ := item.(document)
		if algorithm, _ := key["algorithm"].(string); strings.HasPrefix(algorithm, "hmac-") {
			delete(key, "next_rotation_at")
			delete(key, "steps")
			delete(key, "skipped_controls")
		}
	}
}

// dropAddedFields removes the fields that a newer command line prints, and an older one does not know.
func dropAddedFields(newer, older any) { // any: as JSON is decoded
	switch newer := newer.(type) {
	case document:
		known, _ := older.(document)
		for name, value := range newer {
			if was, has := known[name]; has {
				dropAddedFields(value, was)
			} else {
				delete(newer, name)
			}
		}
	case []any:
		known, _ := older.([]any)
		for i := range min(len(newer), len(known)) {
			dropAddedFields(newer[i], known[i])
		}
	}
}

func (s *contents) keysOpen(n *node) {
	s.t.Helper()
	for name, check := range s.proofs {
		if err := check(s.t.Context(), n.api); err != nil {
			s.t.Errorf("%s on %s: %v", name, n.ID, err)
		}
	}
}

// continued finishes what the release left open: the request, the suspension, and the CA's work.
func (s *contents) continued() {
	s.t.Helper()
	s.complete(s.new, s.request, "kept/waiting")
	s.new.exits(8, "suspended", "decrypt resumed --in resumed.ciphertext")
	if got := s.new.ok("key resume resumed --reason test\ndecrypt resumed --in resumed.ciphertext"); got != string(message) {
		s.t.Errorf("the resumed key decrypts to %q", got)
	}
	s.new.ok(`
		ca issue pki/servers --template web --name later.example.com --out later
		ca crl pki/servers --out servers.crl`)
	chain, roots, issuers := s.certificates("later.crt"), x509.NewCertPool(), x509.NewCertPool()
	roots.AddCert(s.certificates("root.pem")[0])
	issuers.AddCert(chain[1])
	_, err := chain[0].Verify(x509.VerifyOptions{DNSName: "later.example.com", Roots: roots, Intermediates: issuers})
	must(s.t, err)
	der := []byte(read(s.t, s.dir, "servers.crl"))
	if block, _ := pem.Decode(der); block != nil {
		der = block.Bytes
	}
	crl, err := x509.ParseRevocationList(der)
	must(s.t, err)
	must(s.t, crl.CheckSignatureFrom(chain[1]))
	revoked := crl.RevokedCertificateEntries
	if len(revoked) != 1 || revoked[0].SerialNumber.Cmp(s.certificates("bad.crt")[0].SerialNumber) != 0 {
		s.t.Errorf("the CRL lists %v", revoked)
	}
}

func (s *contents) certificates(file string) (all []*x509.Certificate) {
	s.t.Helper()
	for block, rest := pem.Decode([]byte(read(s.t, s.dir, file))); block != nil; block, rest = pem.Decode(rest) {
		certificate, err := x509.ParseCertificate(block.Bytes)
		must(s.t, err)
		all = append(all, certificate)
	}
	return all
}
