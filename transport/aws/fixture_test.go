package aws_test

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/transport/aws"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// fixture is a cluster of two nodes, and the user shop, who calls the follower with an AWS credential.
type fixture struct {
	*testing.T
	cluster *transporttest.Cluster
	admin   *client.Client
	http    *http.Client

	token  *vaultpb.Token
	secret string
	skew   time.Duration       // of the client's clock
	tamper func(*http.Request) // changes a request after it was signed; may be nil
}

// object is one of JSON, whose members have all types.
type object map[string]any

func (o object) text(name string) string { s, _ := o[name].(string); return s }

func (o object) bytes(name string) []byte { return must(base64.StdEncoding.DecodeString(o.text(name))) }

// with returns a copy with more members. A nil value removes one.
func (o object) with(more object) object {
	all := object{}
	for _, from := range []object{o, more} {
		for name, value := range from {
			if all[name] = value; value == nil {
				delete(all, name)
			}
		}
	}
	return all
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func start(t *testing.T) fixture {
	return serve(t, transporttest.Start(t, "n1", "n2"))
}

func serve(t *testing.T, c *transporttest.Cluster) fixture {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(c.CA())
	f := fixture{T: t, cluster: c, admin: c.Client(nil)}
	f.http = &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}
	t.Cleanup(f.http.CloseIdleConnections)
	return f.as(&vaultpb.CreateTokenRequest{Name: "shop"})
}

// as returns the fixture with a new credential.
func (f fixture) as(r *vaultpb.CreateTokenRequest) fixture {
	r.Role = "user"
	secret, reply, err := f.admin.NewAWSCredential(f.Context(), r)
	if err != nil {
		f.Fatal(err)
	}
	f.token, f.secret = reply.GetToken(), secret
	return f
}

// key creates a key, grants shop the actions on it, and returns its id.
func (f fixture) key(name, algorithm string, actions ...string) string {
	made := must(f.admin.CreateKey(f.Context(), &vaultpb.CreateKeyRequest{Name: name, Algorithm: algorithm}))
	if len(actions) > 0 {
		f.grant(&vaultpb.Grant{Who: "shop", Actions: actions, Path: name})
	}
	return made.GetKey().GetId()
}

func (f fixture) grant(g *vaultpb.Grant) {
	must(f.admin.ChangeGrants(f.Context(), &vaultpb.ChangeGrantsRequest{Add: []*vaultpb.Grant{g}}))
}

func (f fixture) change(name string, action vaultpb.KeyAction) {
	unneeded := action == vaultpb.KeyAction_KEY_ACTION_DESTROY
	must(f.admin.ChangeKey(f.Context(), &vaultpb.ChangeKeyRequest{Name: name, Action: action, Reason: "a test", Unneeded: unneeded}))
}

func (f fixture) rotate(name string) {
	must(f.admin.RotateKey(f.Context(), &vaultpb.RotateKeyRequest{Name: name}))
}

// uses lists the usage log once it has a record that until accepts. A node shows records only when they are on its disk.
func (f fixture) uses(key string, until func(*vaultpb.Use) bool) (all []*vaultpb.Use) {
	f.Helper()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(time.Minute); !slices.ContainsFunc(all, until); {
		if now := <-tick.C; now.After(deadline) {
			f.Fatalf("the usage log lacks a record: %v", all)
		}
		all = must(f.admin.ListUses(f.Context(), &vaultpb.ListUsesRequest{Key: key})).GetItems()
	}
	return all
}

func (f fixture) post(service, path, target string, body []byte) (int, object) {
	f.Helper()
	r := must(http.NewRequestWithContext(f.Context(), "POST", "https://"+f.cluster.Server("n2").Addr+path, bytes.NewReader(body)))
	r.Header.Set("Content-Type", "application/json")
	if target != "" {
		r.Header.Set("X-Amz-Target", aws.KMSTarget+target)
	}
	aws.Sign(r, body, service, f.token.GetAccessKeyId(), f.secret, time.Now().Add(f.skew))
	if f.tamper != nil {
		f.tamper(r)
	}
	answer := must(f.http.Do(r))
	defer func() { _ = answer.Body.Close() }()
	text, o := must(io.ReadAll(answer.Body)), object{}
	if err := json.Unmarshal(text, &o); err != nil {
		f.Fatalf("%s%s: %v: %s", path, target, err, text)
	}
	return answer.StatusCode, o
}

// kms calls an operation, and demands an error by its name, or success if that is empty.
func (f fixture) kms(operation string, request object, fails string) object {
	f.Helper()
	status, o := f.post(aws.ServiceKMS, "/", operation, must(json.Marshal(request)))
	want := map[string]int{"": 200, "KMSInternalException": 500}[fails]
	if o.text("__type") != fails || status != want && (want != 0 || status != 400) {
		f.Fatalf("%s: status %d, %v; expected %q", operation, status, o, fails)
	}
	return o
}

// xks demands a status and an error's name. Unless that is what it demands, it asks again after a timeout, which a busy machine causes.
func (f fixture) xks(path string, request object, want int, fails string) object {
	f.Helper()
	for tries := 100; ; tries-- {
		status, o := f.post(aws.ServiceXKS, path, "", must(json.Marshal(request)))
		if status == want && o.text("errorName") == fails {
			return o
		}
		if status != http.StatusServiceUnavailable || tries == 0 {
			f.Fatalf("%s: status %d, %v; expected %d %s", path, status, o, want, fails)
		}
	}
}
