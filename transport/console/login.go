package console

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"html/template"
	"image/png"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"sync"

	"github.com/pquerna/otp"
	"golang.org/x/net/publicsuffix"

	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// within is a page of the console, as a login may lead to it. Its long repetition is slow to compile.
var within = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^[a-z]{0,16}(\?[A-Za-z0-9%&=+._~-]{0,600})?$`)
})

func (v *visit) next() string {
	if next := v.get("next"); within().MatchString(next) {
		return next
	}
	return ""
}

// here is the page to come back to after a login.
func (v *visit) here() string {
	if v.r.Method != http.MethodGet {
		return ""
	}
	return strings.TrimPrefix(v.r.URL.RequestURI(), Prefix)
}

func (v *visit) toLogin() error { return v.redirect(to("login", "next", v.here())) }

type loginView struct {
	Next        string
	Certificate bool   // the browser has shown one
	Provider    string // the only one
	Several     bool
}

func loginPage(v *visit) error { return v.showLogin(v.next(), nil) }

// loginAgain ends a session whose credential the cluster refuses.
func (v *visit) loginAgain(why error) error {
	v.forget(sessionCookie)
	return v.showLogin(cmp.Or(v.session.Next, v.here()), why)
}

func (v *visit) showLogin(next string, problem error) error {
	ctx, cancel := context.WithTimeout(v.ctx(), glance)
	defer cancel()
	p, err := v.GetProvider(ctx, &vaultpb.GetProviderRequest{})
	v.session = session{}
	v.w.Header().Set("Content-Security-Policy", policy+" https:") // a form is answered by a redirect to the provider, who may send it on
	return v.render("login", frame{Title: "Log in"}.with(problem), loginView{next, v.node.Certificate(ctx) != "", p.GetName(), kind.Of(err) == kind.InvalidArgument})
}

// login takes a credential. The next request comes with it, and there the cluster judges it: see admit.
func login(v *visit) error {
	s := session{Next: v.next()}
	if v.get("by") == "certificate" {
		if s.Certificate = v.node.Certificate(v.ctx()); s.Certificate == "" {
			return v.showLogin(s.Next, kind.New(kind.Unauthenticated, "your browser has shown no certificate", nil))
		}
	} else {
		s.Token = v.get("token")
		if _, _, err := warrant.ParseToken(s.Token); err != nil {
			return v.showLogin(s.Next, kind.New(kind.InvalidArgument, err.Error(), nil))
		}
	}
	return v.begin(s)
}

func (v *visit) begin(s session) error {
	if err := v.keep(sessionCookie, s, loginLife); err != nil {
		return err
	}
	return v.redirect(to("login/factor"))
}

var errTokenAlone = kind.New(kind.Denied, "a token needs a second factor here, and its holder has none. Enrol one with a certificate of the same name: conclave factor enrol", nil)

// admit completes a login. Who has a second factor shows it, unless his provider has just seen one. A token alone is never enough: it is too easily copied.
func admit(v *visit) error {
	s := v.session
	if !s.begun() || s.Who != "" {
		return v.redirect(Prefix)
	}
	self, err := v.GetSelf(v.ctx(), &vaultpb.GetSelfRequest{})
	switch has := self.GetHasCodes() || len(self.GetSecurityKeys()) > 0; {
	case kind.Of(err) == kind.Unauthenticated || kind.Of(err) == kind.Denied:
		return v.loginAgain(err)
	case kind.Of(err) == kind.Unavailable || kind.Of(err) == kind.Deadline:
		return kind.New(kind.Unavailable, "a login needs a quorum: "+kind.Received(err).Error(), map[string]string{kind.MetaTry: "conclave console"})
	case err != nil:
		return err
	case !has && s.Token != "" && !s.Provided:
		return v.loginAgain(errTokenAlone)
	case has && !(s.Provided && self.GetFactorUntil() != nil):
		if v.r.Method == http.MethodPost {
			err = v.verify()
		}
		if v.r.Method != http.MethodPost || err != nil {
			return v.render("factor", frame{Title: "Your second factor"}.with(err), v.factorOf(self, "login/factor"))
		}
	}
	next := s.Next
	s.Who, s.Factor, s.Next = self.GetWho(), self.GetFactorSince(), ""
	if err := v.keep(sessionCookie, s, sessionLife); err != nil {
		return err
	}
	return v.redirect(Prefix + next)
}

func (v *visit) verify() error {
	_, err := v.VerifyFactor(v.ctx(), &vaultpb.VerifyFactorRequest{Code: v.get("code"), Assertion: v.get("answer")})
	return err
}

// logout ends a provider's session on every node. A token or a certificate is its holder's, and stays good.
func logout(v *visit) error {
	if id, _, _ := warrant.ParseToken(v.session.Token); v.session.Provided {
		_, err := v.RevokeToken(v.ctx(), &vaultpb.RevokeTokenRequest{RequestId: newRequestID(), Id: id, Reason: "logout"})
		if err != nil && kind.Of(err) != kind.Unauthenticated {
			v.forget(sessionCookie)
			v.session = session{}
			return kind.New(kind.Of(err), "this browser has forgotten your session, but the cluster may not have ended it: "+
				kind.Received(err).Error(),
				map[string]string{kind.MetaTry: suggest.Command("conclave token revoke %s", id)})
		}
	}
	v.forget(sessionCookie)
	return v.redirect(to("login"))
}

// factorView is what the forms for a second factor need.
type factorView struct {
	*vaultpb.GetSelfReply
	Action string // the page that takes them
	Next   string
	Domain string // for which a security key is asked here; empty: none can be
	Keys   string // the ids of his keys for that domain, in base64, spaces between
	// Of a new TOTP device:
	Secret string
	QR     template.URL
}

// factorOf takes the registrable domain for the relying party, so that one key does for all nodes. The cluster still takes its answer from their pages only.
func (v *visit) factorOf(self *vaultpb.GetSelfReply, action string) factorView {
	f := factorView{GetSelfReply: self, Action: action, Next: v.next()}
	host := strings.ToLower((&url.URL{Host: v.r.Host}).Hostname())
	if v.local != nil || net.ParseIP(host) != nil {
		return f
	}
	domain, _ := publicsuffix.EffectiveTLDPlusOne(host)
	f.Domain = cmp.Or(domain, host)
	for _, k := range self.GetSecurityKeys() {
		if k.GetDomain() == f.Domain {
			f.Keys = strings.TrimSpace(f.Keys + " " + base64.StdEncoding.EncodeToString(k.GetId()))
		}
	}
	return f
}

func youPage(v *visit) error { return v.showYou(nil, nil) }

func (v *visit) showYou(problem error, device *otp.Key) error {
	self, err := v.GetSelf(v.ctx(), &vaultpb.GetSelfRequest{})
	if err != nil {
		return err
	}
	f := v.factorOf(self, "you")
	if device != nil {
		var picture bytes.Buffer
		code, err := device.Image(240, 240)
		if err == nil {
			err = png.Encode(&picture, code)
		}
		if err != nil {
			return err
		}
		f.Secret, f.QR = device.Secret(), template.URL("data:image/png;base64,"+base64.StdEncoding.EncodeToString(picture.Bytes()))
	}
	return v.render("you", frame{Title: "You", Section: "you"}.with(problem), f)
}

func showFactor(v *visit) error {
	if err := v.verify(); err != nil {
		return v.showYou(err, nil)
	}
	return v.confirm(Prefix+cmp.Or(v.next(), "you"), "Verified your second factor.")
}

func enrolCodes(v *visit) error {
	reply, err := v.EnrolFactor(v.ctx(), &vaultpb.EnrolFactorRequest{})
	if err != nil {
		return v.showYou(err, nil)
	}
	device, err := otp.NewKeyFromURL(reply.GetUri())
	if err != nil {
		return kind.New(kind.Internal, "the node's answer is no otpauth URI", nil) // the error would quote the secret
	}
	return v.showYou(nil, device)
}

func addSecurityKey(v *visit) error {
	_, err := v.AddSecurityKey(v.ctx(), &vaultpb.AddSecurityKeyRequest{Name: v.get("name"), Domain: v.get("domain"), Credential: v.get("answer")})
	if err != nil {
		return v.showYou(err, nil)
	}
	return v.confirm(to("you", "next", v.next()), "Added the security key.")
}
