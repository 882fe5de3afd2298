package console

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/base64"
	"encoding/json"
	"net/http"
	"time"
)

// Cookies are sealed, because a browser sends them to every port of a host: no other server there gets an API token out of one.
const (
	sessionCookie = "__Host-conclave"
	flowCookie    = "__Host-conclave-login"

	sessionLife = 8 * time.Hour
	loginLife   = 10 * time.Minute // for the provider, and for the second factor
)

// session is what a browser has shown. The cluster judges the credential at every call all the same.
type session struct {
	Token       string `json:"t,omitempty"` // empty: the connection's certificate
	Certificate string `json:"c,omitempty"` // see Node.Certificate
	Provided    bool   `json:"p,omitempty"` // the token is a session that this console has opened
	Who         string `json:"w,omitempty"` // empty until the login is complete
	Factor      uint64 `json:"f,omitempty"` // since when the second factor had counted that the login took; 0: it took none
	Next        string `json:"n,omitempty"` // where it goes then
}

func (s session) begun() bool { return s.Token != "" || s.Certificate != "" }

// Authorization is the header that stands for a request's session; none: the certificate counts. A header of the request itself never does.
func (c *Console) Authorization(r *http.Request) []string {
	if token := c.sessionOf(r).Token; token != "" {
		return []string{"Bearer " + token}
	}
	return nil
}

func (c *Console) sessionOf(r *http.Request) (s session) {
	if c.local != nil {
		return session{Who: c.local.Who}
	}
	if !c.read(r, sessionCookie, &s) || s.Token == "" && s.Certificate != c.node.Certificate(r.Context()) { // else one's own login would do for a stolen certificate
		return session{}
	}
	return s
}

type sealed struct {
	Until time.Time       `json:"u"`
	Value json.RawMessage `json:"v"`
}

func (c *Console) cipher() (cipher.AEAD, error) {
	key, err := c.node.Secret("console-cookie")
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

// read reports whether the request has a cookie that a member has sealed under this name, and that has not ended.
func (c *Console) read(r *http.Request, name string, into any) bool {
	cookie, err := r.Cookie(name)
	return err == nil && c.unseal(name, cookie.Value, into)
}

// unseal reports whether seal has made a text for this purpose, and the text has not expired.
func (c *Console) unseal(purpose, text string, into any) bool {
	aead, err := c.cipher()
	if err != nil {
		return false
	}
	box, _ := base64.RawURLEncoding.DecodeString(text)
	plain, err := aead.Open(nil, nil, box, []byte(purpose))
	var s sealed
	return err == nil && json.Unmarshal(plain, &s) == nil && time.Now().Before(s.Until) && json.Unmarshal(s.Value, into) == nil
}

// keep gives the browser a cookie until it is closed, and for life at most.
func (v *visit) keep(name string, value any, life time.Duration) error {
	box, err := v.seal(name, value, life)
	if err == nil {
		http.SetCookie(v.w, cookie(name, box))
	}
	return err
}

// seal encrypts any value that has a JSON form.
func (c *Console) seal(purpose string, value any, life time.Duration) (string, error) {
	aead, err := c.cipher()
	if err != nil {
		return "", err
	}
	plain, err := json.Marshal(map[string]any{"u": time.Now().Add(life), "v": value})
	return base64.RawURLEncoding.EncodeToString(aead.Seal(nil, nil, plain, []byte(purpose))), err
}

func (v *visit) forget(name string) {
	gone := cookie(name, "")
	gone.MaxAge = -1
	http.SetCookie(v.w, gone)
}

// cookie is Lax, so that a link in a mail, and the way back from a provider, find the session.
func cookie(name, value string) *http.Cookie {
	return &http.Cookie{Name: name, Value: value, Path: "/", Secure: true, HttpOnly: true, SameSite: http.SameSiteLaxMode}
}
