package browser

import (
	"context"
	_ "embed"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/chromedp/cdproto/fetch"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
)

// Keys for Press.
const (
	Tab       = kb.Tab
	Enter     = kb.Enter
	Escape    = kb.Escape
	ArrowUp   = kb.ArrowUp
	ArrowDown = kb.ArrowDown
)

//go:embed page.js
var helpers string

// helper is the JavaScript that calls a function of page.js.
func helper(name string, args ...string) string {
	list, _ := json.Marshal(append([]string{}, args...))
	return fmt.Sprintf("(() => {%s\nreturn %s(...%s)})()", helpers, name, list)
}

// Open goes to url and waits until it has loaded. Any HTTP status will do, but no answer at all fails the test.
func (b *Browser) Open(url string) {
	b.t.Helper()
	var result struct{ ErrorText string }
	b.must("opening "+url, b.call("Page.navigate", object{"url": url}, &result))
	if result.ErrorText != "" && result.ErrorText != "net::ERR_HTTP_RESPONSE_CODE_FAILURE" {
		b.t.Fatalf("opening %s: %s", url, result.ErrorText)
	}
	b.settle()
}

// URL is the address of the page.
func (b *Browser) URL() (url string) {
	b.t.Helper()
	b.eventually("reading the address", func() error { return b.eval(0, "location.href", &url) })
	return url
}

// Text is the visible text of the page. What fields hold is no part of it.
func (b *Browser) Text() (text string) {
	b.t.Helper()
	b.eventually("reading the page", func() error { return b.eval(0, "document.body.innerText", &text) })
	return text
}

// Await waits until the visible text contains text, and the page has loaded. All runs of white space count as the same.
func (b *Browser) Await(text string) {
	b.t.Helper()
	squeeze := func(s string) string { return strings.Join(strings.Fields(s), " ") }
	b.eventually(fmt.Sprintf("waiting for %q", text), func() error {
		var shown string
		err := b.eval(0, "document.body.innerText", &shown)
		if err == nil && !strings.Contains(squeeze(shown), squeeze(text)) {
			return errors.New("it is not there")
		}
		return err
	})
	b.settle()
}

// Click clicks the link, button, summary, checkbox or radio button whose whole text, label or aria-label is label.
// It waits until there is just one, visible and enabled (links to one address count as one), and then for the navigation, if the click starts one.
// A navigation that a script starts later needs Await.
func (b *Browser) Click(label string) {
	b.t.Helper()
	var at struct{ X, Y float64 }
	b.eventually(fmt.Sprintf("clicking %q", label), func() error { return b.eval(0, helper("aim", label), &at) })
	b.do("Input.dispatchMouseEvent", object{"type": "mouseMoved", "x": at.X, "y": at.Y})
	for _, event := range []string{"mousePressed", "mouseReleased"} {
		b.do("Input.dispatchMouseEvent", object{"type": event, "x": at.X, "y": at.Y, "button": "left", "clickCount": 1})
	}
	b.settle()
}

// Fill types value into the one visible field whose label is label, in place of what it holds.
// In a select it chooses, by arrow keys, the option with that text or value.
func (b *Browser) Fill(label, value string) {
	b.t.Helper()
	var plan struct {
		Select bool
		Steps  int
	}
	b.eventually(fmt.Sprintf("filling %q", label), func() error { return b.eval(0, helper("enter", label, value), &plan) })
	switch {
	case !plan.Select:
		b.Press(kb.Backspace, value)
	case plan.Steps < 0:
		b.Press(strings.Repeat(ArrowUp, -plan.Steps))
	default:
		b.Press(strings.Repeat(ArrowDown, plan.Steps))
	}
}

// Press presses keys such as Tab and Enter, or types text, and waits for the navigation, if that starts one.
func (b *Browser) Press(keys ...string) {
	b.t.Helper()
	for _, key := range strings.Join(keys, "") {
		for _, event := range kb.Encode(key) {
			b.must("pressing a key", b.key(event))
		}
	}
	b.settle()
}

// Focused is the accessible name of the element that has the focus, as Chromium computes it. It is empty if none has.
func (b *Browser) Focused() string {
	b.t.Helper()
	var element struct{ Result struct{ ObjectID string } }
	js := "document.activeElement === document.body ? null : document.activeElement"
	b.must("finding the focus", b.call("Runtime.evaluate", object{"expression": js}, &element))
	if element.Result.ObjectID == "" {
		return ""
	}
	var tree struct {
		Nodes []struct{ Name struct{ Value string } }
	}
	params := object{"objectId": element.Result.ObjectID, "fetchRelatives": false}
	b.must("naming the focus", b.call("Accessibility.getPartialAXTree", params, &tree))
	if len(tree.Nodes) == 0 {
		return ""
	}
	return strings.TrimSpace(tree.Nodes[0].Name.Value)
}

