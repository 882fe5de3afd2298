package transport_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// readable are the methods that an auditor may call. All others of the API, those to come included, are refused him.
var readable = []string{
	"ResolveKey", "ListDependants", "ListCalendar", "ListOwnCredentials", "GetRetirement", "ListKeyNames",
	"GetKey", "ListKeys", "KeyHistory", "GetPublicKey", "GetClass", "ListClasses", "CheckClass", "Status", "ListNodes", "ListCertificates", "ListEvents", "ReadRecords", "TreeHeads", "GetCheckpoint", "ProveKey", "ListUses", "GetAuthority",
	"ListTrusted", "ListTokens", "ListGrants", "ListGrantChanges", "ListGroups", "Explain", "WhoCan", "ReplayUses", "ListApprovals", "ListRequests", "GetRequest", "ListLockdowns", "GetMinutes", "GetSelf",
	"GetIssuer", "ListIssuers", "GetIssued", "ListIssued", "GetPublished", "CheckKeyChange", "ProveEvents",
	"AnalyseIncident", "AnalyseDismissal", "GetMount", "ListMounts",
	"GetWallet", "ListWallets", "GetWalletAddress", "CheckTransaction", "WalletHistory", "GetAddressLists",
	"GetObject", "LocateObjects", "ListPasskeys", "GetObjectFolder",
}

// own are those by which everybody renews or ends his own credentials, and executes his own requests.
var own = []string{
	"IssueCertificate", "RevokeCertificate", "RenewToken", "GetProvider", "Login", "RelayLogin", "ExchangeToken",
	"EnrolFactor", "AddSecurityKey", "VerifyFactor", "ResetFactor", "ExecuteRequest", "OfferCard", "AddPasskey", "RevokePasskeys",
}

// carries reports whether a method only carries other methods' requests: see TestEveryUnaryKeyOperationIsAnItem.
func carries(m protoreflect.MethodDescriptor) bool { return m.Name() == "Batch" }

// eachMethod goes over the methods of the API that answer once, but for those by which everybody renews his own certificate.
func eachMethod(do func(protoreflect.MethodDescriptor)) {
	protoregistry.GlobalFiles.RangeFilesByPackage("conclave.vault.v1", func(f protoreflect.FileDescriptor) bool {
		for i := range f.Services().Len() {
			for j := range f.Services().Get(i).Methods().Len() {
				if m := f.Services().Get(i).Methods().Get(j); !m.IsStreamingServer() && !carries(m) && !slices.Contains(own, string(m.Name())) {
					do(m)
				}
			}
		}
		return true
	})
}

// TestAnAuditorChangesNothing: every method of the API, called by an auditor with something that an administrator could mean.
func TestAnAuditorChangesNothing(t *testing.T) {
	c := transporttest.Start(t)
	admin := c.Client(nil)
	if _, err := admin.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: "k", Algorithm: "ed25519"}); err != nil {
		t.Fatal(err)
	}
	eve := c.Issue(fsm.RoleAuditor, "eve", time.Hour, 0)
	auditor := c.Client(func(cfg *client.Config) { cfg.Certificate = eve })
	before := c.Node("n1").Replica.State().Digest()
	called := 0
	eachMethod(func(m protoreflect.MethodDescriptor) {
		called++
		err := auditor.Invoke(t.Context(), "/"+string(m.Parent().FullName())+"/"+string(m.Name()), plausible(m.Input()), dynamicpb.NewMessage(m.Output()), grpc.StaticMethod())
		if denied := kind.Of(err) == kind.Denied; denied == slices.Contains(readable, string(m.Name())) {
			t.Errorf("%s: %v", m.Name(), err)
		}
	})
	if called < 40 {
		t.Errorf("only %d methods were found", called)
	}
	if c.Node("n1").Replica.State().Digest() != before {
		t.Error("the state is another one")
	}
}

