package aws_test

import (
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
	"github.com/conclave-vault/conclave/interop/rig"
)

func says(t *testing.T, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) {
		t.Errorf("%q is not in:\n%s", want, got)
	}
}

// endpoint is a cluster behind a balancer, with the key shop/orders and the environment of the guide's first block.
type endpoint struct {
	*rig.Cluster
	url string
}

func setUp(t *testing.T) (endpoint, *manualtest.Page) {
	c := rig.Start(t)
	e, page := endpoint{c, c.Balancer(t)}, manualtest.Excerpt(t, "aws.md#aws-kms", "", "key create shop/sops")
	e.play(t, page.Take(""))
	return e, page
}

func (e endpoint) play(t *testing.T, commands string) string {
	t.Helper()
	out, err := e.Play(strings.ReplaceAll(commands, "conclave.example.com:8200", strings.TrimPrefix(e.url, "https://")))
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// only is setUp for a test that does not run the rest of the guide's first part.
func only(t *testing.T) endpoint {
	e, page := setUp(t)
	page.Script()
	return e
}

func TestTheAWSCLIAndBoto3(t *testing.T) {
	t.Parallel()
	if !rig.Isolated(t) {
		return
	}
	e, page := setUp(t)
	says(t, e.play(t, page.Take("")), "order 4711")
	e.Run(t, "conclave key create shop/signer --algorithm rsa-2048; conclave key create shop/mac --algorithm hmac-sha256")
	e.Run(t, "/usr/bin/python3 "+filepath.Join(rig.Root(), "interop/aws/testdata/boto.py")+" "+e.url)
	e.Run(t, "openssl dgst -sha256 -sigopt rsa_padding_mode:pss -keyform DER -verify signer.der -signature m.sig m")

	e.Run(t, "cp shop.credentials first.credentials")
	e.play(t, page.Take(""))
	list := "aws kms list-aliases --endpoint-url " + e.url
	says(t, e.Run(t, list), "alias/shop/orders")
	says(t, e.Refuses(t, "AWS_SHARED_CREDENTIALS_FILE=first.credentials "+list), "UnrecognizedClientException")

	mac := func() string {
		return e.Run(t, `/usr/bin/python3 -c 'import boto3; print(boto3.client("kms", endpoint_url="`+e.url+`").generate_mac(
			KeyId="alias/shop/mac", Message=b"ada", MacAlgorithm="HMAC_SHA_256")["Mac"].hex())'`)
	}
	stored := mac()
	if e.Run(t, "conclave key rotate shop/mac"); mac() == stored {
		t.Error("a rotation does not change the MAC")
	}
	e.play(t, page.Script())
	says(t, mac(), stored)
	if k := e.Run(t, "conclave key show shop/mac"); strings.Contains(k, "next_rotation") {
		t.Errorf("a key of the class standard will be rotated:\n%s", k)
	}
}

func TestTheGoSDK(t *testing.T) {
	t.Parallel()
	if !rig.Isolated(t) {
		return
	}
	e := only(t)
	file := strings.Fields(e.Run(t, "awk '/=/ {print $3}' shop.credentials"))
	api := kms.New(kms.Options{ // which, unlike the package config, looks nothing up
		Region: "eu-west-1", BaseEndpoint: &e.url, Credentials: credentials.NewStaticCredentialsProvider(file[0], file[1], ""),
		HTTPClient: &http.Client{Transport: &http.Transport{TLSClientConfig: e.TLS(t)}},
	})
	alias := aws.String("alias/shop/orders")
	key, err := api.GenerateDataKey(t.Context(), &kms.GenerateDataKeyInput{KeyId: alias, KeySpec: types.DataKeySpecAes256})
	if err != nil {
		t.Fatal(err)
	}
	e.Failover(t, func() { // each node gives the same ARN
		rig.Eventually(t, "a decryption", func() error {
			opened, err := api.Decrypt(t.Context(), &kms.DecryptInput{CiphertextBlob: key.CiphertextBlob})
			if err == nil && (string(opened.Plaintext) != string(key.Plaintext) || *opened.KeyId != *key.KeyId) {
				t.Errorf("key %s gave another data key than %s", *opened.KeyId, *key.KeyId)
			}
			return err
		})
	})
	_, err = api.Encrypt(t.Context(), &kms.EncryptInput{KeyId: alias, Plaintext: []byte("p"), DryRun: aws.Bool(true)})
	says(t, fmt.Sprint(err), "UnsupportedOperationException: DryRun")
	e.Run(t, "conclave key suspend shop/orders --reason test")
	_, err = api.Decrypt(t.Context(), &kms.DecryptInput{CiphertextBlob: key.CiphertextBlob})
	if _, is := errors.AsType[*types.DisabledException](err); !is {
		t.Errorf("with a suspended key: %v", err)
	}
}

func TestSOPS(t *testing.T) {
	t.Parallel()
	if !rig.Isolated(t, "sops") {
		return
	}
	e := only(t)
	e.Install(t, "sops")
	page := manualtest.Excerpt(t, "aws.md#aws-kms", "key create shop/sops", "key create shop/release")
	says(t, e.play(t, page.Take("")), "password: correct horse")
	if kept := e.Run(t, "cat secrets.yaml"); strings.Contains(kept, "horse") {
		t.Errorf("the file has:\n%s", kept)
	}
	e.Run(t, "conclave key suspend shop/sops --reason test")
	says(t, e.Refuses(t, "sops decrypt secrets.yaml"), "DisabledException")
}

func TestCosign(t *testing.T) {
	t.Parallel()
	if !rig.Isolated(t, "cosign") {
		return
	}
	e := only(t)
	e.Install(t, "cosign")
	e.play(t, manualtest.Excerpt(t, "aws.md#aws-kms", "key create shop/release", "").Take(""))
	says(t, e.Run(t, "cat release.pub"), strings.TrimSpace(e.Run(t, "conclave key public shop/release")))
	e.Refuses(t, "echo changed >release.txt; cosign verify-blob --key release.pub --insecure-ignore-tlog --bundle release.bundle release.txt")
}
