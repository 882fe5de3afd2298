package node_test

import (
	"os"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/node"
	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/vault/identity/members"
)

const (
	sealRefusal = "must name its seal mode"
	notAModule  = os.DevNull
)

// useDevice gives the node a module that cannot be loaded, so a step that is not refused fails when it opens the device.
func (p *place) useDevice(seal string) {
	p.cfg.Seal, p.cfg.HSM.Type, p.cfg.HSM.PKCS11 = seal, config.PKCS11Type, config.PKCS11{Module: notAModule, Token: "n1"}
}

func wantSealRefusal(t *testing.T, err error, want bool) {
	t.Helper()
	if err == nil || strings.Contains(err.Error(), sealRefusal) != want || strings.Contains(err.Error(), notAModule) == want {
		t.Errorf("a refusal is expected: %t; the error is %v", want, err)
	}
}

func TestANewNodeWithADeviceNamesItsSealMode(t *testing.T) {
	t.Parallel()
	for name, setUp := range map[string]func(*place) error{
		"init": func(p *place) error {
			_, err := p.found()
			return err
		},
		"join": func(p *place) error {
			_, err := node.Join(t.Context(), p.cfg, members.JoinToken{})
			return err
		},
		"a first start": func(p *place) error {
			p.cfg.Join.TokenFile = p.out
			return p.start()
		},
	} {
		t.Run(name, func(t *testing.T) {
			for _, seal := range []string{"", "peers", "ceremony", "persistent"} {
				p := newPlace(t)
				p.useDevice(seal)
				must(t, os.MkdirAll(p.cfg.DataDir, 0o700))
				wantSealRefusal(t, setUp(p), seal == "")
			}
		})
	}
}

func TestAMemberOrAWitnessNeedsNoSealMode(t *testing.T) {
	t.Parallel()
	member := withToken(t)
	member.founded()
	member.useDevice("")
	member.cfg.Join.TokenFile = member.out
	wantSealRefusal(t, member.start(), false)
	if mode := member.cfg.SealMode(); mode != "peers" {
		t.Errorf("a member that names no mode has %q", mode)
	}

	witness := newPlace(t)
	witness.useDevice("")
	witness.cfg.Witness = true
	_, err := node.Join(t.Context(), witness.cfg, members.JoinToken{})
	wantSealRefusal(t, err, false)
}
