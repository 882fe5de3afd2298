package oidc

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/conclave-vault/conclave/fsm"
)

// claims are those of a verified token. Their values are any JSON, and numbers keep their digits.
type claims map[string]any

func parseClaims(payload []byte) (c claims, err error) {
	decoder := json.NewDecoder(bytes.NewReader(payload))
	decoder.UseNumber()
	err = decoder.Decode(&c)
	return c, err
}

// at follows a path. The whole of it is tried as a name first, because claims are often named by URLs.
func (c claims) at(path string) any {
	if value, has := c[path]; has {
		return value
	}
	first, rest, _ := strings.Cut(path, "/")
	if inner, ok := c[first].(map[string]any); ok {
		return claims(inner).at(rest)
	}
	return nil
}

// respell returns the path of a nested claim that was written with dots, as Keycloak does, or with a leading slash, as Vault does.
// It is empty if the token has no such claim.
func (c claims) respell(path string) string {
	path = strings.TrimPrefix(path, "/")
	if c[path] != nil {
		return path
	}
	for i, char := range path {
		if inner, ok := c[path[:i]].(map[string]any); ok && (char == '.' || char == '/') {
			if rest := claims(inner).respell(path[i+1:]); rest != "" {
				return path[:i] + "/" + rest
			}
		}
	}
	return ""
}

// misspelt explains the first of the paths that the token has only in another notation. It is empty if there is none.
func (c claims) misspelt(paths ...string) string {
	for _, path := range paths {
		if meant := c.respell(path); c.at(path) == nil && c.at(meant) != nil && meant != "" {
			return fmt.Sprintf("the token has no claim %s; an administrator must write it as %s in conclave provider add", path, meant)
		}
	}
	return ""
}

// list returns the texts, truths and numbers of a claim that is one of those or a list, and counts its other values.
func (c claims) list(path string) (all []string, others int) {
	value := c.at(path)
	items, isList := value.([]any)
	if !isList && value != nil {
		items = []any{value}
	}
	for _, item := range items {
		switch item.(type) {
		case string, bool, json.Number:
			all = append(all, fmt.Sprint(item))
		default:
			others++
		}
	}
	return all, others
}

// has reports whether a claim has one of the values.
func (c claims) has(path string, wanted ...string) bool {
	all, _ := c.list(path)
	return slices.ContainsFunc(all, func(value string) bool { return slices.Contains(wanted, value) })
}

// name is a claim that is a text or a number, as some providers write IDs; empty if it is neither.
func (c claims) name(path string) string {
	switch value := c.at(path).(type) {
	case string, json.Number:
		return fmt.Sprint(value)
	}
	return ""
}

func (c claims) seconds(claim string) float64 {
	number, _ := c[claim].(json.Number)
	value, _ := strconv.ParseFloat(string(number), 64) // 0 if it is missing
	return value
}

// session reads who logs in. The groups are left to addGroups.
func (c claims) session(p *fsm.Provider) (open fsm.OpenSession, err error) {
	for _, want := range p.Require {
		if why := c.misspelt(want.Name); why != "" {
			return open, errors.New(why)
		}
		if !c.has(want.Name, want.Value) {
			return open, fmt.Errorf("its claim %s does not have the value that the cluster requires", want.Name)
		}
	}
	if why := c.misspelt(p.SubjectClaim, p.IdentityClaim); why != "" {
		return open, errors.New(why)
	}
	open.Subject, open.Name = c.name(p.SubjectClaim), c.name(p.IdentityClaim)
	switch {
	case c["events"] != nil: // OpenID Connect Back-Channel Logout §2.4
		return open, errors.New("it reports an event, such as a logout, and cannot be used to log in")
	case open.Subject == "" || open.Name == "":
		return open, fmt.Errorf("it lacks one of the claims %s and %s; the login may need to request a scope (conclave provider add --scope), "+
			"or the node to ask for them (--userinfo)", p.SubjectClaim, p.IdentityClaim)
	case strings.ContainsRune(open.Subject, utf8.RuneError): // the decoder writes that for every malformed one, so two people could be one
		return open, fmt.Errorf("its claim %s has a malformed character", p.SubjectClaim)
	}
	if err := c.checkParty(p); err != nil {
		return open, err
	}
	if p.IdentityClaim == "email" {
		if err := c.checkEmail(p); err != nil {
			return open, err
		}
		open.Name = fsm.LowercaseMailAddress(open.Name)
	}
	// The token's own time says nothing: a provider issues new ones all day for the login of the morning.
	at := c.seconds("auth_time")
	if at > 0 && at < min(c.seconds("iat")+60, 1e11) && (c.has("amr", p.FactorAMR...) || c.has("acr", p.FactorACR...)) {
		open.Session.FactorUntil = fsm.TimeOf(time.Unix(int64(at), 0).Add(fsm.FactorLife))
	}
	return open, nil
}

// checkParty refuses a token that another client could have received for itself (OpenID Connect Core §3.1.3.7), unless an
// administrator has named that client.
func (c claims) checkParty(p *fsm.Provider) error {
	party, named := c["azp"].(string)
	audiences, _ := c.list("aud")
	accepted := party == p.Audience || slices.Contains(p.Parties, party) || slices.Contains(p.Require, fsm.Label{Name: "azp", Value: party})
	if !named || accepted || len(audiences) == 1 && len(p.Parties) == 0 {
		return nil
	}
	return fmt.Errorf("it was issued to another client, %.80q; an administrator can accept that client with: "+
		"conclave provider add --authorized-party", party)
}

// checkEmail refuses an address that its user may have chosen freely. Entra ID has xms_edov in the place of email_verified.
func (c claims) checkEmail(p *fsm.Provider) error {
	for _, claim := range []string{"email_verified", "xms_edov"} {
		switch {
		case c.has(claim, "true", "True", "1"):
			return nil
		case c[claim] != nil:
			return errors.New("the provider has not verified the email address")
		}
	}
	if p.TrustEmail {
		return nil
	}
	return errors.New("it has no claim email_verified; an administrator can name users by another claim (--identity-claim, or " +
		"--preset entra), or pass --trust-email to conclave provider add if users cannot choose their own addresses")
}
