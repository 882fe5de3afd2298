package console

import (
	"bytes"
	"context"
	"embed"
	"html/template"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Prefix is that of all its paths.
const Prefix = "/console/"

const (
	// patience bounds the calls of a page. A change has longer: a restriction waits for the lease of a node that is gone.
	patience, changePatience = 10 * time.Second, 40 * time.Second
	// glance bounds what a page can do without.
	glance = 2 * time.Second
	// maxForm has room for the answer of a security key.
	maxForm = 64 << 10
)

// policy allows the console's own files and nothing else. A page adds where its forms may lead.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; base-uri 'none'; frame-ancestors 'none'; " +
	"require-trusted-types-for 'script'; trusted-types 'none'; form-action 'self'"

var (
	//go:embed pages
	pages embed.FS
	//go:embed assets
	assets embed.FS
)

// templates are parsed late: most nodes never show a page.
var templates = sync.OnceValue(func() *template.Template {
	return template.Must(template.New("").Funcs(words).ParseFS(pages, "pages/*.html"))
})

// api is the services that pages call.
type api struct {
	vaultpb.KeysClient
	vaultpb.ClassesClient
	vaultpb.ClusterClient
	vaultpb.AccessClient
	vaultpb.ApprovalsClient
	vaultpb.LoginsClient
	vaultpb.IssuersClient
	vaultpb.WalletsClient
	vaultpb.LogClient
	vaultpb.CeremoniesClient
}

// Node is what the console needs of the node that serves it.
type Node struct {
	// Secret is the same on all members, so a session is good at each.
	Secret func(purpose string) ([]byte, error)
	// Certificate names the one that a request's connection has proved; empty if there is none.
	Certificate func(context.Context) string
	// Reset reports whether the caller's second factor is gone that has counted since an index. It needs no quorum.
	Reset func(ctx context.Context, since uint64) bool
}

// Console serves the pages.
type Console struct {
	api
	node      Node
	local     *Local
	mux       *http.ServeMux
	providers *providers
	downloads chan struct{} // has an element for each one that is running
}

// New makes a node's door. Calls go to conn with the request's context, in which the node has put who calls: see Authorization.
func New(conn grpc.ClientConnInterface, node Node) *Console {
	c := newConsole(conn)
	c.node, c.providers = node, newProviders()
	c.open("GET login", loginPage)
	c.open("POST login", login)
	c.open("GET login/factor", admit)
	c.open("POST login/factor", admit)
	c.open("POST login/provider", leaveForProvider)
	c.open("GET login/callback", backFromProvider)
	c.open("POST logout", logout)
	c.handle("POST you/key", addSecurityKey)
	c.handlePasskeys()
	return c
}

func newConsole(conn grpc.ClientConnInterface) *Console {
	c := &Console{mux: http.NewServeMux(), downloads: make(chan struct{}, maxDownloads), api: api{
		vaultpb.NewKeysClient(conn), vaultpb.NewClassesClient(conn), vaultpb.NewClusterClient(conn), vaultpb.NewAccessClient(conn), vaultpb.NewApprovalsClient(conn),
		vaultpb.NewLoginsClient(conn), vaultpb.NewIssuersClient(conn), vaultpb.NewWalletsClient(conn), vaultpb.NewLogClient(conn),
		vaultpb.NewCeremoniesClient(conn),
	}}
	for pattern, show := range map[string]page{
		"GET {$}": clusterPage, "GET keys": keysPage, "GET key": keyPage, "GET change": changePage, "POST change": change,
		"GET incident": incidentPage, "GET wallets": walletsPage, "GET wallet": walletPage, "GET people": peoplePage, "GET grants": grantsPage,

		"GET ceremonies": ceremonyPage, "GET requests": requestsPage, "GET request": requestPage, "POST request": decide,
		"GET log": logPage, "GET proof": proofPage, "GET you": youPage, "POST you": showFactor, "POST you/codes": enrolCodes,

		"POST acknowledge": acknowledge, "GET usage": usagePage, "GET remedy": remedyPage, "POST remedy": applyRemedy,
		"GET create": createPage, "POST create": create, "GET setting": settingPage, "POST setting": saveSetting,
		"GET calendar": calendarPage, "GET sign-off": signOffPage, "POST sign-off": signOff,
		"GET withdraw-sign-off": withdrawalPage, "POST withdraw-sign-off": withdrawSignOff,
		"GET keys.csv": downloadKeys, "GET log.csv": downloadLog, "GET usage.csv": downloadUsage,
	} {
		c.handle(pattern, show)
	}
	c.mux.HandleFunc("GET "+Prefix+"assets/{file}", func(w http.ResponseWriter, r *http.Request) {
		http.ServeFileFS(w, r, assets, "assets/"+r.PathValue("file"))
	})
	c.open(" ", func(*visit) error { return kind.New(kind.NotFound, "there is no such page", nil) })
	return c
}

// page answers a visit, or returns an error before it has written anything.
type page func(*visit) error

// open adds a page for everybody.
func (c *Console) open(pattern string, show page) {
	method, path, _ := strings.Cut(pattern, " ")
	c.mux.HandleFunc(strings.TrimSpace(method+" "+Prefix+path), func(w http.ResponseWriter, r *http.Request) {
		bound := patience
		if r.Method == http.MethodPost || strings.HasSuffix(path, ".csv") {
			bound = changePatience
		}
		ctx, cancel := context.WithTimeout(r.Context(), bound)
		defer cancel()
		r.Body = http.MaxBytesReader(w, r.Body, maxForm)
		v := &visit{Console: c, w: w, r: r.WithContext(ctx), session: c.sessionOf(r), permissions: map[right]permission{}}
		err := v.parse()
		if err == nil {
			err = show(v)
		}
		if err != nil {
			v.fail(err)
		}
	})
}

// handle adds a page for whoever has logged in.
func (c *Console) handle(pattern string, show page) {
	c.open(pattern, func(v *visit) error {
		if v.session.Who == "" {
			return v.toLogin()
		}
		if v.session.Factor != 0 && c.node.Reset(v.ctx(), v.session.Factor) {
			return v.loginAgain(kind.New(kind.Unauthenticated, "the second factor with which you logged in was reset", nil))
		}
		return show(v)
	})
}

// ServeHTTP implements http.Handler. Whoever serves it refuses requests of other origins first: see http.CrossOriginProtection.
func (c *Console) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	protect(w)
	c.mux.ServeHTTP(w, r)
}

