package browser

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/andybalholm/brotli"
)

// resources is the archive of Chromium's own files. Lighthouse is among them, and carries axe-core.
const resources = "/usr/lib/chromium/resources.pak"

// Audit fails the test, and lets it go on, if the page has any Findings.
func (b *Browser) Audit() {
	b.t.Helper()
	if findings := b.Findings(); len(findings) > 0 {
		b.t.Errorf("accessibility of %s:\n%s", b.URL(), strings.Join(findings, "\n"))
	}
}

// Findings lists what makes the page hard to use, at its present size and colours. Each begins with the name of its rule.
//
// The rules are those of axe-core for WCAG 2.2 A and AA and its best practices, and three more: the page does not scroll sideways
// (horizontal-scroll), Tab reaches every visible control (tab-reach), and each then shows an outline (focus-outline).
func (b *Browser) Findings() []string {
	b.t.Helper()
	literal, err := axe()
	b.must("looking for axe-core", err)
	b.settle()
	if b.noScript { // axe-core needs timers. Scripts that the page has skipped stay skipped.
		b.WithoutScript(false)
		defer b.WithoutScript(true)
	}
	// In a world of its own, the audit shares only the document with the page.
	var created struct{ ExecutionContextID int }
	b.must("making a world", b.call("Page.createIsolatedWorld", object{"frameId": b.frame, "worldName": "audit"}, &created))
	world := created.ExecutionContextID
	var source string
	b.must("unquoting axe-core", b.eval(world, "globalThis.axe ? '' : "+literal, &source))
	b.must("loading axe-core", b.eval(world, source, nil))
	var violations, overflow []string
	b.must("running axe-core", b.eval(world, helper("violations"), &violations))
	b.must("measuring the page", b.eval(world, helper("overflow"), &overflow))
	return slices.Concat(violations, overflow, b.walk(world))
}

// maxWalks bounds the attempts on a page that never stops changing.
const maxWalks = 5

// walk goes through the page by Tab. A page that updates itself can replace a control, or move it out of view before it is inspected.
// So a walk that overlaps an update is repeated if it has findings.
func (b *Browser) walk(world int) []string {
	b.t.Helper()
	for n := 1; ; n++ {
		if findings, updated := b.walkOnce(world); len(findings) == 0 || !updated || n == maxWalks {
			return findings
		}
	}
}

func (b *Browser) walkOnce(world int) (findings []string, updated bool) {
	b.t.Helper()
	var left int
	b.must("listing the controls", b.eval(world, helper("beginWalk"), &left))
	// Some controls, such as dates, take several presses.
	for idle := 0; left > 0 && idle < 20; idle++ {
		before := left
		b.Press(Tab)
		b.must("following the focus", b.eval(world, helper("step"), &left))
		if left < before {
			idle = 0
		}
	}
	var end struct {
		Findings []string
		Updated  bool
	}
	b.must("ending the walk", b.eval(world, helper("endWalk"), &end))
	return end.Findings, end.Updated
}

// axe is the source of axe-core as Lighthouse holds it: a template literal of JavaScript.
//
// The archive, in version 5, has a header of 12 bytes and then a table of 2 bytes of id and 4 of offset for each file, and one more.
// A file in Brotli begins with a mark of 2 bytes and its full size in 6.
var axe = sync.OnceValues(func() (string, error) {
	pak, err := os.ReadFile(resources)
	if err != nil {
		return "", err
	}
	number := binary.LittleEndian
	if len(pak) < 12 || number.Uint32(pak) != 5 {
		return "", fmt.Errorf("%s is not of version 5", resources)
	}
	literal := regexp.MustCompile("(?s)`/\\*! axe v(?:[^`\\\\]|\\\\.)*`")
	for i := range int(number.Uint16(pak[8:])) {
		file := pak[number.Uint32(pak[14+6*i:]):number.Uint32(pak[20+6*i:])]
		if len(file) < 100_000 || !bytes.HasPrefix(file, []byte{0x1e, 0x9b}) { // axe-core alone is larger.
			continue
		}
		text, err := io.ReadAll(brotli.NewReader(bytes.NewReader(file[8:])))
		if err != nil {
			return "", fmt.Errorf("%s: %w", resources, err)
		}
		if found := literal.Find(text); found != nil {
			return string(found), nil
		}
	}
	return "", fmt.Errorf("it is no longer in %s", resources)
})
