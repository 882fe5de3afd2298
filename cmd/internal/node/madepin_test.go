package node_test

import (
	"os"
	"testing"
)

// TestFoundMakesAPIN where the configuration names a file that is not there, and says so.
func TestFoundMakesAPIN(t *testing.T) {
	t.Parallel()
	p := newPlace(t)
	must(t, os.Remove(p.cfg.HSM.PIN.File))
	files, err := p.found()
	must(t, err)
	if !files.MadePIN {
		t.Error("it does not say that it made a PIN")
	}
	pin, err := p.cfg.HSM.PIN.Read()
	if err != nil || len(pin) < 52 {
		t.Errorf("a PIN of %d letters, %v", len(pin), err)
	}
}
