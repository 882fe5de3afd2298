package minutes

import (
	_ "embed"
	"html/template"
	"io"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

//go:embed page.html
var page string

// titles say what each ceremony is for.
var titles = map[fsm.Purpose]string{
	fsm.PurposeGenesis: "Making the master key", fsm.PurposeUnseal: "Unsealing the cluster", fsm.PurposeRoster: "Signing a roster of nodes",
	fsm.PurposeAppointment: "Appointing an administrator or approvers",
	fsm.PurposeCustodians:  "Dealing new shares of the master key", fsm.PurposeRotation: "Rotating the master key",
}

// Page writes the minutes as one HTML file for printing, which loads nothing else.
func (v Verified) Page(w io.Writer) error {
	t, err := template.New("minutes").Funcs(template.FuncMap{
		"title": func(p fsm.Purpose) string { return titles[p] },
		"time":  func(t time.Time) string { return t.Format("2006-01-02 15:04:05 MST") },
		"words": func(f fsm.Fingerprint) string { return ceremony.Words(f, " ") },
		"yes":   func(is bool) string { return map[bool]string{true: "yes", false: "no"}[is] },
	}).Parse(page)
	if err != nil {
		return err
	}
	return t.Execute(w, v)
}
