package e2e_test

import (
	"crypto"
	"crypto/ed25519"
	"crypto/tls"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/identity/oidc/oidctest"
)

// siege attacks approvals and credentials at one node of a real cluster, and counts.
type siege struct {
	*testing.T
	cluster *devCluster
	node    *member
	admin   *client.Client
	tried   map[string][2]int // attempts, and how many were refused
	keys    int
}

// officer is a member of the group that approves, connected to the node under siege.
type officer struct {
	*client.Client
	name string
	key  crypto.PrivateKey
}

// TestSecurity is what scripts/security.sh runs. Each attack stands beside the honest way, which must work, so nothing is refused for another reason.
func TestSecurity(t *testing.T) {
	t.Parallel()
	s, provider := &siege{T: t, cluster: dev(t), tried: map[string][2]int{}}, oidctest.Start(t)
	admin := s.cluster.admin
	people := map[string]caller{}
	for _, name := range []string{"olga", "omar", "otto"} {
		people[name] = s.cluster.issued(t, "user", name)
	}
	for _, n := range s.cluster.nodes {
		people["leaver-"+n.id], people["thief-"+n.id] = s.cluster.issued(t, "user", "leaver-"+n.id), s.cluster.issued(t, "user", "thief-"+n.id)
	}
	admin.ok(t, append([]string{"group", "add", "officers", "administrator/" + s.adminName()}, slices.Sorted(maps.Keys(people))...)...)
	admin.ok(t, "request", "require", "destroy", "2", "officers")
	admin.ok(t, "provider", "add", "sso", "--issuer", provider.URL, "--audience", oidctest.ClientID,
		"--ca", file(t, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: provider.Certificate().Raw})))
	admin.ok(t, "key", "create", "used", "--algorithm", "ed25519")
	for _, n := range s.cluster.nodes {
		s.node, s.admin = n, s.cluster.sdk(t, admin, n.api)
		olga, omar := s.officer("olga", people), s.officer("omar", people)
		s.signatures(olga, omar)
		s.requests(olga, omar, s.officer("otto", people))
		s.leavers(olga, s.officer("leaver-"+n.id, people), s.officer("thief-"+n.id, people))
		s.tokens(provider)
		s.logins(provider)
	}
	for _, what := range slices.Sorted(maps.Keys(s.tried)) {
		t.Logf("tried %4d, refused %4d: %s", s.tried[what][0], s.tried[what][1], what)
	}
}

func (s *siege) adminName() string {
	return strings.TrimSuffix(filepath.Base(s.cluster.admin.env["CONCLAVE_CERT"]), ".crt")
}

