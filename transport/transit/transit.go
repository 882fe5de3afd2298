package transit

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Prefix of all paths that this door answers.
const Prefix = "/v1/"

// door has the services that requests become calls of.
type door struct {
	keys    vaultpb.KeysClient
	crypto  vaultpb.CryptoClient
	cluster vaultpb.ClusterClient
	access  vaultpb.AccessClient
	logins  vaultpb.LoginsClient
	issuers vaultpb.IssuersClient
	objects vaultpb.ObjectsClient
	classes vaultpb.ClassesClient
	ready   func(context.Context) error
	system  []route // by way of the door, because capabilities reads the table that it stands in
	rsaKeys rsaMaker
	log     *CallerLog
}

// New makes the handler. Calls go to conn, with the request's context; who calls is the business of whoever made that: see Authorization.
// ready says why keys cannot be used, with an error of package kind. The size of a request's body must be bounded already.
// log may be nil.
func New(conn grpc.ClientConnInterface, ready func(context.Context) error, log *CallerLog) http.Handler {
	return &door{
		keys: vaultpb.NewKeysClient(conn), crypto: vaultpb.NewCryptoClient(conn), cluster: vaultpb.NewClusterClient(conn), access: vaultpb.NewAccessClient(conn),
		classes: vaultpb.NewClassesClient(conn),
		logins:  vaultpb.NewLoginsClient(conn), issuers: vaultpb.NewIssuersClient(conn), ready: ready, system: system, rsaKeys: make(rsaMaker, 1),
		objects: vaultpb.NewObjectsClient(conn), log: log,
	}
}

// request is one under way.
type request struct {
	*door
	*params
	place
	path      string               // below Prefix
	pattern   string               // of the route
	mount     *vaultpb.Mount       // nil: the mount has no record
	unchecked *vaultpb.VaultChecks // what the next call must carry; nil: nothing. The mount's record is not read meanwhile
	batch     []*params            // see items
	briefKey  *vaultpb.Key         // see explain
	scratch   *scratch
	namespace string
	token     string // as it came; only ever sent back
	code      int    // of the answer; 0: 200
	auth      object // of a login
	warnings  []string
	notices   []string // warnings that must not turn a 204 into a 200, so they also travel in a header

	restricted []uint32 // the key versions whose use the request has ended or narrowed; 0 stands for all

}

// object is one of JSON. As an answer it is put into Vault's envelope; a plain one is not.
type (
	object map[string]any
	plain  map[string]any
)

// handler answers with an object, a plain, a document, results, or nil for no content.
type handler func(*request, context.Context) (any, error)

// by makes a handler of a part's method.
func by[Part ~struct{ *request }](method func(Part, context.Context) (any, error)) handler {
	return func(r *request, ctx context.Context) (any, error) { return method(Part{r}, ctx) }
}

// route is one method of a path. In a pattern * is a key's name, ? any one part, and … the rest.
type route struct {
	method, pattern string
	action          string // that it takes on the key, as grants call it; empty: everybody may
	answer          handler
}

const (
	get    = http.MethodGet
	put    = http.MethodPut // and POST
	remove = http.MethodDelete
	list   = "LIST"
)

// Actions of routes that need a word.
const (
	never       = "never"  // the route only refuses
	public      = "public" // it answers without a credential, also below a disabled mount: verifiers depend on it
	mountAction = "key.mount"
)

