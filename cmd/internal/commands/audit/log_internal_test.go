package audit

import "testing"

func TestShortenedIDsKeepTheirRandomDigits(t *testing.T) {
	for text, want := range map[string]string{
		"kmip/db/01a2d3ee-b36a-7e1b-b03c-11560fda3e28":    "kmip/db/…0fda3e28", // these two were created in one millisecond
		"kmip/db/01a2d3ee-b36a-7e2c-9a41-7c02e95b61d4":    "kmip/db/…e95b61d4",
		"045e0672-158d-43ee-b805-99c85c2d964d":            "045e0672…",
		"serial=8c1b275b05ea40518c1b275b05ea4051 role=ca": "serial=8c1b275b… role=ca",
		"payments/20270103":                               "payments/20270103",
	} {
		if got := shortened(text); got != want {
			t.Errorf("%s is shortened to %s, want %s", text, got, want)
		}
	}
}
