package manual_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/manual"
)

// credentialKinds pairs the commands that create a credential with the sections of credentials.md that say how it lasts.
// A command counts if it has arguments, so that a page can name one without explaining it.
var credentialKinds = []struct{ created, explained *regexp.Regexp }{
	{
		regexp.MustCompile(`conclave (client-cert (issue|request) .*--name|kmip client \S+ .*--out).*`),
		regexp.MustCompile(`#(keep-credentials-valid|renew-with-a-timer|renew-your-own-certificate|replace-a-fixed-secret)\)`),
	},
	{
		regexp.MustCompile(`conclave ((token|aws credential) create .*--name|kmip client .*--for (mariadb|appliance)).*`),
		regexp.MustCompile(`#replace-a-fixed-secret\)`),
	},
}

// temporaryCredential matches those that are meant to expire: for a rescue, and for an external auditor's visit.
var temporaryCredential = regexp.MustCompile(`--name rescuer\b|--role auditor .*--ttl 14d`)

// unexplainedCredentials returns the commands that create a credential whose expiry the text does not deal with.
func unexplainedCredentials(text string) (commands []string) {
	text = strings.ReplaceAll(text, "\\\n", "")
	for _, kind := range credentialKinds {
		for _, command := range kind.created.FindAllString(text, -1) {
			if !kind.explained.MatchString(text) && !temporaryCredential.MatchString(command) {
				commands = append(commands, command)
			}
		}
	}
	return commands
}

// Each help topic is checked by itself, because it is read by itself.
func TestEveryGuideSaysHowItsCredentialsLast(t *testing.T) {
	for _, topic := range manual.Topics() {
		if strings.HasPrefix(topic.Path, "reference/") {
			continue
		}
		for _, command := range unexplainedCredentials(topic.Markdown()) {
			t.Errorf("%s, topic %s: link to the section of \"Keep credentials valid\" that renews or replaces this: %s",
				topic.Path, topic.Topic, command)
		}
	}
}

func TestUnexplainedCredentialsAreFound(t *testing.T) {
	const timer = "\n[timer](credentials.md#renew-with-a-timer)"
	for text, want := range map[string]int{
		"conclave client-cert issue --role user \\\n --name a":    1,
		"conclave client-cert issue --role user --name a" + timer: 0,
		"conclave kmip client a --out a":                          1,
		"conclave kmip client a --out a --for mariadb" + timer:    1,
		"conclave token create --ttl 1d --name a" + timer:         1,
		"conclave aws credential create --name a" + timer:         1,
	} {
		if got := unexplainedCredentials(text); len(got) != want {
			t.Errorf("%q: found %q", text, got)
		}
	}
}
