package aws_test

import (
	"bytes"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/transport/aws"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

var hello = object{"KeyId": "alias/k", "Plaintext": []byte("hello")}

func TestTwoCredentialsWorkUntilOneIsRevoked(t *testing.T) {
	first := start(t)
	first.key("k", "aes-256-gcm", "user")
	second := first.as(&vaultpb.CreateTokenRequest{Name: "shop"})
	first.kms("Encrypt", hello, "")
	second.kms("Encrypt", hello, "")
	must(first.admin.RevokeToken(t.Context(), &vaultpb.RevokeTokenRequest{Id: first.token.GetId()}))
	first.kms("Encrypt", hello, "UnrecognizedClientException")
	first.xks(health, metadata, 401, "AuthenticationFailedException")
	second.kms("Encrypt", hello, "")
	must(first.admin.RevokeCertificate(t.Context(), &vaultpb.RevokeCertificateRequest{Role: "user", Name: "shop"}))
	second.kms("Encrypt", hello, "UnrecognizedClientException")
}

func TestACredentialHasTheLimitsOfAToken(t *testing.T) {
	f := start(t)
	f.key("k", "aes-256-gcm", "user")
	f.as(&vaultpb.CreateTokenRequest{Name: "shop", Networks: []string{"10.0.0.0/8"}}).kms("Encrypt", hello, "UnrecognizedClientException")
	f.as(&vaultpb.CreateTokenRequest{Name: "shop", Keys: []string{"other"}}).kms("Encrypt", hello, "NotFoundException")
	f.as(&vaultpb.CreateTokenRequest{Name: "shop", Keys: []string{"k"}, Networks: []string{"127.0.0.0/8"}}).kms("Encrypt", hello, "")
}

func TestSignaturesAreChecked(t *testing.T) {
	f := start(t)
	f.key("k", "aes-256-gcm", "user")
	f.kms("Encrypt", hello, "")
	header := func(name, old, changed string) func(*http.Request) {
		return func(r *http.Request) { r.Header.Set(name, strings.Replace(r.Header.Get(name), old, changed, 1)) }
	}
	const wrong, incomplete = "InvalidSignatureException", "IncompleteSignatureException"
	for _, test := range []struct {
		fails  string
		tamper func(*http.Request)
	}{
		{"MissingAuthenticationTokenException", func(r *http.Request) { r.Header.Del("Authorization") }},
		{"UnrecognizedClientException", header("Authorization", f.token.GetAccessKeyId(), warrant.AccessKeyID(strings.Repeat("41", 16)))},
		{"UnrecognizedClientException", header("Authorization", "Credential=", "Credential=Invalid")},
		{wrong, header("X-Amz-Target", "Encrypt", "Decrypt")},
		{wrong, header("Authorization", "/conclave/", "/eu-west-1/")},
		{wrong, func(r *http.Request) { r.Host = "elsewhere" }},
		{wrong, func(r *http.Request) { r.Body, r.ContentLength = io.NopCloser(strings.NewReader("{}")), 2 }},
		{incomplete, header("Authorization", ";x-amz-target", "")},
		{incomplete, header("Authorization", "host;", "")},
		{incomplete, header("Authorization", "host;", "host;host;")},
		{incomplete, header("Authorization", "/kms/", "/"+aws.ServiceXKS+"/")},
		{incomplete, header("Authorization", "Signature=", "Signature=00")},
		{incomplete, header("Authorization", "AWS4-HMAC-SHA256", "Bearer")},
		{incomplete, header("X-Amz-Date", "2", "1")},
		{incomplete, func(r *http.Request) { r.URL.RawQuery = "a=b" }},
	} {
		f.tamper = test.tamper
		f.kms("Encrypt", hello, test.fails)
	}
	f.tamper = nil
	for skew, fails := range map[time.Duration]string{-time.Hour: wrong, 10 * time.Minute: wrong, 2 * time.Minute: "", -2 * time.Minute: ""} {
		f.skew = skew
		f.kms("Encrypt", hello, fails)
	}
	f.skew, f.secret = 0, warrant.NewAWSSecret()
	f.kms("Encrypt", hello, wrong)
	f.uses("", func(u *vaultpb.Use) bool {
		return u.GetDoor() == "aws-kms" && u.GetCredential() == f.token.GetId() && strings.Contains(u.GetReason(), "not match")
	})
}

func TestASecretIsNeitherStoredNorABearerToken(t *testing.T) {
	f := start(t)
	f.key("k", "aes-256-gcm", "user")
	f.kms("Encrypt", hello, "")
	node := f.cluster.Node("n2")
	record := node.Replica.State().CertificateRecord(f.token.GetId())
	if len(record.Token.Sealed) == 0 || bytes.Contains(record.Token.Sealed, []byte(f.secret)) {
		t.Errorf("the record is %+v", record.Token)
	}
	if _, err := f.admin.Decrypt(t.Context(), &vaultpb.DecryptRequest{Name: string(fsm.CredentialKey),
		Ciphertext: record.Token.Sealed}); kind.Of(err) != kind.Denied {
		t.Errorf("an administrator decrypts it: %v", err)
	}
	secret, hash := warrant.NewSecret()
	both := &vaultpb.CreateTokenRequest{Role: "user", Name: "shop", SecretSha256: hash[:], AwsSecret: secret}
	if _, err := f.admin.CreateToken(t.Context(), both); kind.Of(err) != kind.InvalidArgument {
		t.Errorf("a credential with the hash of a token: %v", err)
	}
	must(f.admin.Seal(t.Context(), &vaultpb.SealRequest{}))
	f.kms("Encrypt", hello, "KMSInternalException")
	for node.AWS.Opened(f.token.GetId()) != nil { // the node forgets it when it next looks at its state
		f.kms("Encrypt", hello, "KMSInternalException")
	}
}

func TestCredentialsNeedFeatureLevel2(t *testing.T) {
	c := transporttest.Serve(t, vaulttest.StartAtLevel(t, 1))
	_, _, err := c.Client(nil).NewAWSCredential(t.Context(), &vaultpb.CreateTokenRequest{Role: "user", Name: "shop"})
	if kind.Of(err) != kind.Unsupported || c.Nodes()[0].Replica.State().KeyRecord(fsm.CredentialKey) != nil {
		t.Errorf("at level 1: %v", err)
	}
}
