package e2e_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// keyDocument is `conclave key show -o json`.
type keyDocument struct {
	ID             string            `json:"id"`
	Name           string            `json:"name"`
	Algorithm      string            `json:"algorithm"`
	Class          string            `json:"class"`
	State          string            `json:"state"`
	PrimaryVersion uint32            `json:"primary_version"`
	Labels         map[string]string `json:"labels"`
	CreatedAt      time.Time         `json:"created_at"`
	Versions       []struct {
		Version       uint32     `json:"version"`
		State         string     `json:"state"`
		Reason        string     `json:"reason"`
		CompromisedAt *time.Time `json:"compromised_at"`
		OccurredAt    *time.Time `json:"occurred_at"`
		DestroyAt     *time.Time `json:"destroy_at"`
	} `json:"versions"`
	Barrier *struct {
		State     string   `json:"state"`
		WaitedFor []string `json:"waited_for"`
	} `json:"barrier"`
	Index uint64 `json:"index"`
}

func key(t *testing.T, who caller, name string) keyDocument {
	t.Helper()
	var k keyDocument
	who.document(t, &k, "key", "show", name)
	return k
}

// wantState demands the states of all versions, from 1 on.
func wantState(t *testing.T, who caller, name string, states ...string) keyDocument {
	t.Helper()
	k := key(t, who, name)
	var got []string
	for _, v := range k.Versions {
		got = append(got, v.State)
	}
	if !slices.Equal(got, states) {
		t.Fatalf("the versions of %s are %q, want %q", name, got, states)
	}
	return k
}

// lifeOfAKey goes through the states of NIST SP 800-57 as an officer would.
func lifeOfAKey(t *testing.T, c *devCluster) {
	who, m := c.admin, file(t, []byte("life"))
	who.ok(t, "key", "create", "life/a", "--algorithm", "ecdsa-p256", "--label", "team=red", "--label", "tier=1")
	k := wantState(t, who, "life/a", "active")
	if k.Class != "standard" || k.Labels["team"] != "red" || k.Labels["tier"] != "1" || time.Since(k.CreatedAt).Abs() > time.Minute || k.Index == 0 {
		t.Errorf("a new key: %+v", k)
	}
	signature := who.field(t, "signature", "sign", "life/a", "--in", m)

	who.refuses(t, 8, "key deactivate", "key", "destroy", "life/a")
	who.ok(t, "key", "suspend", "life/a", "--reason", "a look at it")
	k = wantState(t, who, "life/a", "suspended")
	if k.Versions[0].Reason != "a look at it" || k.Barrier == nil || k.Barrier.State != "done" {
		t.Errorf("a suspended key: %+v", k)
	}
	who.refuses(t, 8, "suspended", "sign", "life/a", "--in", m)
	who.refuses(t, 8, "suspended", "verify", "life/a", "--in", m, "--signature", signature)
	who.ok(t, "key", "resume", "life/a", "--reason", "it is fine")
	who.ok(t, "sign", "life/a", "--in", m)

	who.ok(t, "key", "deactivate", "life/a", "--reason", "its time is over")
	who.refuses(t, 8, "deactivated", "sign", "life/a", "--in", m)
	who.ok(t, "verify", "life/a", "--in", m, "--signature", signature)
	who.refuses(t, 8, "", "key", "resume", "life/a", "--reason", "again")

	who.ok(t, "key", "destroy", "life/a", "--after", "169h", "--reason", "enough")
	k = wantState(t, who, "life/a", "destroy-scheduled")
	if at := k.Versions[0].DestroyAt; at == nil || time.Until(*at) < 168*time.Hour || time.Until(*at) > 170*time.Hour {
		t.Errorf("destruction is due at %v", at)
	}
	who.ok(t, "key", "cancel-destroy", "life/a", "--reason", "wait")
	wantState(t, who, "life/a", "deactivated")
	wantHistory(t, who, "life/a", "key.create", "key.activate", "key.suspend", "key.resume", "key.deactivate", "key.destroy", "key.cancel")
}

