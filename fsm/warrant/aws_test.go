package warrant_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm/warrant"
)

func TestAWSCredentialsHaveAmazonsForm(t *testing.T) {
	id := strings.Repeat("4f", 16)
	accessKey, secret := warrant.AccessKeyID(id), warrant.NewAWSSecret()
	if back, ok := warrant.ParseAccessKeyID(accessKey); !ok || back != id || !regexp.MustCompile(`^[A-Z2-7]{20,30}$`).MatchString(accessKey) {
		t.Errorf("%s is read as %s", accessKey, back)
	}
	if !regexp.MustCompile(`^[A-Za-z0-9+/=]{43,64}$`).MatchString(secret) || !warrant.IsAWSSecret(secret) || secret == warrant.NewAWSSecret() {
		t.Errorf("the secret is %s", secret)
	}
	for _, wrong := range []string{secret[:42], secret + secret, secret[:20] + " " + secret[20:]} {
		if warrant.IsAWSSecret(wrong) {
			t.Errorf("%q is taken for a secret", wrong)
		}
	}
}

func FuzzAnAccessKeyIDHasOneSpelling(f *testing.F) {
	good := warrant.AccessKeyID(strings.Repeat("4f", 16))
	for _, seed := range []string{good, "XX" + good[2:], good[:27] + "7", good[:26] + "\n\n", ""} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if id, ok := warrant.ParseAccessKeyID(text); ok && (!warrant.IsTokenID(id) || warrant.AccessKeyID(id) != text) {
			t.Errorf("%q is read as %q", text, id)
		}
	})
}
