package main

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/custody/backup"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// level2Works uses what a release stored from feature level 2 on, on a node that serves its corpus.
func (s *shell) level2Works() {
	s.walletsSign()
	s.objectsAreFetched()
	s.tangRecovers()
	s.awsCredentialsSign()
}

// ethereumWallets have each signed wallets/pay.json, which sends 4 ether.
var ethereumWallets = []string{"ether", "ether-hd"}

// walletsSign checks each spend in the backup at the time of the backup, because it leaves its window after a year.
// The node must then show what that state has left in the window today.
func (s *shell) walletsSign() {
	then := s.backupState()
	today := then.At(fsm.TimeOf(time.Now()))
	spent := func(state *fsm.State, name string) string {
		return string(state.Wallets().Uses(state.Wallets().Of(fsm.KeyName(name)))[0].Spent)
	}
	for _, name := range ethereumWallets {
		if got := spent(then, name); got != "4" {
			s.t.Errorf("in the backup, %s has spent %s ether", name, got)
		}
		if got, want := strings.TrimSpace(s.run("wallet show "+name+" --field limits.0.spent")), spent(today, name); got != want {
			s.t.Errorf("%s has spent %s ether, want %s", name, got, want)
		}
		s.prints("wallet history -o json "+name, "0x"+strings.Repeat("1", 40))
		// The embedded token's signatures are deterministic.
		s.prints("wallet sign "+name+" --transaction wallets/pay.json", string(s.read("wallets/"+name+".signed")))
	}
	s.prints("wallet address taproot --field address", string(s.read("wallets/taproot.address")))
}

// backupState opens the backup with the shares of two custodians.
func (s *shell) backupState() *fsm.State {
	file, err := backup.Open(s.path("cluster.backup"))
	s.check(err)
	defer func() { s.check(file.Close()) }()
	m := file.Manifest()
	var shares []ceremony.Share
	for _, name := range []string{"alice", "bob"} {
		identity, err := ceremony.LoadIdentity(s.path("custodians/"+name+".identity"), nil)
		s.check(err)
		share, err := identity.Share(m.Rosters[len(m.Rosters)-1])
		s.check(err)
		shares = append(shares, share)
	}
	secret, err := ceremony.Combine(shares, m.Master.Commitments, int(m.Master.Threshold))
	s.check(err)
	key, err := ceremony.BackupKey(secret, m.Cluster, m.Master.Generation, m.Master.IsPostQuantum())
	s.check(err)
	content, err := file.Content(key)
	s.check(err)
	state, err := content.State()
	s.check(err)
	return state
}

// releaseWallets ends the hold that a restore puts on wallets. Their rules name no approvers, so the custodians approve.
func (s *shell) releaseWallets(names []string) {
	const needsApproval = 5
	for _, name := range names {
		id := strings.Split(s.exits(needsApproval, "wallet release "+name+" --reason test -o json"), `"`)[3]
		for _, custodian := range []string{"alice", "bob"} {
			s.run("request approve " + id + " --identity custodians/" + custodian + ".identity")
		}
		s.run("request wait " + id)
	}
}

// objectsAreFetched includes an object that a client has destroyed, and one that is newer than the backup.
func (s *shell) objectsAreFetched() {
	const folder = "kmip/db"
	for _, name := range []string{"generated", "registered", "destroyed", "late"} {
		var want, got vaultpb.FetchObjectReply
		s.check(protojson.Unmarshal(s.read("kmip/"+name+".json"), &want))
		if name == "destroyed" {
			s.prints("kmip list --destroyed -o json", want.GetId())
			s.run("kmip restore " + folder + "/" + want.GetId() + " --reason test")
		}
		s.check(protojson.Unmarshal(s.call(http.MethodPost, "/api/v1/objects/"+want.GetId()+":fetch", []byte("{}")), &got))
		if got.Index = 0; len(want.GetSecret()) == 0 || !proto.Equal(&got, &want) {
			s.t.Errorf("the object %q is %v, and was %v", name, &got, &want)
		}
	}
	s.prints("kmip list -o json "+folder, `"generated"`, `"registered"`, `"destroyed"`, `"late"`)
}