// engine is what every mount has.
var engine = []route{
	{list, "keys", "", by(catalog.listKeys)},
	{get, "keys/*", "key.get", by(catalog.readKey)},
	{put, "keys/*", "key.create", by(catalog.createKey)},
	{remove, "keys/*", "key.destroy", by(catalog.deleteKey)},
	{put, "keys/*/config", "key.update", by(catalog.configure)},
	{put, "keys/*/rotate", "key.rotate", by(catalog.rotate)},
	{put, "keys/*/trim", "key.destroy", by(catalog.trim)},
	{remove, "keys/*/soft-delete", "key.suspend", by(catalog.softDelete)},
	{put, "keys/*/soft-delete-restore", "key.resume", by(catalog.softRestore)},
	{put, "keys/*/import", "key.import", by(catalog.importKey)},
	{put, "keys/*/import_version", "key.import", by(catalog.importVersion)},
	{get, "wrapping_key", "key.import", by(catalog.wrappingKey)},
	{put, "encrypt/*", "key.encrypt", (*request).encrypt},
	{put, "decrypt/*", "key.decrypt", (*request).decrypt},
	{put, "rewrap/*", "key.rewrap", (*request).rewrap},
	{put, "datakey/?/*", "key.datakey", (*request).dataKey},
	{put, "sign/*", "key.sign", (*request).sign},
	{put, "sign/*/?", "key.sign", (*request).sign},
	{put, "verify/*", "key.verify", (*request).verify},
	{put, "verify/*/?", "key.verify", (*request).verify},
	{put, "hmac/*", "key.mac", (*request).hmac},
	{put, "hmac/*/?", "key.mac", (*request).hmac},
	{put, "random", "", (*request).random},
	{put, "random/?", "", (*request).random},
	{put, "random/?/?", "", (*request).random},
	{put, "hash", "", (*request).hash},
	{put, "hash/?", "", (*request).hash},
	{get, "export/?/*/…", "key.get", by(catalog.export)},
	{get, "config/keys", "", by(mounts.readKeysConfig)},
	{put, "config/keys", "key.create", by(mounts.writeKeysConfig)},
	{list, "config/keys", "", by(catalog.listConfigFolder)},
	{get, "byok-export/?/*/…", never, refuses(errNoExport)},
	{get, "backup/*", never, refuses(errNoBackup)},
	{put, "restore", never, refuses(errNoBackup)},
	{put, "restore/*", never, refuses(errNoBackup)},
	{put, "keys/*/csr", never, refuses(errNoCertificates)},
	{put, "keys/*/set-certificate", never, refuses(errNoCertificates)},
	{put, "derive-key/*", never, refuses(errNoAgreement)},
	{get, "cache-config", never, refuses(errNoCache)},
	{put, "cache-config", never, refuses(errNoCache)},
}

// system is what stands below sys/ and auth/.
var system = []route{
	{get, "sys/health", "", by(server.health)},
	{get, "sys/seal-status", "", by(server.sealStatus)},
	{get, "sys/init", "", by(server.sealStatus)},
	{get, "sys/leader", "", by(server.leader)},
	{put, "sys/capabilities-self", "", by(server.capabilities)},
	{get, "sys/mounts", "", by(mounts.list)},
	{get, "sys/mounts/?/…", "", by(mounts.read)},
	{put, "sys/mounts/?/…", mountAction, by(mounts.write)},
	{remove, "sys/mounts/?/…", mountAction, by(mounts.disable)},
	{put, "sys/remount", never, refuses(errNoRemount)},
	{get, "sys/internal/ui/mounts", "", by(mounts.visibleMounts)},
	{get, "sys/internal/ui/mounts/?/…", "", by(mounts.ofPath)},
	{put, "sys/leases/renew/…", "", refuses(errNoLease)},
	{put, "sys/leases/lookup", "", refuses(errNoLease)},
	{put, "sys/leases/revoke/…", "", by(server.revokeLease)},
	{get, "auth/token/lookup-self", "", by(logins.lookupSelf)},
	{put, "auth/token/renew-self", "", by(logins.renewSelf)},
	{put, "auth/token/revoke-self", "", by(logins.revokeSelf)},
	{put, "auth/token/create", never, refuses(errNoTokens)},
	{get, "auth/approle/role/?/…", never, refuses(errNoAppRoles)},
	{put, "auth/approle/role/?/…", never, refuses(errNoAppRoles)},
	{put, "auth/?/login", "", by(logins.login)},
	{put, "auth/?/?/login", "", by(logins.login)},
}

