package backup

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"

	"filippo.io/age"

	"github.com/conclave-vault/conclave/fsm"
)

// Settings holds the settings of one node, without secrets. It maps a name such as api.names to its value in YAML.
type Settings map[string]string

// encryptSettings encrypts the nodes' settings as JSON. It returns nil if nodes is empty.
func encryptSettings(to age.Recipient, nodes map[fsm.NodeID]Settings) ([]byte, error) {
	if len(nodes) == 0 {
		return nil, nil
	}
	var out bytes.Buffer
	err := encrypted(to, func(w io.Writer) error { return json.NewEncoder(w).Encode(nodes) })(&out)
	return out.Bytes(), err
}

// Settings returns the node settings that the backup holds. An increment returns the settings of its full backup. A node that did not
// answer while the full backup was written is missing. Backups from releases before 0.6 hold no settings.
func (c *Content) Settings() (nodes map[fsm.NodeID]Settings, _ error) {
	if c.base != nil {
		return c.base.Settings()
	}
	if len(c.file.manifest.EncryptedSettings) == 0 {
		return nil, nil
	}
	r, err := age.Decrypt(bytes.NewReader(c.file.manifest.EncryptedSettings), c.key)
	if err == nil {
		err = json.NewDecoder(r).Decode(&nodes)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: the nodes' settings: %w", ErrBackup, err)
	}
	return nodes, nil
}
