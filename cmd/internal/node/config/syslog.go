package config

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/internal/lazyregexp"
)

// Syslog is a receiver of RFC 5424 over TLS.
type Syslog struct {
	// Name identifies the receiver and its position in the logs. Under a new name it gets all records again.
	Name string `yaml:"name"`
	// Address is the receiver's host and port.
	Address string `yaml:"address"`
	// CA is the PEM file of the CAs that verify the receiver.
	CA string `yaml:"ca"`
	// ServerName is the name in the receiver's certificate. Default: the host of the address.
	ServerName string `yaml:"server_name"`
	// Cert is the PEM file of the node's client certificate, if the receiver asks for one.
	Cert string `yaml:"cert"`
	// Key is the PEM file of that certificate's private key.
	Key string `yaml:"key"`
	// Uses lists the classes whose key uses are sent. Default: all. An empty list sends none.
	Uses []string `yaml:"uses"`
	// MinSeverity is the least severity of the alerts that are sent: notice (the default), warning or critical.
	MinSeverity string `yaml:"min_severity"`
	// Settle is how long the receiver may take to store what it has read. Default: 10s.
	Settle time.Duration `yaml:"settle"`
}

const (
	// DefaultSettle is ample for a receiver that writes files, and keeps the repeats after a restart few.
	DefaultSettle = 10 * time.Second
	// A connection may be idle for the time of settling, and firewalls end those that are idle for long.
	minSettle, maxSettle = time.Second, 2 * time.Minute
	// maxReceivers: each reads the logs by itself.
	maxReceivers = 8
)

// receiverName is part of a file's name.
var receiverName = lazyregexp.New(`^[a-z0-9-]{1,32}$`)

func receivers(all []Syslog) error {
	if len(all) > maxReceivers {
		return fmt.Errorf("syslog has %d receivers; the limit is %d", len(all), maxReceivers)
	}
	var errs []error
	for i, s := range all {
		field := fmt.Sprintf("syslog[%d]", i)
		errs = append(errs, callable(field+".address", s.Address), required(field+".ca", s.CA), minSeverity(field, s.MinSeverity))
		if !receiverName.MatchString(s.Name) || slices.ContainsFunc(all[:i], func(o Syslog) bool { return o.Name == s.Name }) {
			errs = append(errs, fmt.Errorf("%s.name: %q; give each receiver its own name, of up to 32 lower-case letters, digits and hyphens",
				field, s.Name))
		}
		if (s.Cert == "") != (s.Key == "") {
			errs = append(errs, fmt.Errorf("%s: give both cert and key, or neither", field))
		}
		if s.Settle != 0 && (s.Settle < minSettle || s.Settle > maxSettle) {
			errs = append(errs, fmt.Errorf("%s.settle: %s; use %s to %s, or leave it out for %s", field, s.Settle, minSettle, maxSettle, DefaultSettle))
		}
	}
	return errors.Join(errs...)
}
