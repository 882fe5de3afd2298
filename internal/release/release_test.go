package release_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/internal/release"
)

var errBad = errors.New("the file is damaged")

func TestOnlyAHigherVersionIsNewer(t *testing.T) {
	for text, newer := range map[string]bool{
		"conclave usage 3\n":                    true,
		"conclave usage 10\n\x00\x01":           true,
		"conclave usage 2\n":                    false,
		"conclave usage 1\n":                    false,
		"conclave usage 3":                      false,
		"conclave usage 3x\n":                   false,
		"conclave usage \n":                     false,
		"conclave usage -3\n":                   false,
		"conclave usage 99999999999999999999\n": false,
		"conclave journal 3\n":                  false,
		"3\n":                                   false,
		"":                                      false,
	} {
		err := release.CheckMagic(errBad, "the file has format", text, "conclave usage 2\n")
		if (err != nil) != newer || errors.Is(err, release.ErrNewer) != newer || errors.Is(err, errBad) != newer {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestWrapKeepsTheClassAndHidesItsTextFromNewerData(t *testing.T) {
	cause := errors.New("it ends early")
	if err := release.Wrap(errBad, cause); !errors.Is(err, errBad) || !errors.Is(err, cause) || errors.Is(err, release.ErrNewer) ||
		err.Error() != "the file is damaged: it ends early" {
		t.Errorf("damage: %v", err)
	}
	err := release.Wrap(errBad, fmt.Errorf("record 0: %w", release.Check(nil, "it has layout", 2, 1)))
	if !errors.Is(err, errBad) || !errors.Is(err, release.ErrNewer) || strings.Contains(err.Error(), "damaged") ||
		!strings.HasPrefix(err.Error(), "record 0: it has layout 2, and this release reads up to 1; a newer release") {
		t.Errorf("newer data: %v", err)
	}
}

func FuzzVersionsFindsOnlyWhatTheTextSays(f *testing.F) {
	f.Add("conclave-join-2.abc")
	f.Add("conclave-join-007.")
	f.Fuzz(func(t *testing.T, text string) {
		found, known := release.Versions(text, "conclave-join-1.")
		number := strings.TrimLeft(strings.TrimPrefix(text, "conclave-join-"), "0")
		if known != 1 || found != 0 && (!strings.HasPrefix(text, "conclave-join-") || !strings.HasPrefix(number, fmt.Sprintf("%d.", found))) {
			t.Errorf("found %d, known %d", found, known)
		}
	})
}