// place is what a path names.
type place struct {
	mountPath string   // as it was written
	folder    string   // of the mount's keys; empty at the top
	name      string   // of the key, without its folder
	parts     []string // that stood for ? and …
}

// key is the name that the key has in Conclave.
func (p place) key() string { return strings.TrimPrefix(p.folder+"/"+p.name, "/") }

// role is the template that a path of the PKI or SSH engine ends with.
func (p place) role() string { return p.parts[len(p.parts)-1] }

// maxParts of a path: more than the longest name of a key has.
const maxParts = 160

func split(path string) []string {
	return strings.FieldsFunc(path, func(c rune) bool { return c == '/' })
}

// find returns the routes of a path, one for each method. The mount is the shortest beginning after which a route fits.
func (r *request) find(path string) (place, []route) {
	parts := split(path)
	if len(parts) == 0 || len(parts) > maxParts {
		return place{}, nil
	}
	if tool := len(parts) > 2 && parts[0] == "sys" && parts[1] == "tools" && (parts[2] == "random" || parts[2] == "hash"); !tool && (parts[0] == "sys" || parts[0] == "auth") {
		return fitting(r.system, parts)
	}
	for n := 1; n < len(parts); n++ {
		if at, routes := fitting(engine, parts[n:]); routes != nil {
			at.mountPath = strings.Join(parts[:n], "/")
			at.folder = folderOf(r.namespace, parts[:n])
			return at, routes
		}
	}
	return place{}, nil
}

// locate is find for all engines.
func (r *request) locate(path string) (at place, routes []route) {
	if at, routes = r.find(path); routes == nil {
		at, routes = authority{r}.find(path)
	}
	if routes == nil {
		return kv{r}.find(path)
	}
	return at, routes
}

// folderOf: a mount is a folder of keys, in that of its namespace. A last part "transit" names the engine, and no folder.
func folderOf(namespace string, mount []string) string {
	if mount[len(mount)-1] == "transit" {
		mount = mount[:len(mount)-1]
	}
	return strings.Join(slices.Concat(split(namespace), mount), "/")
}

func fitting(routes []route, parts []string) (at place, fit []route) {
	for _, r := range routes {
		if found, ok := r.match(parts); ok {
			at, fit = found, append(fit, r)
		}
	}
	return at, fit
}

func (r route) match(parts []string) (at place, ok bool) {
	for want := range strings.SplitSeq(r.pattern, "/") {
		switch {
		case want == "…":
			at.parts = append(at.parts, parts...)
			return at, true
		case len(parts) == 0:
			return at, false
		case want == "*":
			at.name = parts[0]
		case want == "?":
			at.parts = append(at.parts, parts[0])
		case want != parts[0]:
			return at, false
		}
		parts = parts[1:]
	}
	return at, len(parts) == 0
}

func methodOf(r *http.Request) string {
	switch listing, _ := strconv.ParseBool(r.URL.Query().Get("list")); {
	case r.Method == http.MethodPost:
		return put
	case r.Method == get && listing:
		return list
	case r.Method == http.MethodHead:
		return get
	}
	return r.Method
}

