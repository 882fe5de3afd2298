package transit

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conclave-vault/conclave/internal/vaulttext"
)

const encryptionContext = "encryption_context"

// checkEncryptionContext warns of an encryption_context that the route ignores, because the caller believes that it keeps
// other tenants out. A strict mount refuses the whole request. Call it after checkMount, which authenticates the caller.
func (r *request) checkEncryptionContext(ctx context.Context) error {
	parameter := r.ignoredEncryptionContext()
	if parameter == "" {
		return nil
	}
	strict := slices.ContainsFunc(r.mount.GetOptions(), isStrictOption)
	r.log.warn(ctx, r.pattern, r.key(), strict)
	problem := parameter + " binds nothing here: it applies only to decrypting or rewrapping a ciphertext of Conclave's " +
		"or AWS KMS's API. To bind a value, pass context, as one base64 string, when you encrypt and decrypt it"
	if strict {
		return invalid("%s. Nothing was done, because the mount has the option %s", problem, vaulttext.StrictOption)
	}
	r.warn("%s", problem)
	return nil
}

// ignoredEncryptionContext names the first encryption_context that params.ciphertext will not read, or returns "".
func (r *request) ignoredEncryptionContext() string {
	decrypts := r.pattern == "decrypt/*" || r.pattern == "rewrap/*"
	batched := r.values["batch_input"] != nil && strings.Contains(parameters[r.pattern], batch)
	ignoredIn := func(p *params, read bool) bool {
		return !p.unset(encryptionContext) && (!read || p.hasVaultCiphertext())
	}
	if ignoredIn(r.params, decrypts && !batched) {
		return encryptionContext
	}
	if batched {
		for i, item := range r.items() {
			if ignoredIn(item, decrypts) {
				return fmt.Sprintf("batch_input[%d].%s", i, encryptionContext)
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

// CallerLog tells the operator who sends an encryption_context that binds nothing, because clients hide a response's warnings.
type CallerLog struct {
	Logger *slog.Logger
	// Caller names the sender of the request that the context belongs to.
	Caller func(context.Context) string

	mu     sync.Mutex
	until  time.Time // the end of the current period
	warned map[callerRoute]bool
}

type callerRoute struct {
	caller, route, key string
	refused            bool // a refusal must not hide that a later value was encrypted unbound
}

func (l *CallerLog) warn(ctx context.Context, route, key string, refused bool) {
	if l == nil {
		return
	}
	line := callerRoute{l.Caller(ctx), route, fmt.Sprintf("%.256s", key), refused}
	if l.due(line, time.Now()) {
		l.Logger.WarnContext(ctx, "encryption_context binds nothing",
			"caller", line.caller, "route", route, "key", line.key, "refused", refused)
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
