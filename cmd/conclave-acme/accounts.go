package main

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"

	"github.com/go-chi/chi/v5"
	"github.com/smallstep/certificates/acme"
	"github.com/smallstep/certificates/acme/api"
	apilog "github.com/smallstep/certificates/api/log"
	"github.com/smallstep/certificates/api/render"
	"go.step.sm/crypto/jose"
)

// libraryRoutes is a router that remembers the library's POST handlers by their patterns.
type libraryRoutes struct {
	router chi.Router
	posts  map[string]http.HandlerFunc
}

// MethodFunc implements the library's Router.
func (l libraryRoutes) MethodFunc(method, pattern string, h http.HandlerFunc) {
	if method == http.MethodPost {
		l.posts[pattern] = h
	}
	l.router.MethodFunc(method, pattern, h)
}

// route adds the library's routes, and replaces its answers about existing accounts. The library refuses fields that a server must
// ignore (RFC 8555 §7.3.1 and §7.3.2), which certbot sends, and it cannot remove an account's last contact.
func route(router chi.Router) {
	library := libraryRoutes{router: router, posts: map[string]http.HandlerFunc{}}
	api.Route(library)
	path := func(link acme.LinkType) string {
		return acme.GetUnescapedPathSuffix(link, "{provisionerID}", "{accID}")
	}

	// The handler for key changes authenticates an account at any URL, and then always refuses.
	router.Post(path(acme.AccountLinkType), answerAccount(library.posts[path(acme.KeyChangeLinkType)], updateAccount))

	register := library.posts[path(acme.NewAccountLinkType)]
	lookUp := answerAccount(register, func(context.Context, *acme.Account, []byte) error { return nil })
	router.Post(path(acme.NewAccountLinkType), func(w http.ResponseWriter, r *http.Request) {
		var asked api.NewAccountRequest
		if json.Unmarshal(payloadOf(r.Context()), &asked) == nil && asked.OnlyReturnExisting && asked.Validate() != nil {
			lookUp(w, r)
			return
		}
		register(w, r)
	})
}

// answerAccount authenticates a request, applies change to the caller's account, and answers with the account. The library does not
// export its authentication, so refuser is a handler of the library that authenticates the request and then refuses it.
func answerAccount(refuser http.HandlerFunc, change func(ctx context.Context, a *acme.Account, payload []byte) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		refused := r
		var err error = acme.NewDetailedError(acme.ErrorMalformedType, "the request has more than one payload") // if it is not refused
		note := func(_ http.ResponseWriter, r *http.Request, refusal error) { refused, err = r, refusal }
		refuser(headersOnly{w}, r.WithContext(apilog.WithErrorLogger(r.Context(), note)))

		// The library adds the payload to the context last, after it has checked the nonce, the URL, the account and the signature.
		ctx := refused.Context()
		jws, parsed := ctx.Value(api.ContextKey("jws")).(*jose.JSONWebSignature)
		if !parsed || ctx.Value(api.ContextKey("payload")) == nil {
			render.Error(w, r, err)
			return
		}
		account, exists := ctx.Value(api.ContextKey("acc")).(*acme.Account)
		if !exists {
			render.Error(w, r, acme.NewError(acme.ErrorAccountDoesNotExistType, "no account has this key"))
			return
		}
		if err := change(ctx, account, jws.UnsafePayloadWithoutVerification()); err != nil {
			render.Error(w, r, err)
			return
		}
		links := acme.MustLinkerFromContext(ctx)
		links.LinkAccount(ctx, account)
		w.Header().Set("Location", links.GetLink(ctx, acme.AccountLinkType, account.ID))
		w.Header().Set("Content-Type", "application/json") // the refusal has set its own
		render.JSON(w, r, account)
	}
}

// headersOnly keeps the headers of a response, such as the next nonce, and discards its status and body.
type headersOnly struct{ http.ResponseWriter }

func (headersOnly) WriteHeader(int)             {}
func (headersOnly) Write(b []byte) (int, error) { return len(b), nil }

// updateAccount replaces the contacts or deactivates the account, and ignores every other field and status.
func updateAccount(ctx context.Context, account *acme.Account, payload []byte) error {
	if len(payload) == 0 { // POST-as-GET
		return nil
	}
	var asked api.UpdateAccountRequest
	switch err := json.Unmarshal(payload, &asked); {
	case err != nil:
		return acme.NewDetailedError(acme.ErrorMalformedType, "reading the account: %v", err)
	case asked.Status == acme.StatusDeactivated:
		account.Status = asked.Status
	case asked.Contact == nil:
		return nil
	case slices.Contains(asked.Contact, ""):
		return acme.NewDetailedError(acme.ErrorMalformedType, "a contact cannot be empty")
	default:
		account.Contact = asked.Contact
	}
	if err := acme.MustDatabaseFromContext(ctx).UpdateAccount(ctx, account); err != nil {
		return acme.WrapErrorISE(err, "updating the account")
	}
	return nil
}