// ServeHTTP implements http.Handler.
func (d *door) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	q := &request{door: d, path: strings.TrimPrefix(r.URL.Path, Prefix), token: tokenOf(r), scratch: newScratch()}
	defer q.scratch.release(r.Body)
	if q.namespace = r.Header.Get("X-Vault-Namespace"); strings.Trim(q.namespace, "/") == "root" {
		q.namespace = ""
	}
	var routes []route
	q.place, routes = q.locate(q.path)
	method := methodOf(r)
	i := slices.IndexFunc(routes, func(r route) bool { return r.method == method })
	switch {
	case routes == nil:
		fail(w, http.StatusNotFound, textOf(unknownPathError(q.path)))
		return
	case i < 0:
		var methods []string
		for _, route := range routes {
			methods = append(methods, route.method)
		}
		fail(w, http.StatusMethodNotAllowed, "unsupported operation: this path takes "+strings.Join(slices.Compact(methods), ", "))
		return
	case !utf8.ValidString(q.path) || !utf8.ValidString(q.namespace):
		Refuse(w, errNotUTF8)
		return
	case r.Header.Get("X-Vault-Wrap-TTL") != "": // the caller does not want to see the answer
		fail(w, http.StatusBadRequest, "Conclave does not wrap responses; nothing was done")
		return
	}
	id := newID()
	ctx := metadata.AppendToOutgoingContext(r.Context(), "conclave-request-id", id)
	if trace := r.Header.Get("Traceparent"); trace != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, "traceparent", trace)
	}
	var answer any
	var err error
	if q.params, err = readParams(r, q.scratch); err == nil {
		answer, err = q.patiently(ctx, routes[i])
	}
	switch {
	case kind.Of(err) == kind.NotFound && method != put, kind.Metadata(err)[kind.MetaNoRoute] != "":
		// Clients take this code for "there is none", and any other for an error.
		fail(w, http.StatusNotFound, textOf(err))
	case err != nil:
		Refuse(w, err)
	default:
		q.reply(w, id, answer)
	}
}

// answer checks the request's mount, and runs its route.
func (r *request) answer(ctx context.Context, found route) (any, error) {
	if found.pattern == "sign/*" && (r.has("csr") || r.has("public_key")) { // the one path that all three engines have
		at, routes := authority{r}.find(r.path)
		i := slices.IndexFunc(routes, func(r route) bool { return r.method == put })
		if i < 0 {
			return nil, errNoPath
		}
		r.place, found = at, routes[i]
	}
	r.pattern = found.pattern
	if r.mountPath == "" || r.mountPath == "sys/tools" || found.action == public {
		return r.run(ctx, found)
	}
	folder := folderOf(r.namespace, split(r.mountPath))
	if ignored := r.ignoredEncryptionContext(); ignored != "" || !found.carriesChecks() {
		if err := r.checkMount(ctx, folder); err != nil {
			return nil, err
		} else if ignored != "" {
			return nil, r.refuseEncryptionContext(ctx, ignored)
		}
		return r.run(ctx, found)
	}
	r.unchecked = &vaultpb.VaultChecks{Folder: folder}
	answer, err := r.run(ctx, found)
	if r.unchecked != nil { // no call was made, or the mount is disabled
		err = cmp.Or(r.checkMount(ctx, folder), err)
	}
	return answer, err
}

func (r *request) run(ctx context.Context, found route) (any, error) {
	if found.method == put {
		if err := r.checkFolderInName(found.pattern); err != nil {
			return nil, err
		}
		if err := r.checkEngine(found.pattern); err != nil {
			return nil, err
		}
	}
	return found.answer(r, ctx)
}

func (r *request) reply(w http.ResponseWriter, id string, answer any) {
	if ignored := r.unread(); len(ignored) > 0 {
		r.warn("Endpoint ignored these unrecognized parameters: %.200s", fmt.Sprint(ignored))
	}
	for _, notice := range r.notices {
		w.Header().Add("Warning", fmt.Sprintf("299 - %+q", notice)) // RFC 7234 §5.5
	}
	code := max(r.code, http.StatusOK)
	if d, is := answer.(document); is {
		w.Header().Set("Content-Type", d.contentType)
		w.Header().Set("Cache-Control", "no-store") // a proxy must not hide a revocation
		_, _ = w.Write(d.body)                      // a client that went away reads nothing
	} else if whole, is := answer.(plain); is {
		write(w, code, whole)
	} else if answer != nil || r.auth != nil || r.warnings != nil {
		r.warnings = append(r.warnings, r.notices...)
		envelope := reply{RequestID: id, Warnings: r.warnings}
		if of, is := answer.(results); is {
			of.write(w, code, envelope)
			return
		}
		envelope.Auth, envelope.Data = r.auth, answer
		write(w, code, envelope)
	} else {
		w.WriteHeader(http.StatusNoContent)
	}
}

