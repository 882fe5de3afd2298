package console_test

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

func (v *visitor) captures(pattern string) (all []string) {
	for _, found := range regexp.MustCompile(pattern).FindAllStringSubmatch(v.body, -1) {
		all = append(all, found[1])
	}
	return all
}

func TestARevocationIsRedOnlyForSomeoneWithoutAccess(t *testing.T) {
	c := transporttest.Start(t, "n1")
	c.Issue(fsm.RoleUser, "stays", time.Hour, 0)
	v := loggedIn(t, c, c.AdminCertificate)
	for name, want := range map[string]string{"stays": "plain", "left": "bad"} {
		serial := pki.Serial(c.Issue(fsm.RoleUser, name, time.Hour, 0).Leaf)
		must(c.Client(nil).RevokeCertificate(t.Context(), &vaultpb.RevokeCertificateRequest{Role: "user", Name: name, Serial: &serial}))
		if got := v.get("people?q=" + name).captures(`badge (\w+)">1 revoked`); !slices.Equal(got, []string{want}) {
			t.Errorf("the badges of %s: %v", name, got)
		}
	}
}

func TestOnlyAViewerWhoSeesLessIsToldSo(t *testing.T) {
	c := transporttest.Start(t, "n1")
	admin, user := loggedIn(t, c, c.AdminCertificate), loggedIn(t, c, c.Issue(fsm.RoleUser, "olga", time.Hour, 0))
	for _, page := range []string{"./", "keys?q=absent", "keys?old=on", "wallets"} {
		admin.get(page).says("!you may see")
	}
	for _, page := range []string{"./", "keys?q=absent", "keys?old=on"} {
		user.get(page).says("that you may see")
	}
}

func TestTheFormForAKeyLeadsToAClassForProduction(t *testing.T) {
	c := transporttest.Start(t, "n1")
	admin, v := c.Client(nil), loggedIn(t, c, c.AdminCertificate)
	wantClasses := func(state, want string) {
		t.Helper()
		if got := strings.Join(v.get("create").captures(`name="class" value="([\w-]+)" required `+state), " "); got != want {
			t.Errorf("the classes with %q are %q, want %q", state, got, want)
		}
	}
	wantClasses("checked", "standard")
	v.says("standard It is not for production")
	class := must(admin.GetClass(t.Context(), &vaultpb.GetClassRequest{Name: "standard"})).GetClass()
	class.Name, class.BuiltIn, class.OriginatorPeriod = "stored", false, durationpb.New(2*365*24*time.Hour)
	must(admin.CreateClass(t.Context(), &vaultpb.CreateClassRequest{Class: class}))
	wantClasses("checked", "")
	wantClasses("", "stored standard low public-trust critical")
	wantClasses("disabled", "public-trust critical")
	v.submit("name", "k", "algorithm", "aes-256-gcm", "class", "critical").says("hardware", "!Created key")
}

func TestTheTimelineGivesAYearMoreRoomThanAMoment(t *testing.T) {
	c := transporttest.Start(t, "n1")
	create(t, c.Client(nil), "k", "aes-256-gcm")
	now := loggedIn(t, c, c.AdminCertificate).get("key?name=k").captures(`<text x="([\d.]+)%"`)
	if len(now) != 1 || must(strconv.ParseFloat(now[0], 64)) > 25 {
		t.Errorf("the present is at %v percent", now)
	}
}
