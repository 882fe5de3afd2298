package config

import (
	"errors"
	"fmt"
	"net/url"
)

// Traces has the node send OpenTelemetry traces; the zero value: it does not.
type Traces struct {
	// Endpoint is the full URL at which a collector accepts OTLP over HTTP.
	Endpoint string `yaml:"endpoint"`
	// CAFile is the PEM file of the CAs that verify an https endpoint. Default: the system's.
	CAFile string `yaml:"ca_file"`
	// Sample is the traced fraction, from 0 to 1, of calls without a traceparent header. With that header the caller decides.
	Sample float64 `yaml:"sample"`
}

// validate does not repeat the URL, which may have a password.
func (t Traces) validate() error {
	switch u, err := url.Parse(t.Endpoint); {
	case t == Traces{}:
	case err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" || len(u.Path) < 2:
		return errors.New("traces.endpoint: give the collector's complete URL, for example http://127.0.0.1:4318/v1/traces")
	case u.User != nil || u.RawQuery != "":
		return errors.New("traces.endpoint has a user or a query, and no secret belongs in this file; " +
			"send traces to your own collector, and let it authenticate")
	case t.CAFile != "" && u.Scheme != "https":
		return errors.New("traces.ca_file is set and traces.endpoint is not https; use https, or leave the file out")
	case !(t.Sample >= 0 && t.Sample <= 1):
		return fmt.Errorf("traces.sample: %v; use 0 to 1", t.Sample)
	}
	return nil
}