// wantHistory demands that the history has these actions in this order; others may lie between.
func wantHistory(t *testing.T, who caller, name string, actions ...string) {
	t.Helper()
	var history struct {
		Items []struct {
			Action, Subject, Actor, To, Reason string
			Index, Leaf                        uint64
			Time                               time.Time
		} `json:"items"`
	}
	who.document(t, &history, "key", "history", name)
	var seen []string
	for _, e := range history.Items {
		seen = append(seen, e.Action)
		if e.Subject != "key/"+name || e.Actor == "" || e.Index == 0 || e.Time.IsZero() {
			t.Errorf("event %+v", e)
		}
		if len(actions) > 0 && strings.HasPrefix(e.Action, actions[0]) {
			actions = actions[1:]
		}
	}
	if len(actions) > 0 {
		t.Errorf("the history of %s is %q; %q is missing", name, seen, actions)
	}
}

// destroyWait: a class has a minimum, and a shorter wait is refused.
func destroyWait(t *testing.T, c *devCluster) {
	who := c.admin
	who.ok(t, "key", "create", "life/wait", "--algorithm", "hmac-sha256")
	who.ok(t, "key", "deactivate", "life/wait", "--reason", "x")
	if o := who.run(t, "key", "destroy", "life/wait", "--after", "1s"); o.code != 2 && o.code != 8 {
		t.Errorf("destruction in a second: exit %d: %s", o.code, o.errors)
	}
	wantState(t, who, "life/wait", "deactivated")
	who.ok(t, "key", "destroy", "life/wait")
	wantState(t, who, "life/wait", "destroy-scheduled")
}

// compromised: with a date of the past, for good; only a new version helps.
func compromised(t *testing.T, c *devCluster) {
	who, m := c.admin, file(t, []byte("compromise"))
	who.ok(t, "key", "create", "life/c", "--algorithm", c.signer())
	signature := who.field(t, "signature", "sign", "life/c", "--in", m)
	who.refuses(t, 2, "", "key", "compromise", "life/c", "--reason", "later", "--occurred", "2999-01-01T00:00:00Z")
	who.ok(t, "key", "compromise", "life/c", "--reason", "found on a train", "--occurred", "2026-01-02T03:04:05Z")
	k := wantState(t, who, "life/c", "compromised")
	v := k.Versions[0]
	if v.OccurredAt == nil || !v.OccurredAt.Equal(time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)) || v.CompromisedAt == nil {
		t.Errorf("a compromised version: %+v", v)
	}
	who.exits(t, 8, "sign", "life/c", "--in", m)
	who.exits(t, 8, "key", "resume", "life/c", "--reason", "x")
	who.exits(t, 8, "verify", "life/c", "--in", m, "--signature", signature)
	audit := []string{"verify", "life/c", "--in", m, "--signature", signature, "--reason", "audit"}
	if w := who.field(t, "warning", audit...); !strings.Contains(w, "compromised") {
		t.Errorf("verifying under a compromised key warns %q", w)
	}
	who.ok(t, "key", "rotate", "life/c")
	wantState(t, who, "life/c", "compromised", "active")
	who.ok(t, "sign", "life/c", "--in", m)
}

// compromisedData: reporting a theft loses no data. An administrator reads and rewraps it with a reason, which both logs have; nobody else does, and not without one.
func compromisedData(t *testing.T, c *devCluster) {
	who, plain := c.admin, file(t, []byte("a year of work"))
	old := plain + ".enc"
	who.ok(t, "key", "create", "life/data", "--algorithm", "aes-256-gcm", "--label", "users=demo")
	who.ok(t, "key", "create", "life/tags", "--algorithm", "hmac-sha256")
	who.ok(t, "encrypt", "life/data", "--in", plain, "--out", old)
	tag := who.field(t, "mac", "mac", "life/tags", "--in", plain)

	said := who.ok(t, "key", "compromise", "life/data", "--reason", "laptop stolen").errors
	if !strings.Contains(said, "1 of 1 versions") || !strings.Contains(said, "stays readable") {
		t.Errorf("a compromise says of itself %q", said)
	}
	who.ok(t, "key", "compromise", "life/tags", "--reason", "laptop stolen")
	who.refuses(t, 8, "--reason", "decrypt", "life/data", "--in", old)
	c.user.refuses(t, 8, "administrator", "decrypt", "life/data", "--in", old, "--reason", "I want it")
	for range 2 { // the second rests on the same entry
		if got := who.ok(t, "decrypt", "life/data", "--in", old, "--reason", "case 17").out; got != "a year of work" {
			t.Errorf("decrypted to %q", got)
		}
	}
	who.exits(t, 8, "encrypt", "life/data", "--in", plain)
	who.ok(t, "key", "rotate", "life/data")
	who.ok(t, "rewrap", "life/data", "--in", old, "--out", old+".2", "--reason", "case 17")
	if got := who.ok(t, "decrypt", "life/data", "--in", old+".2").out; got != "a year of work" {
		t.Errorf("rewrapped and decrypted to %q", got)
	}
	who.exits(t, 8, "verify-mac", "life/tags", "--in", plain, "--mac", tag)
	if w := who.field(t, "warning", "verify-mac", "life/tags", "--in", plain, "--mac", tag, "--reason", "case 17"); !strings.Contains(w, "compromised") {
		t.Errorf("a MAC of a compromised key verifies with the warning %q", w)
	}

	var history struct {
		Items []struct{ Action, Reason, Detail string }
	}
	who.document(t, &history, "key", "history", "life/data")
	var exceptions []string
	for _, e := range history.Items {
		if e.Action == "key.exception" && e.Reason == "case 17" {
			exceptions = append(exceptions, strings.Fields(e.Detail)[0])
		}
	}
	if want := []string{"action=key.decrypt", "action=key.rewrap"}; !slices.Equal(exceptions, want) {
		t.Errorf("the log has the exceptions %q, want %q", exceptions, want)
	}
	if err := patiently(5*time.Second, func() error { // it is on the disk half a second later
		var uses struct {
			Items []struct{ Reason string }
		}
		who.document(t, &uses, "usage", "list", "--key", "life/data")
		if n := len(slices.DeleteFunc(uses.Items, func(u struct{ Reason string }) bool { return u.Reason != "case 17" })); n != 3 {
			return fmt.Errorf("the usage log has %d uses with the reason, want 3", n)
		}
		return nil
	}); err != nil {
		t.Error(err)
	}
}

