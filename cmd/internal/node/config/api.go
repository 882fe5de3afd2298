package config

import (
	"errors"

	"github.com/conclave-vault/conclave/vault/identity/members"
)

// API is the Endpoint for clients, with the further names that they call it by.
type API struct {
	// Bind is the host and port to listen on.
	Bind string `yaml:"bind"`
	// Advertise is the host and port at which others reach the node. Default: the value of bind.
	Advertise string `yaml:"advertise"`
	// Names lists up to 32 further DNS names and IP addresses for the node's certificate, such as those of a load balancer. They apply to
	// the KMIP port too. Wildcards are not allowed.
	Names []string `yaml:"names"`
}

// Endpoint returns the addresses without the names.
func (a API) Endpoint() Endpoint { return Endpoint{Bind: a.Bind, Advertise: a.Advertise} }

func (a API) validate() error {
	return errors.Join(endpoint("api", a.Endpoint(), true), fieldError("api.names", members.ValidAPINames(a.Names)))
}