// TestAUserHearsNothingOfOthersKeys: every method of the API, called by a user whom no key names. Neither an answer nor a refusal has a name that he did not give.
func TestAUserHearsNothingOfOthersKeys(t *testing.T) {
	c := transporttest.Start(t)
	admin := c.Client(nil)
	const secret = "merger-of-acme"
	_, err := admin.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: secret, Algorithm: "ed25519", Description: secret, Labels: []*vaultpb.Label{{Name: "team", Value: secret}}})
	must(t, err)
	eve := c.Issue(fsm.RoleUser, "eve", time.Hour, 0)
	user := c.Client(func(cfg *client.Config) { cfg.Certificate = eve })
	eachMethod(func(m protoreflect.MethodDescriptor) {
		reply := dynamicpb.NewMessage(m.Output())
		err := user.Invoke(t.Context(), "/"+string(m.Parent().FullName())+"/"+string(m.Name()), plausible(m.Input()), reply, grpc.StaticMethod())
		if heard := fmt.Sprint(reply, err); strings.Contains(heard, secret) {
			t.Errorf("%s tells eve: %s", m.Name(), heard)
		}
	})
}

// recipient of an export.
var recipient = func() []byte {
	key, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	der, _ := x509.MarshalPKIXPublicKey(key.Public())
	return der
}()

// plausible fills what requests have in common.
func plausible(d protoreflect.MessageDescriptor) proto.Message {
	m := dynamicpb.NewMessage(d)
	for i := range d.Fields().Len() {
		f := d.Fields().Get(i)
		if f.IsList() || f.IsMap() {
			continue
		}
		switch name := string(f.Name()); {
		case f.Kind() == protoreflect.StringKind && (name == "name" || name == "key"):
			m.Set(f, protoreflect.ValueOfString("k"))
		case f.Kind() == protoreflect.StringKind && strings.HasSuffix(name, "reason"):
			m.Set(f, protoreflect.ValueOfString("test"))
		case name == "version" && f.Kind() == protoreflect.Uint32Kind:
			m.Set(f, protoreflect.ValueOfUint32(1))
		case f.Kind() == protoreflect.BytesKind && (name == "data" || name == "plaintext"):
			m.Set(f, protoreflect.ValueOfBytes([]byte("x")))
		case name == "none":
			m.Set(f, protoreflect.ValueOfBool(true))
		case name == "recipient" && f.Kind() == protoreflect.BytesKind:
			m.Set(f, protoreflect.ValueOfBytes(recipient))
		case name == "algorithm" && f.Kind() == protoreflect.StringKind:
			m.Set(f, protoreflect.ValueOfString("ed25519"))
		case name == "class":
			if f.Kind() == protoreflect.StringKind {
				m.Set(f, protoreflect.ValueOfString("standard"))
			}
		}
	}
	return m
}

// TestANodeThatIsCutOffAnswersNobodyWhoLeft: every method of the API, at a node that has not heard of a dismissal. A method that goes by the node's own state fails here.
func TestANodeThatIsCutOffAnswersNobodyWhoLeft(t *testing.T) {
	withoutQuorum := []string{"Status", "GetCheckpoint"} // operators and auditors need these when nothing else works
	c := transporttest.Start(t, "n1", "n2")
	admin := c.Client(nil)
	_, err := admin.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: "k", Algorithm: "ed25519"})
	must(t, err)
	eve := c.Issue(fsm.RoleAdministrator, "eve", time.Hour, 0)
	c.Down("n2")
	_, err = admin.RevokeCertificate(t.Context(), &vaultpb.RevokeCertificateRequest{Role: "administrator", Name: "eve"})
	must(t, err)
	left := c.Client(func(cfg *client.Config) {
		cfg.Certificate, cfg.Addresses, cfg.Timeout = eve, []string{c.Server("n2").Addr}, time.Second
	})
	var calls sync.WaitGroup
	eachMethod(func(m protoreflect.MethodDescriptor) {
		calls.Go(func() {
			err := left.Invoke(t.Context(), "/"+string(m.Parent().FullName())+"/"+string(m.Name()), plausible(m.Input()), dynamicpb.NewMessage(m.Output()), grpc.StaticMethod())
			if answered := err == nil || kind.Of(err) == kind.NotFound; answered && !slices.Contains(withoutQuorum, string(m.Name())) {
				t.Errorf("%s answers: %v; ask control.Plane.CurrentFor or Authorize", m.Name(), err)
			}
		})
	})
	calls.Wait()
	if _, err := left.GetCheckpoint(t.Context(), &vaultpb.GetCheckpointRequest{}); err != nil {
		t.Errorf("the node cannot be reached at all, so nothing was tried: %v", err)
	}
}
