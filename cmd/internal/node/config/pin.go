package config

import (
	"context"
	"errors"
	"fmt"
	"os"

	"go.yaml.in/yaml/v3"
	"golang.org/x/term"

	"github.com/conclave-vault/conclave/cmd/internal/terminal"
	"github.com/conclave-vault/conclave/cmd/internal/yamlfile"
	"github.com/conclave-vault/conclave/internal/stall"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/internal/wholefile"
)

// Limits of a PIN.
const (
	minPIN = 4
	maxPIN = 1024
)

// Read gets the PIN from its source. The caller wipes it.
func (p PIN) Read() ([]byte, error) {
	pin, err := p.read()
	if IsCredential(p.File) && (errors.Is(err, os.ErrNotExist) || errors.Is(err, os.ErrPermission)) {
		err = fmt.Errorf("%w; %s", err, credentialAdvice)
	}
	if err != nil {
		return nil, fmt.Errorf("the token's PIN: %w", err)
	}
	pin = textfile.LegacySecret(pin) // a device counts wrong PINs, so no upgrade may read another one from the same file
	if len(pin) < minPIN || len(pin) > maxPIN {
		clear(pin)
		return nil, fmt.Errorf("the token's PIN has %d bytes; %d to %d are needed", len(pin), minPIN, maxPIN)
	}
	return pin, nil
}

func (p PIN) read() ([]byte, error) {
	switch {
	case p.File != "":
		return stall.Read(context.Background(), p.File, func(path string) ([]byte, error) {
			return wholefile.ReadPrivate(path, maxPIN)
		})
	case p.FD != nil:
		f := os.NewFile(uintptr(*p.FD), "pin")
		if f == nil {
			return nil, fmt.Errorf("file descriptor %d is not open", *p.FD)
		}
		defer f.Close()
		return wholefile.ReadLimited(f, maxPIN)
	default:
		return prompt()
	}
}

func prompt() ([]byte, error) {
	if !term.IsTerminal(int(os.Stdin.Fd())) {
		return nil, errors.New("hsm.pin.prompt needs a terminal; use file or fd")
	}
	return terminal.Secret(context.Background(), "PIN of this node's token") // Ctrl-C ends it as a character
}

// checkPINShape refuses, without repeating it, what stands under hsm.pin and is not one of its sources: whoever writes the PIN itself
// there would otherwise find it in the decoder's error and so in the service's log. What is no YAML at all is left to the decoder.
func checkPINShape(b []byte) error {
	top, _ := yamlfile.Parse(b) // nil if it is no YAML
	_, section := entry(top, "hsm")
	_, pin := entry(section, "pin")
	if pin == nil || pin.ShortTag() == "!!null" {
		return nil
	}
	if line := wrongSource(pin); line != 0 {
		return fmt.Errorf("line %d: hsm.pin takes file (a path), fd (a number) or prompt (true); never put the PIN itself in this file", line)
	}
	return nil
}

func resolved(n *yaml.Node) *yaml.Node {
	if n != nil && n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

// sourceTags are the sources of a PIN, and the type of each.
var sourceTags = map[string]string{"file": "!!str", "fd": "!!int", "prompt": "!!bool"}

// wrongSource is the first line that is no source; 0 if there is none.
func wrongSource(pin *yaml.Node) int {
	if pin.Kind != yaml.MappingNode {
		return pin.Line
	}
	for i := 0; i+1 < len(pin.Content); i += 2 {
		value := resolved(pin.Content[i+1])
		want, known := sourceTags[pin.Content[i].Value]
		// A path may look like a number; the decoder takes any scalar for a string.
		fits := value.ShortTag() == want || value.ShortTag() == "!!null" || (want == "!!str" && value.Kind == yaml.ScalarNode)
		if !known || !fits {
			return pin.Content[i].Line
		}
	}
	return 0
}
