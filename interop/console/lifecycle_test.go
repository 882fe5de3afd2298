package console_test

import (
	"encoding/csv"
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/interop/browser"
	"github.com/conclave-vault/conclave/interop/rig"
)

// What a browser leaves of a laptop's screen and of a phone's, in CSS pixels.
const laptopWidth, laptopHeight, phoneWidth, phoneHeight = 1280, 680, 390, 700

// busyCluster makes 363 keys with the cluster's own probe, old versions that are still in use, and a few incidents.
const busyCluster = `
	conclave client-cert issue --role user --name checkout; conclave client-cert issue --role user --name billing
	conclave client-cert issue --role user --name reports; conclave client-cert issue --role user --name ci-runner
	as() { who=$1; shift; conclave "$@" --cert $who.crt --key $who.key; }
	{
		echo keys:
		for team in analytics billing identity payments releases web; do for site in eu us staging; do
			days=5
			for name in archive backups cards customers exports invoices ledger orders queue sessions; do
				days=$((days + 18))
				echo "- {name: $team/$site/$name, algorithm: aes-256-gcm, rotate_every: ${days}d, labels: {team: $team}}"
				echo "- {name: $team/$site/$name-signing, algorithm: ecdsa-p256, labels: {team: $team}}"
			done
		done; done
	} >keys.yaml
	conclave apply -f keys.yaml --yes
	conclave key create payments/cards --algorithm aes-256-gcm --rotate-every 90d --label users=checkout,billing,reports \
		--description "Encrypts stored card numbers"
	conclave key create identity/root-backup --algorithm ed25519 --label users=ci-runner
	conclave key update identity/root-backup --decoy
	echo message >message
	for who in reports billing checkout; do
		as $who encrypt payments/cards message --out $who.enc
		[ $who = checkout ] || conclave key rotate payments/cards
	done
	as reports decrypt payments/cards billing.enc --out billing.txt
	conclave key deactivate payments/cards --version 1 --reason re-encrypted --yes
	conclave key rotate web/eu/sessions; conclave key rotate billing/eu/ledger
	conclave sign analytics/eu/cards-signing --in message --out signature
	conclave grant ci-runner sign releases
	conclave key compromise releases/eu/archive-signing --reason "found in a build log" --yes
	conclave key suspend analytics/eu/exports --reason "unusual traffic"
	conclave key deactivate releases/us/queue-signing --reason replaced --yes; conclave key destroy releases/us/queue-signing
	for key in identity/root-backup releases/eu/archive-signing releases/us/queue-signing; do
		as ci-runner sign $key --in message --out stolen.$RANDOM || true
	done`

// endsWithin fails unless the first element that a selector finds ends within so many pixels of the top of the page.
func endsWithin(t *testing.T, b *browser.Browser, selector string, pixels int) {
	t.Helper()
	var bottom int
	b.Eval(fmt.Sprintf(`Math.ceil(document.querySelector(%q).getBoundingClientRect().bottom + scrollY)`, selector), &bottom)
	t.Logf("%s ends at %d pixels", selector, bottom)
	if bottom <= 0 || bottom > pixels {
		t.Errorf("%s on %s ends at %d pixels, want at most %d", selector, b.URL(), bottom, pixels)
	}
}

// approvesOnAPhone checks that the button is within two screens, and below all signed terms.
func approvesOnAPhone(t *testing.T, b *browser.Browser) {
	t.Helper()
	b.Size(phoneWidth, phoneHeight)
	endsWithin(t, b, "button[value=approve]", 2*phoneHeight)
	var top int
	b.Eval(`Math.ceil(document.querySelector("#verdict").getBoundingClientRect().top + scrollY)`, &top)
	endsWithin(t, b, "#terms", top)
}

func TestAnOfficerRunsHundredsOfKeys(t *testing.T) {
	c := rig.Start(t)
	c.Run(t, busyCluster)
	t.Run("screens", func(t *testing.T) { screens(t, c) })
	t.Run("keyboard", func(t *testing.T) { byKeyboard(t, c) })
	t.Run("phone", func(t *testing.T) {
		c.Run(t, "conclave key sign-off payments/cards --version 1 --reason re-encrypted")
		c.Run(t, "conclave request require destroy 1; conclave key destroy payments/cards --version 1 --reason re-encrypted || true")
		alice := locally(t, c, "conclave console --identity "+secret(c, "alice.custodian"))
		alice.Await("none that you may see")
		alice.Click("Destroy version 1 of key payments/cards")
		approvesOnAPhone(t, alice)
		look(alice, "busy-request")
	})
}

