package alert_test

import (
	"os"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/health/alert"
)

func TestEveryKindOfMisuseHasItsWordingAndItsRowInTheManual(t *testing.T) {
	page, err := os.ReadFile("../../../docs/reference/alert-conditions.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, kind := range fsm.MisuseKinds() {
		_, rest, found := strings.Cut(string(page), "| `"+string(kind)+"` | ")
		if !found || strings.HasPrefix(rest, "critical") != kind.Critical() || alert.EventRuleOf(kind).Why == "" {
			t.Errorf("%s is missing, or has another severity", kind)
		}
	}
}

func TestAnEventOffersACommandThatFitsItsCause(t *testing.T) {
	user, foreign := fsm.ActorOf("c", fsm.RoleUser, "eve"), fsm.ActorOf("c", fsm.RoleForeign, "sso/o'neil")
	for want, m := range map[string]fsm.Misuse{
		`client-cert revoke --role user --name eve --reason 'alert 1'`:   {Kind: fsm.DecoyTouched, Who: user, Key: "k"},
		`client-cert deny sso --identity 'o'\''neil' --reason 'alert 1'`: {Kind: fsm.RevokedCredential, Who: foreign},
		`key suspend k --reason 'alert 1'`:                               {Kind: fsm.LimitExhausted, Who: user, Key: "k"},
		`deny eve user k --reason 'alert 1'`:                             {Kind: fsm.CompromisedTried, Who: user, Key: "k"},
		`incident k`:                                                     {Kind: fsm.CompromisedTried, Key: "k"},
		`usage list --result refused`:                                    {Kind: fsm.DestructionTried, Folded: true},
	} {
		m.ID = "1"
		if _, next := alert.DescribeEvent(&m); strings.Split(next, "   # ")[0] != "conclave "+want {
			t.Errorf("%+v: %s", m, next)
		}
	}
}
