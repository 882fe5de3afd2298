// Package release reports data that a newer release of Conclave wrote. Every reader of a versioned format uses it, so that such data gets
// one explanation and one next step, and is never called damaged.
//
// The errors of this package also match a class: the sentinel with which the reader refuses any other bad input. Callers therefore
// refuse newer data in the same way and with the same exit code. That matters because most version numbers are read before anything is
// authenticated: an attacker who edits one must not turn a failed verification into a milder result.
package release

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// ErrNewer matches every error about data of a newer release.
var ErrNewer = errors.New("a newer release of Conclave wrote it: upgrade this node or client to read it (conclave help upgrade)")

// classed is an error that also matches a sentinel whose text it does not show.
type classed struct {
	error
	class error
}

func (c classed) Unwrap() []error { return []error{c.error, c.class} }

// Newer reports data of a newer release. The evidence is a sentence about something that a checksum or signature covers. class may be nil.
func Newer(class error, evidence string) error {
	err := fmt.Errorf("%s; %w", evidence, ErrNewer)
	if class == nil {
		return err
	}
	return classed{err, class}
}

// Claimed is Newer for evidence that nothing vouches for.
func Claimed(class error, evidence string) error {
	return fmt.Errorf("%w. If no newer release can have written it, it was altered", Newer(class, evidence))
}

// Check returns nil unless the version that was found is higher than the newest known one. what is the start of a sentence that the
// version completes, such as "the backup has layout".
func Check[N ~int | ~uint8 | ~uint32 | ~uint64](class error, what string, found, known N) error {
	if found <= known {
		return nil
	}
	return Claimed(class, fmt.Sprintf("%s %d, and this release reads up to %d", what, found, known))
}

// CheckMagic is Check for a text that should begin with magic, whose last number is a version: "conclave usage 2\n".
func CheckMagic(class error, what, text, magic string) error {
	found, known := Versions(text, magic)
	return Check(class, what, found, known)
}

const digits = "0123456789"

// Versions returns the version in magic, and the one that text has in its place. found is 0 unless text begins with magic in everything
// but that number.
func Versions(text, magic string) (found, known uint64) {
	end := strings.LastIndexAny(magic, digits) + 1
	family := strings.TrimRight(magic[:end], digits)
	known, _ = strconv.ParseUint(magic[len(family):end], 10, 16) // a magic is a constant of ours
	rest, ours := strings.CutPrefix(text, family)
	after := strings.TrimLeft(rest, digits)
	found, err := strconv.ParseUint(rest[:len(rest)-len(after)], 10, 16)
	if !ours || err != nil || !strings.HasPrefix(after, magic[end:]) {
		return 0, known
	}
	return found, known
}

// Wrap puts err in a class, as fmt.Errorf("%w: %w", class, err) does. It leaves out the text of the class, which usually speaks of
// damage, if err is about data of a newer release.
func Wrap(class, err error) error {
	if errors.Is(err, ErrNewer) {
		return classed{err, class}
	}
	return fmt.Errorf("%w: %w", class, err)
}