func (s *siege) must(_ any, err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// refused counts an attack, which must end in one way.
func (s *siege) refused(what string, want kind.Kind, err error) {
	s.Helper()
	count := s.tried[what]
	if count[0]++; kind.Of(err) == want {
		count[1]++
	} else {
		s.Errorf("%s, at %s: %v, want %s", what, s.node.id, err, want)
	}
	s.tried[what] = count
}

func (s *siege) officer(name string, people map[string]caller) officer {
	return s.connect(name, people[name])
}

func (s *siege) connect(name string, c caller) officer {
	pair, err := tls.LoadX509KeyPair(c.env["CONCLAVE_CERT"], c.env["CONCLAVE_KEY"])
	s.must(nil, err)
	return officer{s.cluster.sdk(s, c, s.node.api), name, pair.PrivateKey}
}

// doomed makes a key whose destruction needs two officers, and opens the request.
func (s *siege) doomed() (*vaultpb.ChangeKeyRequest, *vaultpb.ChangeRequest) {
	s.keys++
	name := fmt.Sprint("doomed/", s.keys)
	s.must(s.admin.CreateKey(s.Context(), &vaultpb.CreateKeyRequest{Name: name, Algorithm: "ed25519"}))
	s.must(s.admin.ChangeKey(s.Context(), &vaultpb.ChangeKeyRequest{Name: name, Action: vaultpb.KeyAction_KEY_ACTION_SUSPEND, Reason: "its end"}))
	destroy := &vaultpb.ChangeKeyRequest{Name: name, Action: vaultpb.KeyAction_KEY_ACTION_DESTROY}
	return destroy, s.open(destroy)
}

func (s *siege) give(command *vaultpb.ChangeKeyRequest) error {
	_, err := s.admin.ChangeKey(s.Context(), proto.CloneOf(command))
	return err
}

func (s *siege) open(command *vaultpb.ChangeKeyRequest) *vaultpb.ChangeRequest {
	reply, err := s.admin.GetRequest(s.Context(), &vaultpb.GetRequestRequest{Id: kind.Metadata(s.give(command))[kind.MetaRequest]})
	s.must(nil, err)
	return reply.GetRequest()
}

// verdict is a signature by a key over a request, as change leaves it.
func (s *siege) verdict(key crypto.PrivateKey, r *vaultpb.ChangeRequest, approve bool, change func(*warrant.Request)) warrant.Signature {
	signed, err := client.Signed(r)
	s.must(nil, err)
	if change != nil {
		change(&signed)
	}
	signature, err := warrant.Sign(key, warrant.VerdictMessage(signed.Hash(), approve))
	s.must(nil, err)
	return signature
}

func (s *siege) submit(by *client.Client, r *vaultpb.ChangeRequest, signature warrant.Signature) error {
	_, err := by.DecideRequest(s.Context(), &vaultpb.DecideRequestRequest{Id: r.GetId(), Approve: true, SigningKey: signature.Key, Signature: signature.Value})
	return err
}

func (s *siege) approve(r *vaultpb.ChangeRequest, all ...officer) {
	s.Helper()
	for _, o := range all {
		s.must(o.Decide(s.Context(), r, true, ""))
	}
}

func (s *siege) signatures(olga, omar officer) {
	destroy, r := s.doomed()
	s.approve(r, olga)
	good := s.verdict(omar.key, r, true, nil)
	for i := range good.Value {
		spoilt := warrant.Signature{Key: good.Key, Value: slices.Clone(good.Value)}
		spoilt.Value[i] ^= 1 << (i % 8)
		s.refused("forged: one bit of a good signature changed", kind.Denied, s.submit(omar.Client, r, spoilt))
	}
	_, stranger, _ := ed25519.GenerateKey(nil)
	s.refused("forged: by a key that is not recorded", kind.Denied, s.submit(omar.Client, r, s.verdict(stranger, r, true, nil)))
	s.refused("forged: no signature", kind.Denied, s.submit(omar.Client, r, warrant.Signature{Key: good.Key}))
	s.refused("forged: a rejection handed in as an approval", kind.Denied, s.submit(omar.Client, r, s.verdict(omar.key, r, false, nil)))
	twin := s.connect("omar", s.cluster.issued(s.T, "user", "omar"))
	s.refused("forged: a certificate that an administrator issued to an approver's name", kind.Denied, s.submit(twin.Client, r, s.verdict(twin.key, r, true, nil)))
	for _, change := range []func(*warrant.Request){
		func(r *warrant.Request) { r.Command = append(slices.Clone(r.Command), 0) }, func(r *warrant.Request) { r.Requester += "x" }, func(r *warrant.Request) { r.Basis[0]++ },
		func(r *warrant.Request) { r.Index++ }, func(r *warrant.Request) { r.Epoch++ },
	} {
		s.refused("altered: a signature over another command, requester, object, index or epoch", kind.Denied, s.submit(omar.Client, r, s.verdict(omar.key, r, true, change)))
	}
	past := func(r *warrant.Request) { r.Expires = time.Now().Add(-time.Hour).UnixMilli() }
	s.refused("expired: a signature over the same request with an end that has passed", kind.Denied, s.submit(omar.Client, r, s.verdict(omar.key, r, true, past)))
	s.refused("doubled: the same approver again", kind.AlreadyExists, s.submit(olga.Client, r, s.verdict(olga.key, r, true, nil)))
	s.refused("doubled: one approver's signature handed in by another", kind.Denied, s.submit(omar.Client, r, s.verdict(olga.key, r, true, nil)))
	requester := s.connect("", s.cluster.admin)
	s.refused("doubled: the requester, who is in the group", kind.Denied, s.submit(s.admin, r, s.verdict(requester.key, r, true, nil)))
	s.refused("executed after all that", kind.NeedsApproval, s.give(destroy))
	s.must(nil, s.submit(omar.Client, r, good))
	s.must(nil, s.give(destroy))

	s.must(s.admin.ChangeKey(s.Context(), &vaultpb.ChangeKeyRequest{Name: destroy.GetName(), Action: vaultpb.KeyAction_KEY_ACTION_CANCEL_DESTROY}))
	_, err := s.admin.ExecuteRequest(s.Context(), &vaultpb.ExecuteRequestRequest{Id: r.GetId()})
	s.refused("replayed: a request that was executed", kind.Conflict, err)
	s.refused("replayed: the command of a request that was executed", kind.NeedsApproval, s.give(destroy))
	s.refused("replayed: a signature, for the next request of the same command", kind.Denied, s.submit(omar.Client, s.open(destroy), good))
}

func (s *siege) requests(olga, omar, otto officer) {
	destroy, r := s.doomed()
	s.approve(r, olga, omar)
	longer := proto.CloneOf(destroy)
	longer.After = durationpb.New(200 * time.Hour)
	s.refused("altered: another command than was approved", kind.NeedsApproval, s.give(longer))
	_, err := olga.ExecuteRequest(s.Context(), &vaultpb.ExecuteRequestRequest{Id: r.GetId()})
	s.refused("altered: executed by another than the requester", kind.Denied, err)
	rogue := s.cluster.cluster
	rogue.admin = s.cluster.issued(s.T, "administrator", "rogue-"+s.node.id)
	_, err = s.cluster.sdk(s, rogue.issued(s.T, "administrator", s.adminName()), s.node.api).ChangeKey(s.Context(), proto.CloneOf(destroy))
	s.refused("altered: executed with another certificate of the requester's name", kind.NeedsApproval, err)
	s.cluster.admin.ok(s, "key", "update", destroy.GetName(), "--label", "holds=everything")
	s.refused("altered: the key has changed since", kind.Conflict, s.give(destroy))

	r = s.open(destroy)
	s.approve(r, olga, omar)
	s.must(otto.Decide(s.Context(), r, false, "no"))
	s.refused("executed after a veto", kind.NeedsApproval, s.give(destroy))
}

func (s *siege) leavers(olga, leaver, thief officer) {
	for o, end := range map[officer][]string{leaver: {"group", "remove", "officers", leaver.name},
		thief: {"client-cert", "revoke", "--role", "user", "--name", thief.name, "--reason", "stolen"}} {
		destroy, r := s.doomed()
		s.approve(r, olga, o)
		s.cluster.admin.ok(s, end...)
		s.refused("removed approver: what he signed before", kind.NeedsApproval, s.give(destroy))
		_, next := s.doomed()
		s.refused("removed approver: what he signs afterwards", map[officer]kind.Kind{leaver: kind.Denied, thief: kind.Unauthenticated}[o], s.submit(o.Client, next, s.verdict(o.key, next, true, nil)))
	}
}

// bearers are connections with a token, one to each node.
func (s *siege) bearers(token string) (all []*client.Client) {
	for _, n := range s.cluster.nodes {
		cfg := client.Config{Addresses: []string{n.api}, APIToken: strings.TrimSpace(token)}
		s.must(nil, cfg.LoadFiles(s.cluster.admin.env["CONCLAVE_CACERT"], "", ""))
		c, err := client.New(cfg)
		s.must(nil, err)
		s.Cleanup(func() { c.Close() })
		all = append(all, c)
	}
	return all
}

// tokens are ended through this node, and used at once on every node, on connections that were open and had signed.
func (s *siege) tokens(provider *oidctest.Provider) {
	admin := s.cluster.admin.at(s.node.api)
	ends := func(what, who, token string, want kind.Kind, end ...string) {
		admin.ok(s, "grant", who, "sign", "used")
		sign := func(c *client.Client) error {
			_, err := c.Sign(s.Context(), &vaultpb.SignRequest{Name: "used", Data: []byte("m")})
			return err
		}
		open := s.bearers(token)
		for _, c := range open {
			s.must(nil, sign(c))
		}
		admin.ok(s, end...)
		for _, c := range append(open, s.bearers(token)...) {
			s.refused(what, want, sign(c))
		}
	}
	made := func(name string) (token, id string) {
		path := filepath.Join(s.TempDir(), "token")
		admin.ok(s, "token", "create", "--name", name, "--out", path)
		token = strings.TrimSpace(string(read(s.T, path)))
		id, _ = warrant.TokenKey(token)
		return token, id
	}
	name := "program-" + s.node.id
	token, id := made(name)
	ends("a token after its revocation", name, token, kind.Unauthenticated, "token", "revoke", id, "--reason", "leaked")
	token, _ = made(name + "b")
	ends("a token after its holder's dismissal", name+"b", token, kind.Unauthenticated, "client-cert", "revoke", "--role", "user", "--name",
		name+"b", "--reason", "left")
	token, _ = made(name + "c")
	ends("a token after a deny", name+"c", token, kind.Denied, "deny", name+"c", "sign", "*")
	session, err := s.login(provider.Token(map[string]any{"sub": name}))
	s.must(nil, err)
	ends("a session after its person was denied", "sso/"+name, session, kind.Unauthenticated, "provider", "deny", "sso", "--identity", name)
}

func (s *siege) login(jwt string) (string, error) {
	at := s.bearers("")[slices.Index(s.cluster.nodes, s.node)]
	token, _, err := at.NewSession(s.Context(), "sso", func([32]byte) (string, error) { return jwt, nil })
	return token, err
}

func (s *siege) logins(provider *oidctest.Provider) {
	good, encoded := strings.Split(provider.Token(nil), "."), func(text string) string { return base64.RawURLEncoding.EncodeToString([]byte(text)) }
	for what, jwt := range map[string]string{
		"expired":              provider.Token(map[string]any{"exp": time.Now().Add(-time.Minute).Unix()}),
		"for another audience": provider.Token(map[string]any{"aud": "wiki"}),
		"of another issuer":    provider.Token(map[string]any{"iss": "https://evil.example"}),
		"for another login":    provider.Token(map[string]any{"nonce": "conclave-00"}),
		"without a signature":  encoded(`{"alg":"none"}`) + "." + good[1] + ".",
		"signed with HMAC":     encoded(`{"alg":"HS256"}`) + "." + good[1] + "." + good[2],
		"with other claims":    good[0] + "." + strings.Split(provider.Token(map[string]any{"sub": "boss"}), ".")[1] + "." + good[2],
	} {
		_, err := s.login(jwt)
		s.refused("a provider's token: "+what, kind.Unauthenticated, err)
	}
	s.must(s.login(strings.Join(good, ".")))
}
