package console

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"

	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

// Local is the console on a person's own machine. Its pages come from his own program, so no node can change them.
type Local struct {
	Who string // as grants name him, or You
	// Decide signs a verdict with his key: client.Client.Decide.
	Decide func(ctx context.Context, r *vaultpb.ChangeRequest, approve bool, reason string) (*vaultpb.RequestReply, error)
	// Trusted vouches for the nodes that sign checkpoints.
	Trusted pki.Trusted
	// Checkpoint is the file that keeps the latest one, which the log must continue; empty: none is kept.
	Checkpoint string
}

// You stands for the name while the cluster cannot tell it. Pages that need the name ask again.
const You = "you"

const localCookie = "conclave"

// Handler serves it by plain HTTP, on both loopback addresses of a port, to the first browser that opens link.
//
// Every user of the machine can call that port, and may have had it before and left a service worker in the browser. Cookies go to every port of a host, too.
// So the host is a name below localhost (RFC 6761 §6.3) that nobody could know.
func (l Local) Handler(conn grpc.ClientConnInterface, port int) (_ http.Handler, link string) {
	c, ticket, secret := newConsole(conn), rand.Text(), rand.Text()
	host := fmt.Sprintf("%s.localhost:%d", strings.ToLower(rand.Text()), port)
	key := sha256.Sum256([]byte(rand.Text())) // seals confirmations
	c.local, c.node.Secret = &l, func(string) ([]byte, error) { return key[:], nil }
	var spent atomic.Bool
	equal := func(given, want string) bool { return subtle.ConstantTimeCompare([]byte(given), []byte(want)) == 1 }
	return http.NewCrossOriginProtection().Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		protect(w)
		here := equal(r.Host, host)
		known := here && slices.ContainsFunc(r.CookiesNamed(localCookie), func(c *http.Cookie) bool { return equal(c.Value, secret) })
		switch {
		case here && equal(r.URL.RawQuery, ticket) && (known || spent.CompareAndSwap(false, true)):
			http.SetCookie(w, &http.Cookie{Name: localCookie, Value: secret, Path: Prefix, HttpOnly: true, SameSite: http.SameSiteLaxMode})
			http.Redirect(w, r, Prefix, http.StatusSeeOther)
		case known:
			c.ServeHTTP(w, r)
		default:
			http.Error(w, "Open the link that conclave console has printed. It works once: if it was used, stop the command and start it again.", http.StatusForbidden)
		}
	})), "http://" + host + Prefix + "?" + ticket
}

// kept is the checkpoint that this machine saw last; empty if there is none.
func (l *Local) kept() (string, error) {
	if l == nil || l.Checkpoint == "" {
		return "", nil
	}
	note, err := os.ReadFile(l.Checkpoint)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return strings.TrimSpace(string(note)), err
}

func (l *Local) keep(note string) error {
	if err := os.MkdirAll(filepath.Dir(l.Checkpoint), 0o700); err != nil {
		return err
	}
	return wholefile.Replace(l.Checkpoint, []byte(note))
}

func (v *visit) learnName() error {
	if v.local == nil || v.session.Who != You {
		return nil
	}
	self, err := v.GetSelf(v.ctx(), &vaultpb.GetSelfRequest{})
	v.session.Who = cmp.Or(self.GetWho(), You)
	return err
}
