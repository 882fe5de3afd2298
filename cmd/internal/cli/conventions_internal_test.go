package cli

import "testing"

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