// tangRecovers checks that the machine's keys recover the same point, and sign their advertisement with the key that Clevis has pinned.
func (s *shell) tangRecovers() {
	got := s.call(http.MethodPost, "/tang/db1/rec/"+string(s.read("tang/thumbprint")), s.read("tang/request.json"))
	if want := s.read("tang/reply.json"); !bytes.Equal(got, want) {
		s.t.Errorf("Tang recovers %s, and recovered %s", got, want)
	}
	var signer jose.JSONWebKey // the request is the point of the signing key
	s.check(signer.UnmarshalJSON(s.read("tang/request.json")))
	keys := func(advertisement []byte) string {
		signed, err := jose.ParseSignedJSON(string(advertisement), []jose.SignatureAlgorithm{jose.ES256})
		s.check(err)
		payload, err := signed.Verify(signer)
		s.check(err)
		return string(payload)
	}
	if got, want := keys(s.call(http.MethodGet, "/tang/db1/adv", nil)), keys(s.read("tang/advertisement.json")); got != want {
		s.t.Errorf("Tang advertises %s, and advertised %s", got, want)
	}
}

// awsCredentialsSign holds on any date, although a credential lasts for at most 398 days. A node decrypts the stored secret and checks
// the signature before it looks at the expiry, so a refusal as expired also shows that the secret has opened.
func (s *shell) awsCredentialsSign() {
	plaintext, expired := base64.StdEncoding.EncodeToString(s.read("made/message")), "it expired on"
	s.run("aws credential create --name today --out aws/new.credentials")
	s.run("grant today user data")
	for name, outcomes := range map[string][]string{"new": {plaintext}, "lasting": {plaintext, expired}, "expired": {expired}} {
		id, secret := s.awsCredential(name)
		reply := s.awsDecrypt(id, secret)
		if !slices.ContainsFunc(outcomes, func(outcome string) bool { return strings.Contains(reply, outcome) }) {
			s.t.Errorf("the credential %q gets %s, want one of %q", name, reply, outcomes)
		}
		if reply := s.awsDecrypt(id, secret+"A"); !strings.Contains(reply, "the signature does not match") {
			s.t.Errorf("the credential %q with another secret gets %s", name, reply)
		}
	}
}

var credentialLines = regexp.MustCompile(`aws_access_key_id = (\S+)\s+aws_secret_access_key = (\S+)`)

func (s *shell) awsCredential(name string) (id, secret string) {
	fields := credentialLines.FindSubmatch(s.read("aws/" + name + ".credentials"))
	if fields == nil {
		s.t.Fatalf("aws/%s.credentials has no credential", name)
	}
	return string(fields[1]), string(fields[2])
}

// awsDecrypt sends the stored ciphertext to the AWS KMS API with Signature Version 4, and returns the reply.
func (s *shell) awsDecrypt(id, secret string) string {
	const algorithm, target, headers = "AWS4-HMAC-SHA256", "TrentService.Decrypt", "host;x-amz-date;x-amz-target"
	body, now := s.read("aws/decrypt.json"), time.Now().UTC().Format("20060102T150405Z")
	scope := now[:8] + "/conclave/kms/aws4_request"
	canonical := fmt.Appendf(nil, "POST\n/\n\nhost:%s\nx-amz-date:%s\nx-amz-target:%s\n\n%s\n%x",
		s.addr, now, target, headers, sha256.Sum256(body))
	signature := []byte("AWS4" + secret)
	for _, part := range append(strings.Split(scope, "/"), fmt.Sprintf("%s\n%s\n%s\n%x", algorithm, now, scope, sha256.Sum256(canonical))) {
		mac := hmac.New(sha256.New, signature)
		mac.Write([]byte(part))
		signature = mac.Sum(nil)
	}
	request := s.request(http.MethodPost, "/", body)
	request.Header.Set("Content-Type", "application/x-amz-json-1.1")
	request.Header.Set("X-Amz-Date", now)
	request.Header.Set("X-Amz-Target", target)
	request.Header.Set("Authorization",
		fmt.Sprintf("%s Credential=%s/%s, SignedHeaders=%s, Signature=%x", algorithm, id, scope, headers, signature))
	_, reply := s.send(request)
	return string(reply)
}
