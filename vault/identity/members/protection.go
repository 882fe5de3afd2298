package members

import (
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm/protection"
	"github.com/conclave-vault/conclave/vault/control"
)

// AllowsSealedKeystore returns control.ErrInvalid while nodes must still be able to return to a release that cannot open a keystore
// sealed by a device.
func AllowsSealedKeystore(s *fsm.State) error {
	if r := s.Requires(fsm.SealedKeystoreLevel, "a keystore sealed by a device"); r.Code != fsm.CodeOK {
		return fmt.Errorf("%w: %s", control.ErrInvalid, r.Message)
	}
	return nil
}

func admitsDevice(s *fsm.State, d fsm.Device) error {
	if protection.Of(d.HSM) == protection.SealedKeystore {
		return AllowsSealedKeystore(s)
	}
	return nil
}

// currentDevice describes this node's token. Only the model name can change while the node runs, when its keystore is sealed.
func (k *Keeper) currentDevice() fsm.Device {
	d := k.device
	d.HSM = line(k.cfg.Token.Info().Model, maxModel)
	return d
}
