package config

import (
	"errors"
	"fmt"
	"strings"
)

// KMIP is the port at which a node serves KMIP; the zero value: it does not.
type KMIP struct {
	// Bind is the host and port to listen on. KMIP's usual port is 5696.
	Bind string `yaml:"bind"`
}

func (k KMIP) validate(c Config) error {
	switch {
	case k.Bind == "":
		return nil
	case c.Witness:
		return errors.New("kmip.bind is set on a witness, which serves no client; leave it out")
	case (k.Bind == c.API.Bind || k.Bind == c.Cluster.Bind || k.Bind == c.Gossip.Bind) && !strings.HasSuffix(k.Bind, ":0"):
		return fmt.Errorf("kmip.bind: %q is also another address of this node; KMIP needs a port of its own, usually 5696", k.Bind)
	}
	_, err := hostPort("kmip.bind", k.Bind)
	return err
}
