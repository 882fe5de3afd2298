package issuers

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/coreos/go-oidc/v3/oidc"

	"github.com/conclave-vault/conclave/interop/rig"
)

func TestThePageOnJWTs(t *testing.T) {
	c := rig.Start(t)
	const asShop = " --cert shop.crt --key shop.key"
	address := c.Balancer(t)
	issuer := address + "/ca/id/services"
	page := c.Page(t, "ca.md#jwt", "https://vault.example.com", address, "   # as shop", asShop)
	ctx := oidc.ClientContext(t.Context(), &http.Client{Transport: &http.Transport{TLSClientConfig: c.TLS(t), DisableKeepAlives: true}})
	fresh := func(audience string) (v *oidc.IDTokenVerifier) {
		t.Helper()
		rig.Eventually(t, "discovery", func() error {
			provider, err := oidc.NewProvider(ctx, issuer)
			if err == nil {
				v = provider.Verifier(&oidc.Config{ClientID: audience})
			}
			return err
		})
		return v
	}
	const api = "https://api.example.com"
	judge := func(v *oidc.IDTokenVerifier, token, refusal string) {
		t.Helper()
		if _, err := v.Verify(ctx, token); (err == nil) != (refusal == "") || err != nil && !strings.Contains(err.Error(), refusal) {
			t.Fatalf("go-oidc says %v, and should say %q", err, refusal)
		}
	}
	next := func() string {
		t.Helper()
		return strings.TrimSpace(c.Run(t, "conclave ca token id/services --template api"+asShop))
	}

	c.Run(t, "conclave client-cert issue --role user --name shop")
	page.Next("ca create")
	printed := page.Next("ca token")
	first, running := c.Run(t, "cat api.jwt"), fresh(api)
	if strings.Contains(printed, first) {
		t.Error("the token is printed beside its file")
	}
	page.Next("openid-configuration")
	verified, err := running.Verify(ctx, first)
	if err != nil {
		t.Fatal(err)
	}
	var claims struct {
		Email  string
		Groups []string
	}
	if err := verified.Claims(&claims); err != nil || verified.Subject != "service:shop" || claims.Email != "shop@example.com" || !slices.Equal(claims.Groups, []string{"shop"}) {
		t.Fatalf("%s has %+v: %v", verified.Subject, claims, err)
	}
	judge(fresh("https://other.example.com"), first, "expected audience")
	rig.Eventually(t, "the use to be listed", func() error {
		if out := c.Run(t, "conclave usage list --key id/services"); !strings.Contains(out, "shop") {
			return fmt.Errorf("there are: %s", out)
		}
		return nil
	})

	c.Run(t, `conclave provider add self --issuer `+issuer+` --ca "$CONCLAVE_CACERT" --audience `+api)
	if out := c.Refuses(t, "conclave login self --jwt-file api.jwt --file session"); !strings.Contains(out, "does not accept its own tokens") {
		t.Errorf("a login with the cluster's own token: %s", out)
	}

	page.Next("key rotate")
	second := next()
	for _, v := range []*oidc.IDTokenVerifier{running, fresh(api)} {
		judge(v, second, "")
		judge(v, first, "")
	}
	page.Next("key compromise")
	judge(fresh(api), first, "failed to verify")
	judge(fresh(api), second, "")
	judge(running, first, "") // as the page warns, until it meets a new key
	c.Run(t, "conclave key rotate id/services")
	judge(running, next(), "")
	judge(running, first, "failed to verify")

	c.Failover(t, func() { token := next(); judge(fresh(api), token, "") })

	// One approval gives one token, and only the one that was asked for.
	c.Run(t, `conclave client-cert issue --role user --name olga
		conclave client-cert renew --revoke-others --cert olga.crt --key olga.key
		conclave group add officers olga
		conclave class create guarded --from standard --approval use:1:officers
		conclave ca create id/guarded --issues jwt --class guarded --publish `+address+`
		conclave ca template set id/guarded any --allow 'sub:*' --allow aud:bank`)
	ask := "conclave ca token id/guarded --template any --subject "
	waiting := c.Refuses(t, ask+"till")
	request := regexp.MustCompile(`conclave request \w+ (\w+)`).FindStringSubmatch(waiting)
	if request == nil {
		t.Fatalf("no request waits: %s", waiting)
	}
	c.Run(t, "conclave request approve "+request[1]+" --yes --cert olga.crt --key olga.key")
	c.Refuses(t, ask+"treasurer")
	c.Run(t, ask+"till")
	c.Refuses(t, ask+"till")
}