// Eval runs js in the page, awaits it if it is a promise, and decodes its value as JSON into out, unless that is nil.
func (b *Browser) Eval(js string, out any) {
	b.t.Helper()
	b.must("evaluating "+js, b.eval(0, js, out))
}

// WithoutScript turns the scripts of pages off or on again. Call it before Open. All methods still work, but timers in Eval do not.
func (b *Browser) WithoutScript(without bool) {
	b.t.Helper()
	b.noScript = without
	b.do("Emulation.setScriptExecutionDisabled", object{"value": without})
}

// Size sets the size of the window, in CSS pixels.
func (b *Browser) Size(width, height int) {
	b.t.Helper()
	b.do("Emulation.setDeviceMetricsOverride", object{"width": width, "height": height, "deviceScaleFactor": 1, "mobile": false})
}

// Dark says whether the user prefers dark colours.
func (b *Browser) Dark(dark bool) {
	b.t.Helper()
	scheme := "light"
	if dark {
		scheme = "dark"
	}
	b.do("Emulation.setEmulatedMedia", object{"features": []object{{"name": "prefers-color-scheme", "value": scheme}}})
}

// Screenshot writes the whole page as NAME.png into $CONCLAVE_SCREENSHOTS, or else a temporary directory, and returns the path.
func (b *Browser) Screenshot(name string) string {
	b.t.Helper()
	dir := os.Getenv("CONCLAVE_SCREENSHOTS")
	if dir == "" {
		dir = b.t.TempDir()
	}
	var shot struct{ Data []byte }
	b.must("taking a screenshot", b.call("Page.captureScreenshot", object{"captureBeyondViewport": true}, &shot))
	file := filepath.Join(dir, name+".png")
	b.must("keeping a screenshot", errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, shot.Data, 0o644)))
	return file
}

// SecurityKey plugs in a virtual CTAP2 key for USB. Its owner touches it, and is verified, whenever it asks.
// WebAuthn wants a name: it works on localhost, not on 127.0.0.1.
func (b *Browser) SecurityKey() {
	b.t.Helper()
	b.do("WebAuthn.enable", object{"enableUI": false})
	b.do("WebAuthn.addVirtualAuthenticator", object{"options": object{
		"protocol": "ctap2", "transport": "usb", "automaticPresenceSimulation": true,
		"hasResidentKey": true, "hasUserVerification": true, "isUserVerified": true,
	}})
}

// Rewrite plays a lying server: from now on every document, but no redirect, goes through rewrite. Nil ends that.
// Status and headers stay. The function runs on another goroutine and must not use the browser.
func (b *Browser) Rewrite(rewrite func(url string, body []byte) []byte) {
	b.t.Helper()
	b.mu.Lock()
	b.rewrite = rewrite
	b.mu.Unlock()
	if rewrite == nil {
		b.do("Fetch.disable", object{})
		return
	}
	b.do("Fetch.enable", object{"patterns": []object{{"resourceType": "Document", "requestStage": "Response"}}})
}

// answer lets a response go on that Rewrite has held.
func (b *Browser) answer(e *fetch.EventRequestPaused, rewrite func(string, []byte) []byte) {
	if rewrite == nil || e.ResponseStatusCode == 0 || e.ResponseStatusCode/100 == 3 {
		_ = b.call("Fetch.continueRequest", object{"requestId": e.RequestID}, nil) // The tab may have moved on.
		return
	}
	var response struct {
		Body          string
		Base64Encoded bool
	}
	err := b.call("Fetch.getResponseBody", object{"requestId": e.RequestID}, &response)
	body := []byte(response.Body)
	if response.Base64Encoded {
		body, err = base64.StdEncoding.DecodeString(response.Body)
	}
	headers := []object{}
	for _, header := range e.ResponseHeaders {
		if name := strings.ToLower(header.Name); name != "content-length" && name != "content-encoding" {
			headers = append(headers, object{"name": header.Name, "value": header.Value})
		}
	}
	if err == nil {
		err = b.call("Fetch.fulfillRequest", object{
			"requestId": e.RequestID, "responseCode": e.ResponseStatusCode, "responseHeaders": headers,
			"body": base64.StdEncoding.EncodeToString(rewrite(e.Request.URL, body)),
		}, nil)
	}
	if err != nil {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.faults = append(b.faults, fmt.Sprintf("rewriting %s: %v", e.Request.URL, err))
	}
}

func (b *Browser) key(event *input.DispatchKeyEventParams) error {
	ctx, cancel := context.WithTimeout(b.ctx, patience)
	defer cancel()
	_, err := chromedp.Call(ctx, input.DispatchKeyEvent, *event)
	return err
}
