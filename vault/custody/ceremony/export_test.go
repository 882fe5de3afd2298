package ceremony

import "testing"

// CheapPassphrases is for tests that open a file many times and are not about what guessing costs.
func CheapPassphrases(t *testing.T) {
	was := scryptWork
	scryptWork = 8
	t.Cleanup(func() { scryptWork = was })
}