func protect(w http.ResponseWriter) {
	for name, value := range map[string]string{
		"Content-Security-Policy": policy, "Cache-Control": "no-store", "X-Content-Type-Options": "nosniff", "Referrer-Policy": "same-origin",
		"Cross-Origin-Opener-Policy": "same-origin", "Cross-Origin-Resource-Policy": "same-origin",
	} {
		w.Header().Set(name, value)
	}
}

// Refuse answers a request that the node has not let in.
func (c *Console) Refuse(w http.ResponseWriter, err error) {
	protect(w)
	(&visit{Console: c, w: w}).explain(err)
}

// to is the address of a page, with the names and values of its query. Empty values are left out.
func to(path string, query ...any) string {
	values := url.Values{}
	for i := 0; i+1 < len(query); i += 2 {
		if value := text(query[i+1]); value != "" {
			values.Set(text(query[i]), value)
		}
	}
	return strings.TrimSuffix(Prefix+path+"?"+values.Encode(), "?")
}

// visit is one request of a browser.
type visit struct {
	*Console
	w       http.ResponseWriter
	r       *http.Request
	session session

	permissions map[right]permission // that this page has asked for
}

func (v *visit) ctx() context.Context   { return v.r.Context() }
func (v *visit) get(name string) string { return strings.TrimSpace(v.r.Form.Get(name)) }

func (v *visit) parse() error {
	if err := v.r.ParseForm(); err != nil {
		return kind.New(kind.InvalidArgument, "the form cannot be read: go back, and send it again", nil)
	}
	if v.r.Method == http.MethodPost { // so a token is never taken from an address
		v.r.Form = v.r.PostForm
	}
	for _, values := range v.r.Form {
		values[0] = strings.ToValidUTF8(values[0], "?") // protobuf takes nothing else
	}
	return nil
}

