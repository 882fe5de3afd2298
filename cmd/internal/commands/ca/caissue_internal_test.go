package ca

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestARenewalIsNotOverslept: the pause was worked out by a clock that was behind, and is set right.
func TestARenewalIsNotOverslept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		if !pauseUnless(t.Context(), time.Hour, func() bool { return time.Since(began) >= time.Minute }) || time.Since(began) > time.Minute+clockLook {
			t.Errorf("it woke after %v", time.Since(began))
		}
		began = time.Now()
		if !pauseUnless(t.Context(), 25*time.Second, func() bool { return false }) || time.Since(began) != 25*time.Second {
			t.Errorf("a pause of 25 s took %v", time.Since(began))
		}
	})
}