// revoked is KMIP's word for two things.
func revoked(t *testing.T, c *devCluster) {
	who := c.admin
	for reason, state := range map[string]string{"key compromise": "compromised", "cessation of operation": "deactivated"} {
		name := "life/revoke-" + state
		who.ok(t, "key", "create", name, "--algorithm", "hmac-sha256")
		who.ok(t, "key", "revoke", name, "--reason", reason)
		wantState(t, who, name, state)
		who.exits(t, 8, "mac", name, "--in", file(t, []byte("x")))
	}
}

// versions: each has a state of its own.
func versions(t *testing.T, c *devCluster) {
	who, plain := c.admin, file(t, []byte("of version one"))
	who.ok(t, "key", "create", "life/v", "--algorithm", "aes-256-gcm")
	old := plain + ".enc"
	who.ok(t, "encrypt", "life/v", "--in", plain, "--out", old)
	for range 2 {
		who.ok(t, "key", "rotate", "life/v")
	}
	if v := who.field(t, "primary_version", "key", "show", "life/v"); v != "3" {
		t.Errorf("the primary version is %s", v)
	}
	if got := who.ok(t, "decrypt", "life/v", "--in", old).out; got != "of version one" {
		t.Errorf("an old ciphertext decrypts to %q", got)
	}
	who.ok(t, "key", "suspend", "life/v", "--version", "1", "--reason", "only this one")
	wantState(t, who, "life/v", "suspended", "active", "active")
	who.exits(t, 8, "decrypt", "life/v", "--in", old)
	who.ok(t, "encrypt", "life/v", "--in", plain, "--out", plain+".3")
	if got := who.ok(t, "decrypt", "life/v", "--in", plain+".3").out; got != "of version one" {
		t.Errorf("a new ciphertext decrypts to %q", got)
	}
	who.exits(t, 3, "key", "suspend", "life/v", "--version", "9", "--reason", "no such")
	who.exits(t, 8, "encrypt", "life/v", "--in", plain, "--version", "1")
	if got := who.field(t, "version", "datakey", "life/v", "--version", "2"); got != "2" {
		t.Errorf("a data key under version %s, and 2 was named", got)
	}

	// Others know a signing key by its public half: what an old version was pinned for goes on, and no date changes that.
	who.ok(t, "key", "create", "life/pinned", "--algorithm", c.signer())
	if at := who.field(t, "next_rotation_at", "key", "show", "life/pinned"); at != "" {
		t.Errorf("a signing key rotates by itself at %s", at)
	}
	if at := who.field(t, "next_rotation_at", "key", "show", "life/v"); at == "" {
		t.Error("an encryption key of class standard has no next rotation")
	}
	pinned := who.ok(t, "key", "public", "life/pinned").out
	who.ok(t, "key", "rotate", "life/pinned")
	if got := who.field(t, "version", "sign", "life/pinned", "--in", plain, "--version", "1"); got != "1" {
		t.Errorf("signed with version %s, and 1 was named", got)
	}
	who.ok(t, "key", "set-primary", "life/pinned", "--version", "1")
	if got := who.ok(t, "key", "public", "life/pinned").out; got != pinned {
		t.Error("the first version was made the primary one again, and is not")
	}
	wantHistory(t, who, "life/pinned", "key.rotate", "key.set-primary")
	who.exits(t, 4, "key", "set-primary", "life/pinned", "--version", "2", "--cert", c.user.env["CONCLAVE_CERT"], "--key", c.user.env["CONCLAVE_KEY"])
}

