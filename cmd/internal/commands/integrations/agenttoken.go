package integrations

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/transport/agent"
)

const maxPortToken = 1 << 10

// portToken returns the token of the agent's port, and creates its file if there is none. It is kept across restarts, because programs
// read it only once.
func portToken(path string) (string, error) {
	file, err := wholefile.ReadPrivate(path, maxPortToken)
	if errors.Is(err, fs.ErrNotExist) {
		token := rand.Text()
		return token, wholefile.Create(path, []byte(token+"\n"), 0o600)
	}
	if err != nil {
		return "", err
	}
	switch token := strings.TrimSpace(string(textfile.Text(file))); {
	case warrant.LooksLikeToken(token):
		return "", fmt.Errorf("%s holds an API token, which the agent's callers must not have; name another file", path)
	case len(token) < agent.MinToken || strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }):
		return "", fmt.Errorf("%s must hold one word of at least %d ASCII characters; remove it to have a token generated", path, agent.MinToken)
	default:
		return token, nil
	}
}
