package cli

import (
	"strings"
	"testing"
)

func TestEachSystemHasItsDirectories(t *testing.T) {
	env := map[string]string{"HOME": "/home", "APPDATA": "/roaming", "LOCALAPPDATA": "/local"}
	for goos, want := range map[string][2]string{
		"linux":   {"/home/.config", "/home/.local/state"},
		"darwin":  {"/home/Library/Application Support", "/home/Library/Application Support"},
		"windows": {"/roaming", "/local"},
	} {
		c, getenv := conventionsOf(goos), func(name string) string { return env[name] }
		if got := [2]string{c.config.path(getenv), c.state.path(getenv)}; got != want {
			t.Errorf("%s: %q, want %q", goos, got, want)
		}
		if got := c.state.path(func(string) string { return "" }); got != "" {
			t.Errorf("%s without a home: %q", goos, got)
		}
	}
}

func TestHintsAreForTheSystemsShell(t *testing.T) {
	const try = "export CONCLAVE_CERT=FILE CONCLAVE_KEY=FILE   (or --cert and --key)"
	windows, mac := conventionsOf("windows"), conventionsOf("darwin")
	for _, c := range [][2]string{
		{windows.hint(try), "$env:CONCLAVE_CERT='FILE'; $env:CONCLAVE_KEY='FILE'   (or --cert and --key)"},
		{windows.hint("conclave log export --out FILE"), "conclave log export --out FILE"},
		{mac.hint(try), try},
		{windows.export("A", `C:\O'Neil’s $x`), `$env:A='C:\O''Neil’’s $x'`},
		{mac.export("A", "/O'Neil"), `export A='/O'\''Neil'`},
	} {
		if c[0] != c[1] {
			t.Errorf("got %s, want %s", c[0], c[1])
		}
	}
}

func TestWrappingBreaksNoCommand(t *testing.T) {
	const command = `conclave deny 'sso/O'\''Neil, Kim' user shop/k.1 --reason 'a. b'`
	want := "stop the caller\nwith:\n" + command + ";\nthen read the usage\nlog"
	if got := wrappedAroundCommands("stop the caller with: "+command+"; then read the usage log", 20); got != want {
		t.Errorf("got:\n%s", got)
	}
	if got := wrappedAroundCommands("  "+command, 20); !strings.Contains(got, `'sso/O'\''Neil, Kim' \`) {
		t.Errorf("on a line of its own:\n%s", got)
	}
}