// may asks whether the visitor has a right. Trying would leave a refusal in the logs, and many of those raise an alert.
func (v *visit) may(action, path string) (bool, error) {
	reply, err := v.Explain(v.ctx(), &vaultpb.ExplainRequest{Action: action, Path: path})
	return reply.GetAllowed(), err
}

// sees is may for a key that an address names. Any site can send a browser to any address.
func (v *visit) sees(name string) error {
	if may, err := v.may(string(fsm.ReadKey), name); may || err != nil {
		return err
	}
	return kind.New(kind.Denied, "there is no such key, or you may not see it", nil)
}

func (v *visit) key(name string) (*vaultpb.Key, error) {
	if err := v.sees(name); err != nil {
		return nil, err
	}
	reply, err := v.GetKey(v.ctx(), &vaultpb.GetKeyRequest{Name: name})
	return reply.GetKey(), err
}

// demand is may for a page that has nothing to show without the right.
func (v *visit) demand(action, whose string) error {
	if may, err := v.may(action, ""); may || err != nil {
		return err
	}
	return kind.New(kind.Denied, "this page is for "+whose, nil)
}

// frame is what stands around every page.
type frame struct {
	Title    string
	Section  string // of the navigation
	Trail    []crumb
	Done     string   // what the form did that has led here
	Live     bool     // the script loads it again every few seconds
	Slower   uint64   // seconds that it waits longer between two loads
	Problem  string   // with what was sent
	Warnings []string // of the login, on the first page after it
	Who      string
	Local    bool
	Page     any
	Sections []section

	DoneFirst  bool // Done is about another subject, so it stands above the title
	status     int
	leaderless bool // no question about rights would be answered
}

// with has the frame tell of an error in a form.
func (f frame) with(err error) frame {
	if err != nil {
		f.Problem, f.status = message(err), kind.Of(err).HTTP()
	}
	return f
}

func (v *visit) render(name string, f frame, data any) error {
	var body bytes.Buffer
	f.Who, f.Local, f.Done, f.Page = v.session.Who, v.local != nil, v.confirmation(), data
	if f.Who != "" && v.local == nil && v.read(v.r, warningsCookie, &f.Warnings) {
		v.forget(warningsCookie)
	}
	f.Sections = v.openSections(f)
	if err := templates().ExecuteTemplate(&body, name+".html", f); err != nil {
		return err
	}
	v.w.Header().Set("Content-Type", "text/html; charset=utf-8")
	v.w.WriteHeader(max(f.status, http.StatusOK))
	_, _ = io.WriteString(v.w, quote.Inert(body.String())) // who has hung up hears nothing
	return nil
}

func (v *visit) redirect(address string) error {
	v.w.Header().Set("Location", address)
	v.w.WriteHeader(http.StatusSeeOther)
	return nil
}

func (v *visit) fail(err error) {
	if kind.Of(err) == kind.Unauthenticated && v.local == nil && v.session.Who != "" {
		_ = v.loginAgain(err)
		return
	}
	v.explain(err)
}

func (v *visit) explain(err error) {
	kind.SetRetryAfter(v.w.Header(), err)
	titles := map[kind.Kind]string{kind.NotFound: "Not found", kind.Denied: "Not for you", kind.Unavailable: "No answer", kind.Deadline: "No answer", kind.Limit: "Too busy"}
	title, known := titles[kind.Of(err)]
	if !known || kind.AwaitsRaise(err) {
		title = "That did not work"
	}
	if title == "No answer" {
		err = kind.New(kind.Of(err), "the cluster has not answered, and perhaps has no quorum. The first page needs none. The reason: "+kind.Received(err).Error(), kind.Metadata(err))
	}
	if v.render("problem", frame{Title: title}.with(err), kind.Metadata(err)[kind.MetaTry]) != nil {
		http.Error(v.w, message(err), kind.Of(err).HTTP())
	}
}

// message is an error as a sentence, without the words that only name its kind.
func message(err error) string {
	if peer := kind.Metadata(err)[kind.MetaPeer]; peer != "" {
		return "Node " + peer + " does not answer"
	}
	name := strings.ToLower(strings.ReplaceAll(string(kind.Of(err)), "_", " "))
	return sentence(strings.TrimPrefix(kind.Received(err).Error(), name+": "))
}
