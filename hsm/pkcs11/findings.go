package pkcs11

import (
	"fmt"
	"strings"
)

// SealInstead is the advice for the owner of a device that cannot hold a cluster's keys.
const SealInstead = "use the device to seal the embedded token's keystore instead (conclave help sealed-keystore)"

// Findings describe how a device behaves, and whether a node can run on it. They contain no key, PIN, label or serial number.
type Findings struct {
	Firmware         string   `json:"firmware"`
	KeyWrap          string   `json:"key_wrap"`
	SecretImport     string   `json:"secret_import"`
	ImportForms      []string `json:"import_forms"`
	ExportForms      []string `json:"export_forms"`
	IV               string   `json:"gcm_iv"`
	OpensLongIV      bool     `json:"gcm_opens_16_byte_iv"`
	MaxBytes         int      `json:"gcm_max_bytes"` // the limit on plaintext and associated data together
	MaxAADBytes      int      `json:"gcm_max_aad_bytes"`
	StrictPublicKeys bool     `json:"strict_public_keys"`
	ExchangeKey      string   `json:"exchange_key"` // where ECDH is computed: "device" or "software"
	Checks           []Check  `json:"checks"`
}

// Check is the result of testing one operation that a node needs from its device.
type Check struct {
	Name   string `json:"check"`
	Passed bool   `json:"passed"`
	Error  string `json:"error"`
}

// Err returns an ErrModule that lists the failed checks, or nil if all checks passed.
func (f Findings) Err() error {
	var failed []string
	for _, c := range f.Checks {
		if !c.Passed {
			failed = append(failed, c.Name+": "+c.Error)
		}
	}
	if failed == nil {
		return nil
	}
	return fmt.Errorf("%w: %s", ErrModule, strings.Join(failed, "; "))
}