func (r *request) warn(format string, args ...any) {
	r.warnings = append(r.warnings, fmt.Sprintf(format, args...))
}

// Refuse writes an error of package kind as Vault's clients expect it. They try again after 429 and 5xx, log in again after 403, and give up after 400.
func Refuse(w http.ResponseWriter, err error) {
	code := kind.Of(err).HTTP()
	switch kind.Of(err) {
	case kind.Unauthenticated:
		code = http.StatusForbidden
	case kind.NotFound, kind.AlreadyExists, kind.KeyState, kind.Conflict, kind.Unsupported, kind.Budget:
		code = http.StatusBadRequest
	}
	if passes := kind.SetRetryAfter(w.Header(), err); !passes && code == http.StatusTooManyRequests {
		code = http.StatusBadRequest
	}
	fail(w, code, textOf(err))
}

// textOf begins with the words that programs look for.
func textOf(err error) string {
	text := kind.Received(err).Error()
	switch kind.Of(err) {
	case kind.Unauthenticated:
		text = "permission denied: invalid token: " + text
	case kind.Denied:
		text = "permission denied: " + text
	case kind.Sealed:
		text = "Vault is sealed: " + text
	}
	if try := kind.Metadata(err)[kind.MetaTry]; try != "" {
		text += "; try: " + try
	}
	return text
}

func fail(w http.ResponseWriter, code int, text string) {
	write(w, code, object{"errors": []string{text}})
}

func write(w http.ResponseWriter, code int, body any) {
	writeHeader(w, code)
	_ = json.NewEncoder(w).Encode(body) // a client that went away reads nothing
}

func writeHeader(w http.ResponseWriter, code int) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(code)
}

func invalid(format string, args ...any) error {
	return kind.New(kind.InvalidArgument, fmt.Sprintf(format, args...), nil)
}

// What Vault has and Conclave refuses.
var (
	errNoPath = kind.New(kind.NotFound, "unsupported path: Conclave has Vault's transit engine and parts of its PKI and SSH engines, "+
		"and no other; see conclave help vault-api", map[string]string{kind.MetaNoRoute: "true"})
	errNoBackup = invalid("keys are not backed up or restored in plain text: see conclave help backup, " +
		"and to bring a key from Vault, conclave help move-from-vault")
	errNoCertificates = invalid("a transit key has no certificate and signs no CSR in Conclave: certify it with conclave ca issue")
	errNoAgreement    = invalid("derive-key is not supported: agree on a secret with conclave agree and an ecdh-p256 key")
	errNoCache        = invalid("a mount has no cache of its own: the nodes' settings size the cache of keys")
	errNoRemount      = invalid("a mount cannot be moved, because its path is part of the names of its keys: enable another mount")
	errNoLease        = invalid("lease not found: no answer of Conclave has a lease")
	errNoTokens       = invalid("a token cannot create another one: an administrator runs conclave token create. " +
		"Terraform needs skip_child_token = true")
	errNoAppRoles = invalid("AppRoles are not managed through this API: an administrator runs conclave token create, " +
		"and the token's name is the role_id and the token is the secret_id")
	errNoRoles = invalid("a role is a template, and cannot be changed through this API: an administrator runs conclave ca template")
	errNoCAs   = invalid("CAs are not created or changed through this API: an administrator runs conclave ca create")
)

// refuses makes a handler that always answers with an error.
func refuses(err error) handler {
	return func(*request, context.Context) (any, error) { return nil, err }
}

// newID names a request, or a write.
func newID() string { return warrant.NewRequestID(time.Now()) }

// is reports whether an error of a call has one of some kinds.
func is(err error, kinds ...kind.Kind) bool {
	return err != nil && slices.Contains(kinds, kind.Of(err))
}