func screens(t *testing.T, c *rig.Cluster) {
	b := administrator(t, c, c.Nodes[0])
	await(b, "363 keys", "ci-runner touched the decoy identity/root-backup", "Deny access…", "Cancel destruction…")
	lacks(t, b, "127.0.0.1")
	b.Size(phoneWidth, phoneHeight)
	endsWithin(t, b, "#nodes", phoneHeight)
	b.Size(laptopWidth, laptopHeight)
	endsWithin(t, b, "#nodes", laptopHeight)
	endsWithin(t, b, "#today", laptopHeight)
	var tallest int
	b.Eval(`Math.max(...[...document.querySelectorAll("li:has([id^=event]) > p")].map((p) => p.offsetHeight))`, &tallest)
	if tallest > 24 {
		t.Errorf("an event is %d pixels high, which is more than a line", tallest)
	}
	look(b, "busy-cluster")

	tabTo(t, b, "Details")
	b.Press(browser.Enter)
	c.Run(t, "conclave key suspend web/us/queue --reason drill")
	if await(b, "web/us/queue", "Credential"); b.Focused() != "Details" {
		t.Errorf("an update moved the focus to %q", b.Focused())
	}

	b.Click("Keys")
	b.Size(laptopWidth, laptopHeight)
	endsWithin(t, b, "tbody tr:nth-child(15)", laptopHeight)
	look(b, "busy-keys")
	var file string
	b.Eval(`fetch(document.querySelector("#tools a").href).then((reply) => reply.text())`, &file)
	if rows, err := csv.NewReader(strings.NewReader(file)).ReadAll(); err != nil || len(rows) != 1+363 {
		t.Errorf("the inventory has %d lines: %v", len(rows), err)
	}
	b.Click("payments/")
	b.Click("Due in 30 days")
	await(b, "3 keys.", "Rotation in 23 days")
	b.Click("Old versions")
	await(b, "2 old versions", "reports, billing")
	look(b, "busy-old")
	b.Click("payments/cards")
	b.Size(laptopWidth, laptopHeight)
	endsWithin(t, b, "#versions", laptopHeight)
	look(b, "busy-key")
}

// byKeyboard takes a key from its creation to a scheduled destruction, with no click and no typed address.
func byKeyboard(t *testing.T, c *rig.Cluster) {
	c.Run(t, "conclave class create audited --from standard --usage-log durable")
	b := locally(t, c, "conclave console")
	enter := func(control, keys string) {
		t.Helper()
		tabTo(t, b, control)
		b.Press(keys)
	}
	enter("Keys", browser.Enter)
	enter("Create key", browser.Enter)
	look(b, "create")
	enter("Name", "shop/orders")
	enter("Create the key with version 1", browser.Enter)
	b.Await("Created key shop/orders (aes-256-gcm, class standard). Version 1 is in use.")

	enter("Change class", browser.Enter)
	enter("audited", browser.Enter)
	look(b, "class")
	enter("Move all versions to class audited", browser.Enter)
	b.Await("Changed the class of shop/orders from standard to audited.")
	enter("Change owner", browser.Enter)
	enter("New owner", "checkout"+browser.Enter)
	b.Await("from administrator/admin to checkout.")
	enter("Change rotation", browser.Enter)
	enter("Rotation period in days", "30"+browser.Enter)
	await(b, "to every 30 days.", "Rotation in 30 days")

	enter("Rotate to version 2…", browser.Enter)
	enter("Rotate to version 2", browser.Enter)
	b.Await("Rotated to version 2 of shop/orders.")
	for _, step := range []struct{ link, button, confirmation string }{
		{"Deactivate version 1…", "Deactivate version 1", "Deactivated version 1 of shop/orders."},
		{"Schedule destruction of version 1…", "Schedule destruction of version 1", "Scheduled the destruction of version 1 of"},
		{"Deactivate…", "Deactivate version 2", "Deactivated version 2 of shop/orders."},
		{"Schedule destruction of version 2…", "Schedule destruction of version 2", "Scheduled the destruction of version 2 of"},
	} {
		enter(step.link, browser.Enter)
		enter("Reason, for the log", "closed")
		enter("Type the key's name", "shop/orders")
		enter(step.button, browser.Enter)
		b.Await(step.confirmation)
	}
	look(b, "scheduled")
	c.Run(t, `conclave key show shop/orders -o json | jq -e '[.versions[].state] == ["destroy-scheduled", "destroy-scheduled"]'`)
}
