package vaultmove

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/time/rate"

	"github.com/conclave-vault/conclave/internal/lazyregexp"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/transport/kind"
)

// environment reads the variables of the commands vault and bao.
type environment func(name string) string

// lookup returns a setting and the variable that has it. As for the command bao, BAO_NAME takes precedence over VAULT_NAME.
func (getenv environment) lookup(name string) (value, variable string) {
	if value := getenv("BAO_" + name); value != "" {
		return value, "BAO_" + name
	}
	return getenv("VAULT_" + name), "VAULT_" + name
}

func (getenv environment) get(name string) string {
	value, _ := getenv.lookup(name)
	return value
}

// invalid is an error in the user's arguments or environment. try may be empty.
func invalid(try, format string, args ...any) error {
	return kind.New(kind.InvalidArgument, fmt.Sprintf(format, args...), map[string]string{kind.MetaTry: try})
}

func splitPath(path string) []string {
	return strings.FieldsFunc(path, func(r rune) bool { return r == '/' })
}

// parseAddress splits ADDRESS/MOUNT. Its error does not repeat the text, which may contain a password.
func parseAddress(text string) (server *url.URL, mount string, err error) {
	u, err := url.Parse(text)
	if err == nil && (u.Scheme == "https" || u.Scheme == "http") && u.Hostname() != "" && u.User == nil && u.RawQuery+u.Fragment == "" {
		parts := splitPath(u.Path)
		if len(parts) > 1 && parts[0] == "v1" { // copied from a URL of the API
			parts = parts[1:]
		}
		if len(parts) > 0 && !slices.Contains(parts, ".") && !slices.Contains(parts, "..") {
			return &url.URL{Scheme: u.Scheme, Host: u.Host}, strings.Join(parts, "/"), nil
		}
	}
	return nil, "", invalid("--from-vault https://vault.example.com:8200/transit",
		"--from-vault takes the server's URL followed by the mount's path, and nothing else")
}

// maxTokenFile is far above the size of a batch token, which is the longest kind.
const maxTokenFile = 64 << 10

// conclaveToken matches an API token, also in quotes, and the local token that conclave agent generates. Vault generates neither form.
var conclaveToken = lazyregexp.New(`cv[tb]_[0-9a-f]{16,}_|^[A-Z2-7]{26}$`)

// token returns the user's token for Vault. It refuses one of Conclave, which users of Conclave's Vault API have in the same variable.
func (getenv environment) token() (string, error) {
	const try = "export VAULT_TOKEN=TOKEN   (a token of the Vault server)"
	token, from := getenv.lookup("TOKEN")
	if home := cmp.Or(getenv("HOME"), getenv("USERPROFILE")); token == "" && home+getenv.get("TOKEN_PATH") != "" {
		from = cmp.Or(getenv.get("TOKEN_PATH"), filepath.Join(home, ".vault-token"))
		file, err := textfile.Read(from, maxTokenFile)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return "", invalid(try, "reading the token for Vault: %v", err)
		}
		token = string(textfile.Unmarked(file))
	}
	switch token = strings.TrimSpace(token); {
	case token == "":
		return "", invalid(try, "there is no token for Vault in VAULT_TOKEN, BAO_TOKEN or ~/.vault-token; token helpers are not run")
	case strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }):
		return "", invalid(try, "%s has more than a token", from)
	case conclaveToken.MatchString(token):
		return "", invalid(try, "%s has a token of Conclave, which was not sent to Vault", from)
	}
	return token, nil
}

func (getenv environment) transport() (*http.Transport, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: getenv.get("TLS_SERVER_NAME")}
	var err error
	if config.RootCAs, err = getenv.authorities(); err != nil {
		return nil, err
	}
	if skip, variable := getenv.lookup("SKIP_VERIFY"); skip != "" {
		if config.InsecureSkipVerify, err = strconv.ParseBool(skip); err != nil {
			return nil, invalid("", "%s must be true or false", variable)
		}
	}
	if cert, key := getenv.get("CLIENT_CERT"), getenv.get("CLIENT_KEY"); cert+key != "" {
		pair, err := textfile.ReadKeyPair(cert, key, "")
		if err != nil {
			return nil, invalid("", "reading VAULT_CLIENT_CERT and VAULT_CLIENT_KEY: %v", err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	transport := &http.Transport{TLSClientConfig: config, Proxy: http.ProxyFromEnvironment, MaxIdleConnsPerHost: MaxParallel}
	if address := cmp.Or(getenv.get("PROXY_ADDR"), getenv.get("HTTP_PROXY")); address != "" {
		proxy, err := url.Parse(address)
		if err != nil {
			return nil, invalid("", "VAULT_PROXY_ADDR or VAULT_HTTP_PROXY is not a URL")
		}
		transport.Proxy = http.ProxyURL(proxy)
	}
	return transport, nil
}

// authorities returns the CA certificates of the first setting that has any, or nil for those of the system.
func (getenv environment) authorities() (*x509.CertPool, error) {
	var text []byte
	var err error
	setting, variable := getenv.lookup("CACERT")
	if setting != "" {
		text, err = textfile.Read(setting, textfile.MaxPEM)
	} else if setting, variable = getenv.lookup("CACERT_BYTES"); setting != "" {
		text = []byte(setting)
	} else if setting, variable = getenv.lookup("CAPATH"); setting != "" {
		err = fs.WalkDir(os.DirFS(setting), ".", func(name string, entry fs.DirEntry, err error) error {
			if err != nil || entry.IsDir() {
				return err
			}
			file, err := textfile.Read(filepath.Join(setting, name), textfile.MaxPEM)
			text = append(append(text, file...), '\n')
			return err
		})
	} else {
		return nil, nil
	}
	var pool *x509.CertPool
	if err == nil {
		pool, err = textfile.Pool(text)
	}
	if err != nil {
		return nil, invalid("", "reading %s: %v", variable, err)
	}
	return pool, nil
}

// limiter applies VAULT_RATE_LIMIT, which has the form RATE[:BURST].
func (getenv environment) limiter() (*rate.Limiter, error) {
	setting, variable := getenv.lookup("RATE_LIMIT")
	if setting == "" {
		return rate.NewLimiter(rate.Inf, 0), nil
	}
	first, second, _ := strings.Cut(setting, ":")
	perSecond, errRate := strconv.ParseFloat(first, 64)
	burst, errBurst := strconv.Atoi(cmp.Or(second, "1"))
	if errRate == nil && errBurst == nil && perSecond > 0 && burst > 0 {
		return rate.NewLimiter(rate.Limit(perSecond), burst), nil
	}
	return nil, invalid("", "%s must be a number of requests a second, optionally followed by a colon and a burst", variable)
}
