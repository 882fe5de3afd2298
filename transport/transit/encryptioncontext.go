package transit

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"time"
)

const encryptionContext = "encryption_context"

// checkQuery refuses a write that has a binding in its URL. Only the body of a write is read, so the value would be encrypted unbound.
func checkQuery(r *http.Request) error {
	if r.URL.RawQuery == "" || methodOf(r) != put {
		return nil
	}
	query := r.URL.Query()
	for _, name := range []string{"context", "associated_data", encryptionContext} {
		if query.Get(name) != "" {
			return invalid("%s binds nothing in the URL of a write, so nothing was done: pass it in the body", name)
		}
	}
	return nil
}

// refuseEncryptionContext refuses a whole request with an encryption_context that the route ignores, because the caller believes that it
// keeps other tenants out. Call it after checkMount, which authenticates the caller.
func (r *request) refuseEncryptionContext(ctx context.Context, parameter string) error {
	r.log.warn(ctx, r.pattern, r.key())
	return invalid("%s binds nothing here, so nothing was done: it applies only to decrypting or rewrapping a ciphertext of Conclave's "+
		"or AWS KMS's API. To bind a value, pass context, as one base64 string, when you encrypt and decrypt it", parameter)
}

// ignoredEncryptionContext names the first encryption_context that params.ciphertext will not read, or returns "".
func (r *request) ignoredEncryptionContext() string {
	decrypts := r.pattern == "decrypt/*" || r.pattern == "rewrap/*"
	batched := r.values["batch_input"] != nil && strings.Contains(parameters[r.pattern], batch)
	ignoredIn := func(p *params, read bool) string {
		if !p.unset(encryptionContext) && (!read || p.hasVaultCiphertext()) {
			return encryptionContext
		}
		for _, name := range [...]string{"EncryptionContext", "encryptionContext"} { // as Amazon's clients spell it
			if !p.unset(name) {
				return name
			}
		}
		return ""
	}
	if name := ignoredIn(r.params, decrypts && !batched); name != "" {
		return name
	}
	if batched {
		for i, item := range r.items() {
			if name := ignoredIn(item, decrypts); name != "" {
				return fmt.Sprintf("batch_input[%d].%s", i, name)
			}
		}
	}
	return ""
}

// A program repeats its mistake in every request, so the same line is written only once in a warningPeriod.
// maxWarnings bounds the lines, and the memory, of all callers in that period.
const (
	warningPeriod = time.Hour
	maxWarnings   = 1000
)

// CallerLog tells the operator who sends an encryption_context that binds nothing, so that they can find the programs to fix.
type CallerLog struct {
	Logger *slog.Logger
	// Caller names the sender of the request that the context belongs to.
	Caller func(context.Context) string

	mu     sync.Mutex
	until  time.Time // the end of the current period
	warned map[callerRoute]bool
}

type callerRoute struct{ caller, route, key string }

func (l *CallerLog) warn(ctx context.Context, route, key string) {
	if l == nil {
		return
	}
	line := callerRoute{l.Caller(ctx), route, fmt.Sprintf("%.256s", key)}
	if l.due(line, time.Now()) {
		l.Logger.WarnContext(ctx, "encryption_context binds nothing", "caller", line.caller, "route", route, "key", line.key)
	}
}

// due reports whether a line may be written now, and counts it if so.
func (l *CallerLog) due(line callerRoute, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !now.Before(l.until) {
		l.until = now.Add(warningPeriod)
		l.warned = map[callerRoute]bool{}
	}
	if l.warned[line] || len(l.warned) >= maxWarnings {
		return false
	}
	l.warned[line] = true
	return true
}