// badArguments: what a user gets wrong is refused with its code, and nothing is made of it.
func badArguments(t *testing.T, c *devCluster) {
	who := c.admin
	create := func(name string, more ...string) []string {
		return append([]string{"key", "create", name, "--algorithm", c.signer()}, more...)
	}
	for _, bad := range [][]string{
		{}, {"nonsense"}, {"key", "create"}, {"key", "create", "bad/a"}, {"key", "create", "bad/a", "--algorithm", "rot13"},
		create("bad/a", "--class", "imaginary"), create("bad/a", "--label", "no-equals"), create("bad/a", "--no-such-flag"),
		create(""), create("bad name"), create("/bad"), create("bad/"), create("bad//name"), create("../bad"), create("bäd"), create("-bad"),
		create(strings.Repeat("n", 1025)), create("bad\x00name"), create("bad\nname"),
		{"key", "show"}, {"key", "show", "a", "b"}, {"key", "suspend", "dev/probe"}, {"status", "-o", "xml"}, {"sign", "dev/probe", "--in",
			"/does/not/exist"},
		{"verify", "dev/probe", "--in", "-"}, {"verify", "dev/probe", "--in", "-", "--signature", "!"}, {"key", "show", "dev/probe", "--field",
			"nope"},
		{"client-cert", "issue", "--role", "king", "--name", "x"}, {"client-cert", "issue", "--role", "node", "--name", "n1"}, {"node",
			"token", "bad name"},
		{"key", "create", "bad/a", "--algorithm", c.signer(), "--request-id", "17"}, {"key", "list", "--page-size", "1001"},
	} {
		if slices.ContainsFunc(bad, func(s string) bool { return strings.Contains(s, "\x00") }) {
			continue // the system cannot pass such an argument
		}
		if len(bad) == 0 {
			who.run(t) // help: whatever the code, no crash
			continue
		}
		who.exits(t, 2, bad...)
	}
	if list := who.ok(t, "key", "list", "--prefix", "bad").out; strings.Contains(list, "bad/") {
		t.Errorf("something came of it:\n%s", list)
	}
	who.refuses(t, 3, "bad/absent", "key", "show", "bad/absent")
	who.exits(t, 3, "sign", "bad/absent", "--in", "-")
	who.exits(t, 3, "key", "suspend", "bad/absent", "--reason", "x")
	who.exits(t, 10, create("dev/probe")...)
}

// classes: what a class forces. A demonstration accepts classes that demand a hardware boundary, or nobody could try them.
func classes(t *testing.T, c *devCluster) {
	who, m := c.admin, file(t, []byte("class"))
	for _, class := range []string{"public-trust", "standard", "low"} {
		who.ok(t, "key", "create", "class/"+class, "--algorithm", "ecdsa-p256", "--class", class)
		who.exits(t, map[string]int{"public-trust": 5}[class], "sign", "class/"+class, "--in", m) // two custodians approve each use
	}
	// What nobody can give is not demanded, and a slip that stops keys has a way back.
	who.ok(t, "class", "create", "frozen", "--from", "standard")
	who.refuses(t, 1, "only 3 can approve", "class", "update", "frozen", "--approval", "use:4")
	who.ok(t, "key", "set-class", "class/standard", "frozen")
	who.ok(t, "class", "update", "frozen", "--limit-operations", "1", "--limit-period", "365d")
	who.ok(t, "sign", "class/standard", "--in", m)
	who.exits(t, 8, "sign", "class/standard", "--in", m)
	who.refuses(t, 2, "--reason", "class", "update", "frozen", "--limit-operations", "0", "--limit-period", "0")
	who.ok(t, "class", "update", "frozen", "--limit-operations", "0", "--limit-period", "0", "--reason", "a slip")
	who.ok(t, "sign", "class/standard", "--in", m)
}
