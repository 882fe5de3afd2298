package transport_test

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/seed"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// upsetting calls can leave a node that refuses much else, so each has a node of its own.
var upsetting = strings.Fields("ChangeKey UpdateClass RevokeCertificate ReplaceAuthority Seal ChangeNode RequireApproval StartLockdown SetIssuer DeleteTemplate")

// TestMalformedRequests: every call of the API, those to come included, gets requests that are nearly right, from an administrator and from a user. None may end as
// a failure of the node, which is also what a panic becomes. The choices are seeded; keys, ids and the time are not. CONCLAVE_LONG=1 sends 2,000 to each call.
func TestMalformedRequests(t *testing.T) {
	rounds, more := 1, 2 // after each field has had its turn
	if os.Getenv("CONCLAVE_LONG") == "1" {
		rounds, more = 4, 250
	}
	groups := map[string][]protoreflect.MethodDescriptor{}
	services := (&vaultpb.SignRequest{}).ProtoReflect().Descriptor().ParentFile().Services()
	for i := range services.Len() {
		for j := range services.Get(i).Methods().Len() {
			m := services.Get(i).Methods().Get(j)
			group := string(m.Parent().Name())
			if slices.Contains(upsetting, string(m.Name())) {
				group = string(m.Name())
			}
			groups[group] = append(groups[group], m)
		}
	}
	for group, methods := range groups {
		for round := range rounds {
			t.Run(group, func(t *testing.T) {
				t.Parallel()
				s, chosen := newStage(t), seed.Of(t)
				for _, m := range methods {
					s.in.Rand = seed.Stream(chosen, fmt.Sprint(m.Name(), round))
					s.pester(m, more)
				}
			})
		}
	}
}

// stage is a node with something of everything that requests name, and two callers.
type stage struct {
	t           *testing.T
	in          *inventor
	admin, user player
}

type player struct {
	name string
	conn *grpc.ClientConn // sends what it is given, once
	sdk  *client.Client   // signs what needs a signature
}

// pester sends each request as both callers: the fields' turns, n more, and yet more while the administrator has heard only that their form is wrong.
func (s *stage) pester(m protoreflect.MethodDescriptor, n int) {
	const patience = 300
	heard := map[kind.Kind]int{}
	reached := m.Name() == "AddSecurityKey" || m.Name() == "AddPasskey" // only a security key can make what gets past its parser
	for made, random := range s.in.requests(m) {
		var err error
		for _, p := range []player{s.user, s.admin} {
			request, reply := proto.Clone(made.Interface()), blank(m.Output())
			if id := m.Input().Fields().ByName("request_id"); id != nil && made.Get(id).String() == freshID {
				request.ProtoReflect().Set(id, protoreflect.ValueOf(string(vaulttest.Request())))
			}
			err = p.call(s.t.Context(), m, request, reply.Interface())
			if st, ok := status.FromError(err); ok && (st.Code() == codes.Internal || st.Code() == codes.Unknown) {
				s.t.Errorf("%s of the %s: %v\n%.2000v", m.Name(), p.name, err, request)
				return
			}
			if heard[kind.Of(kind.Received(err))]++; err == nil {
				s.in.learn(reply)
			}
		}
		reached = reached || err == nil || slices.Contains(pastTheForm, kind.Of(kind.Received(err)))
		if random {
			n--
		}
		if n <= 0 && reached {
			break
		}
		if n < -patience {
			s.t.Errorf("%s was never reached; add to goodTexts or needed what it wants. Its last answer: %v", m.Name(), err)
			break
		}
	}
	s.t.Log(m.Name(), heard)
}

// pastTheForm are the refusals of a call that has looked at the state.
var pastTheForm = []kind.Kind{kind.NotFound, kind.AlreadyExists, kind.Denied, kind.NeedsApproval, kind.KeyState, kind.NotVerified, kind.Conflict, kind.Ceremony}

// call reads one reply, also of a stream.
func (p player) call(ctx context.Context, m protoreflect.MethodDescriptor, request, reply proto.Message) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	method := "/" + string(m.Parent().FullName()) + "/" + string(m.Name())
	if key := m.Input().Fields().ByName("signing_key"); key != nil && !request.ProtoReflect().Has(key) {
		return p.sdk.Invoke(ctx, method, request, reply)
	}
	stream, err := p.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: m.IsStreamingServer()}, method)
	if err != nil {
		return err
	}
	_ = stream.SendMsg(request) // RecvMsg says why
	return stream.RecvMsg(reply)
}

func newPlayer(t *testing.T, c *transporttest.Cluster, name string, shown tls.Certificate) player {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(c.CA())
	conn, err := grpc.NewClient("passthrough:///"+c.Addresses()[0], grpc.WithTransportCredentials(credentials.NewTLS(&tls.Config{RootCAs: roots, Certificates: []tls.Certificate{shown}})))
	must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return player{name, conn, c.Client(func(cfg *client.Config) { cfg.Certificate = shown })}
}

