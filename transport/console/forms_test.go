package console_test

import (
	"html"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// TestNoChangeIgnoresAChoice reads every template. A browser sends only the named fields of the form whose button was
// pressed, so any other field would look chosen and have no effect.
func TestNoChangeIgnoresAChoice(t *testing.T) {
	fields := regexp.MustCompile(`<(input|select|textarea)\b[^>]*>`)
	posts := regexp.MustCompile(`(?s)<form[^>]* method="post".*?</form>`)
	code := regexp.MustCompile(`(?s){{define "code"}}.*?{{end}}`) // a field that several forms include
	for _, file := range must(os.ReadDir("pages")) {
		page := string(must(os.ReadFile(filepath.Join("pages", file.Name()))))
		for _, field := range fields.FindAllString(page, -1) {
			if !strings.Contains(field, ` name="`) {
				t.Errorf("%s: %s has no name", file.Name(), field)
			}
		}
		if !posts.MatchString(page) {
			continue
		}
		for _, field := range fields.FindAllString(code.ReplaceAllString(posts.ReplaceAllString(page, ""), ""), -1) {
			if !strings.Contains(field, ` form="`) {
				t.Errorf("%s: %s is not sent with the page's change", file.Name(), field)
			}
		}
	}
}

func TestOnlyTheChosenVersionChanges(t *testing.T) {
	c := transporttest.Start(t, "n1")
	admin := c.Client(nil)
	create(t, admin, "k", "aes-256-gcm")
	must(admin.RotateKey(t.Context(), &vaultpb.RotateKeyRequest{Name: "k"}))
	v := loggedIn(t, c, c.AdminCertificate).get("change?name=k&do=deactivate").says("Deactivate versions 1 and 2")
	link := regexp.MustCompile(`href="([^"]*)"[^>]*>Version 1 `).FindStringSubmatch(v.body)
	if link == nil {
		t.Fatal("no link chooses version 1")
	}
	v.get(html.UnescapeString(link[1])).says("Deactivate version 1", "!Version 2: active")
	v.send(http.MethodPost, "change", v.form("reason", "old", "confirm", "mistyped")).says("Deactivate version 1")
	v.send(http.MethodPost, "change", v.form("reason", "old", "confirm", "k"))
	v.get("change?name=k&do=compromise").says("Version 1 (deactivated)", "Version 2 (active)")
}
