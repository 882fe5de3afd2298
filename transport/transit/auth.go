package transit

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// logins answers the requests below auth/.
type logins struct{ *request }

// byCertificate is the token that a login by certificate gets. It is no secret and nobody's: it says that the certificate of the connection counts.
const byCertificate = "conclave-client-certificate"

// Authorization is the header of that name as the node's other doors would have got it. None: the connection's certificate says who calls.
// A login has none, because clients send the token along that they want to replace.
func Authorization(r *http.Request) (header []string) {
	if path := strings.TrimPrefix(r.URL.Path, Prefix); strings.HasPrefix(path, "auth/") && strings.HasSuffix(strings.TrimRight(path, "/"), "/login") {
		return nil
	}
	switch token := tokenOf(r); token {
	case "":
		return r.Header.Values("Authorization")
	case byCertificate:
		return nil
	default:
		return []string{"Bearer " + token}
	}
}

// tokenOf finds a request's token as Vault does: of repeated headers the first counts. Ceph sends X-Vault-Token twice.
func tokenOf(r *http.Request) string {
	for _, token := range r.Header.Values("X-Vault-Token") {
		if token != "" {
			return token
		}
	}
	for _, header := range r.Header.Values("Authorization") {
		if token, bearer := strings.CutPrefix(header, "Bearer "); bearer {
			return strings.TrimSpace(token)
		}
	}
	return ""
}

func (r *request) self(ctx context.Context) (*vaultpb.GetSelfReply, error) {
	return r.logins.GetSelf(ctx, &vaultpb.GetSelfRequest{})
}

func secondsLeft(until *timestamppb.Timestamp) int64 {
	return max(1, int64(time.Until(until.AsTime())/time.Second)) // to clients 0 is for ever
}

func renewable(t *vaultpb.Token) bool {
	return t != nil && t.GetExpiresAt().AsTime().Before(t.GetRenewableUntil().AsTime())
}

// policies are Vault's least. Rights come from grants.
var policies = []string{"default"}

func authOf(token string, self *vaultpb.GetSelfReply) object {
	return object{
		"client_token": token, "accessor": self.GetToken().GetId(), "policies": policies, "token_policies": policies, "metadata": object{"identity": self.GetWho()},
		"lease_duration": secondsLeft(self.GetExpiresAt()), "renewable": renewable(self.GetToken()), "entity_id": self.GetWho(), "token_type": "service", "orphan": true,
	}
}

// login is by a provider's token if the request has one, else by the connection's certificate. The provider is the one named as the mount, or as the role, or the only one.
func (r logins) login(ctx context.Context) (any, error) {
	if r.has("role_id") || r.has("secret_id") {
		return r.appRole(ctx)
	}
	r.accept("name")
	jwt, role := r.text("jwt"), r.text("role")
	if len(r.unread()) > 0 && jwt == "" {
		r.refuse("Conclave has AppRole, certificate and JWT logins, and no passwords: see conclave help vault-api")
	}
	if r.err != nil {
		return nil, r.err
	}
	if jwt == "" {
		self, err := r.self(ctx)
		r.auth = authOf(byCertificate, self)
		return nil, err
	}
	var reply *vaultpb.LoginReply
	var err error
	for _, provider := range slices.Compact([]string{r.parts[len(r.parts)-1], role, ""}) {
		if reply, err = r.logins.Login(ctx, &vaultpb.LoginRequest{Provider: provider, Jwt: strings.TrimSpace(jwt)}); !is(err, kind.NotFound) {
			break
		}
	}
	for _, warning := range reply.GetWarnings() {
		r.warn("%s", warning)
	}
	session := reply.GetSession()
	r.auth = authOf(reply.GetToken(), &vaultpb.GetSelfReply{Who: session.GetName(), ExpiresAt: session.GetExpiresAt(), Token: session})
	return nil, err
}

func (r logins) lookupSelf(ctx context.Context) (any, error) {
	self, err := r.self(ctx)
	t := self.GetToken()
	answer := object{
		"id": r.token, "accessor": t.GetId(), "display_name": self.GetWho(), "entity_id": self.GetWho(), "meta": object{"identity": self.GetWho()}, "policies": policies,
		"ttl": secondsLeft(self.GetExpiresAt()), "expire_time": self.GetExpiresAt().AsTime().Format(time.RFC3339), "renewable": renewable(t),
		"creation_time": t.GetCreatedAt().GetSeconds(), "creation_ttl": t.GetTtl().GetSeconds(), "explicit_max_ttl": 0, "num_uses": 0, "orphan": true, "type": "service",
		"issue_time": t.GetCreatedAt().AsTime().Format(time.RFC3339), "bound_cidrs": t.GetNetworks(),
	}
	if t == nil {
		delete(answer, "issue_time")
	} else if life := t.GetRenewableUntil().GetSeconds() - t.GetCreatedAt().GetSeconds(); life > t.GetTtl().GetSeconds() {
		// Each renewal gives the same ttl again, until a fixed end. Vault calls that a periodic token with an explicit maximum.
		answer["period"], answer["explicit_max_ttl"] = t.GetTtl().GetSeconds(), life
	}
	return answer, err
}

// renewSelf gives a token the ttl that it was made with. Of a credential that is not renewed it says how long that lasts, and the client logs in again before.
func (r logins) renewSelf(ctx context.Context) (any, error) {
	r.accept("increment")
	self, err := r.self(ctx)
	if err == nil && renewable(self.GetToken()) {
		var reply *vaultpb.TokenReply
		reply, err = r.cluster.RenewToken(ctx, &vaultpb.RenewTokenRequest{RequestId: newID()})
		self.Token, self.ExpiresAt = reply.GetToken(), reply.GetToken().GetExpiresAt()
	}
	r.auth = authOf(r.token, self)
	return nil, err
}

// revokeSelf never ends a certificate: programs call it whenever they stop.
func (r logins) revokeSelf(ctx context.Context) (any, error) {
	self, err := r.self(ctx)
	if err != nil {
		return nil, err
	}
	if self.GetToken() == nil {
		r.warn("there is no token to revoke: you are authenticated by your certificate or by the agent")
		return nil, nil
	}
	_, err = r.cluster.RevokeToken(ctx, &vaultpb.RevokeTokenRequest{RequestId: newID(), Id: self.GetToken().GetId(), Reason: "revoked by its holder"})
	return nil, err
}