func newStage(t *testing.T) *stage {
	c, ctx := transporttest.Start(t), t.Context()
	s := &stage{t, newInventor(), newPlayer(t, c, "administrator", c.AdminCertificate), newPlayer(t, c, "user", c.Issue(fsm.RoleUser, "bob", time.Hour, 0))}
	c.Issue(fsm.RoleUser, "carl", time.Hour, 0)
	admin := s.admin.sdk
	made := func(reply proto.Message, err error) {
		t.Helper()
		must(t, err)
		s.in.learn(reply.ProtoReflect())
	}
	made(admin.CreateClass(ctx, &vaultpb.CreateClassRequest{Class: &vaultpb.Class{Name: "spare", Export: true, Lease: "leased", UsageLog: "buffered", MinDestroyWait: durationpb.New(24 * time.Hour)}}))
	for _, k := range [][2]string{{"ed", "ed25519"}, {"ec", "ecdsa-p256"}, {"aes", "aes-256-gcm"}, {"mac", "hmac-sha256"}, {"ecdh", "ecdh-p256"}, {"kem", "ml-kem-768"}, {"dsa", "ml-dsa-65"}} {
		made(admin.CreateKey(ctx, &vaultpb.CreateKeyRequest{Name: "f/" + k[0], Algorithm: k[1], Exportable: true, Labels: []*vaultpb.Label{{Name: "users", Value: "bob"}}}))
	}
	for _, i := range [][]string{{"x509", "dns:*.example.com"}, {"ssh", "user:bob"}, {"jwt", "sub:bob", "aud:bob"}} {
		made(admin.CreateKey(ctx, &vaultpb.CreateKeyRequest{Name: "f/" + i[0], Algorithm: "ecdsa-p256", Issues: i[0]}))
		template := &vaultpb.Template{Name: "web", Names: i[1:]}
		if i[0] == "x509" {
			template.Usages = []string{"server"}
		}
		made(admin.SetTemplate(ctx, &vaultpb.SetTemplateRequest{Name: "f/" + i[0], Template: template}))
		made(admin.SetIssuer(ctx, &vaultpb.SetIssuerRequest{Name: "f/" + i[0], Url: new("https://example.com")}))
	}
	root, err := admin.IssueAuthority(ctx, &vaultpb.IssueAuthorityRequest{Name: "f/x509", Key: "f/x509", Subject: []*vaultpb.Label{{Name: "CN", Value: "Root"}}, PathLength: 1})
	made(root, err)
	made(admin.SetIssuer(ctx, &vaultpb.SetIssuerRequest{Name: "f/x509", Chain: root.GetCertificate()}))
	made(admin.ChangeGrants(ctx, &vaultpb.ChangeGrantsRequest{Add: []*vaultpb.Grant{{Who: "bob", Actions: []string{"issue", "key.create", "key.rotate"}, Path: "f"}}}))
	rules := walletRules(perPeriod("ETH", "any", "5"))
	made(admin.CreateWallet(ctx, &vaultpb.CreateWalletRequest{Name: "f/hot", Chain: "ethereum", Rules: rules}))
	s.in.texts["transaction"] = []string{sending(0, tokenAddress, 0, tokenCall("a9059cbb", tokenAddress, 1)).GetTransaction()}
	made(admin.GetRosters(ctx, &vaultpb.GetRostersRequest{}))
	made(admin.Encrypt(ctx, &vaultpb.EncryptRequest{Name: "f/aes", Plaintext: []byte("x")}))

	hour := durationpb.New(time.Hour)
	token, _, err := admin.NewToken(ctx, &vaultpb.CreateTokenRequest{Role: "user", Name: "job", Ttl: hour, MaxTtl: hour})
	must(t, err)
	s.in.texts["ExchangeTokenRequest.token"], s.in.texts["ExchangeTokenRequest.name"] = []string{token}, []string{"job"}

	key := newKey(t)
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: []string{"a.example.com"}}, key)
	must(t, err)
	sshKey, err := ssh.NewPublicKey(key.Public())
	must(t, err)
	s.in.texts["csr"] = []string{string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: csr}))}
	s.in.texts["public_key"] = []string{string(ssh.MarshalAuthorizedKey(sshKey))}
	authority, _ := pem.Decode([]byte(root.GetCertificate()))
	for field, good := range map[string][]byte{"csr": csr, "certificates": authority.Bytes, "recipient": recipient, "peer": recipient, "public_key": recipient} {
		s.in.blobs[field] = [][]byte{good}
	}
	return s
}
