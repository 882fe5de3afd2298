package suggest_test

import (
	"testing"

	"github.com/conclave-vault/conclave/internal/suggest"
)

// cmd/conclave has the test with real shells and the program's own parser.
func TestSpelling(t *testing.T) {
	for _, c := range []struct {
		command           suggest.Part
		posix, powerShell string
	}{
		{suggest.Args("show %s --version %d", "shop/k.1", 2), "show shop/k.1 --version 2", "show shop/k.1 --version 2"},
		{suggest.Args("deny %s %s", "auth0|5f7c", ""), "deny 'auth0|5f7c' ''", "deny 'auth0|5f7c' ''"},
		{suggest.Args("grant %s %s", "@ops", "a,b"), "grant @ops a,b", "grant '@ops' 'a,b'"},
		{suggest.Args("--label owner=%s", "O'Neil"), `--label 'owner=O'\''Neil'`, "--label 'owner=O''Neil'"},
		{suggest.Args("grant %s user --reason %s", "-x", "-y"), "grant --reason=-y -- -x user", "grant --reason=-y -- -x user"},
		{suggest.Args("run %s %s", suggest.Part{}, suggest.Each("-f %s", []string{"a", "b"})), "run -f a -f b", "run -f a -f b"},
		{suggest.Words("aws", "--key-id", "a b"), "aws --key-id 'a b'", "aws --key-id 'a b'"},
	} {
		if got := c.command.For(suggest.POSIX); got != c.posix {
			t.Errorf("got %s, want %s", got, c.posix)
		}
		if got := c.command.For(suggest.PowerShell); got != c.powerShell {
			t.Errorf("got %s, want %s", got, c.powerShell)
		}
	}
}

func TestFillLeavesUsersTextAlone(t *testing.T) {
	got := suggest.Fill("the key's owner runs: update NAME --add-user 'a NAME b' --out NAMES (or show NAME)", "NAME", "a|b")
	if got != "the key's owner runs: update 'a|b' --add-user 'a NAME b' --out NAMES (or show 'a|b')" {
		t.Error(got)
	}
}
