package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/vault/audit/feed"
	"github.com/conclave-vault/conclave/vault/audit/feed/webhook"
)

// Formats of receivers.
const FormatOCSF, FormatSyslog, FormatChat = "ocsf", "syslog", "chat"

// Webhook is a receiver of HTTPS requests.
type Webhook struct {
	// Name identifies the receiver and its position in the logs. Under a new name it gets all records again.
	Name string `yaml:"name"`
	// URL is the https address that records are posted to. Give either url or url_file.
	URL string `yaml:"url"`
	// URLFile is a file that holds the address, for one that is a secret, such as a chat's.
	URLFile string `yaml:"url_file"`
	// Format is ocsf (the default), splunk, elasticsearch, datadog, or chat for alerts only, as text.
	Format string `yaml:"format"`
	// TokenFile is a file that holds a token, which is sent as Authorization: Bearer, or as the format's collector expects it.
	TokenFile string `yaml:"token_file"`
	// Proxy is the HTTP proxy through which the receiver is reached, as http://HOST:PORT. Default: none, even if HTTPS_PROXY is set.
	Proxy string `yaml:"proxy"`
	// ProxyFile is a file that holds the proxy's URL, for one with a password: http://USER:PASSWORD@HOST:PORT.
	ProxyFile string `yaml:"proxy_file"`
	// CA is the PEM file of the CAs that verify the receiver. Default: the system's.
	CA string `yaml:"ca"`
	// Cert is the PEM file of the node's client certificate, if the receiver asks for one.
	Cert string `yaml:"cert"`
	// Key is the PEM file of that certificate's private key.
	Key string `yaml:"key"`
	// Uses lists the classes whose key uses are sent. Default: all. An empty list sends none.
	Uses []string `yaml:"uses"`
	// MinSeverity is the least severity of the alerts that are sent: notice (the default), warning or critical.
	MinSeverity string `yaml:"min_severity"`
}

// Sink returns a sender with these settings. The caller closes it.
func (w Webhook) Sink() *webhook.Sink {
	return &webhook.Sink{
		URL: w.URL, URLFile: w.URLFile, TokenFile: w.TokenFile, Proxy: w.Proxy, ProxyFile: w.ProxyFile,
		CA: w.CA, Cert: w.Cert, Key: w.Key, Format: webhook.Formats[cmp.Or(w.Format, FormatOCSF)],
	}
}

// Files is a receiver on this machine: files that are rotated.
type Files struct {
	// Name identifies the receiver and its position in the logs. Under a new name it gets all records again.
	Name string `yaml:"name"`
	// Directory receives the files.
	Directory string `yaml:"directory"`
	// Format is ocsf (the default) or syslog.
	Format string `yaml:"format"`
	// MaxMiB is the size of each file. Default: 100.
	MaxMiB int `yaml:"max_mib"`
	// Keep is the number of files; the oldest is removed. Default: 10.
	Keep int `yaml:"keep"`
	// Uses lists the classes whose key uses are sent. Default: all. An empty list sends none.
	Uses []string `yaml:"uses"`
	// MinSeverity is the least severity of the alerts that are sent: notice (the default), warning or critical.
	MinSeverity string `yaml:"min_severity"`
}

const (
	// DefaultFileMiB and DefaultFiles make about a GiB, which is a million uses.
	DefaultFileMiB, DefaultFiles = 100, 10
	// maxFiles: a rotation renames them all.
	maxFileMiB, maxFiles = 4096, 1000
)

// validate does not repeat the URL, which may be a secret.
func (w Webhook) validate(field string) error {
	errs := []error{minSeverity(field, w.MinSeverity), w.validateProxy(field)}
	switch u, err := url.Parse(w.URL); {
	case (w.URL == "") == (w.URLFile == ""):
		errs = append(errs, fmt.Errorf("%s: give either url or url_file", field))
	case w.URL == "":
	case err != nil || u.Scheme != "https" || u.Hostname() == "":
		errs = append(errs, fmt.Errorf("%s.url: give a complete https URL, for example https://siem.example.com/events", field))
	case u.User != nil || u.RawQuery != "":
		errs = append(errs, fmt.Errorf("%s.url has a user or a query, and no secret belongs in this file; use token_file, or url_file for a URL with a query", field))
	}
	if w.Format != "" {
		errs = append(errs, oneOf(field+".format", w.Format, slices.Sorted(maps.Keys(webhook.Formats))...))
	}
	if (w.Cert == "") != (w.Key == "") {
		errs = append(errs, fmt.Errorf("%s: give both cert and key, or neither", field))
	}
	if w.Format == FormatChat && w.Uses != nil {
		errs = append(errs, fmt.Errorf("%s.uses: a chat webhook receives only alerts; leave it out", field))
	}
	return errors.Join(errs...)
}

func (w Webhook) validateProxy(field string) error {
	switch proxy, err := webhook.ParseProxy(w.Proxy); {
	case strings.Contains(w.ProxyFile, "://"): // the error for a missing file would show the password
		return fmt.Errorf("%s.proxy_file takes a file, not a URL; save the URL in a file with mode 0600", field)
	case w.Proxy == "":
		return nil
	case w.ProxyFile != "":
		return fmt.Errorf("%s: give either proxy or proxy_file", field)
	case err != nil:
		return fmt.Errorf("%s.proxy: %w", field, err)
	case proxy.User != nil:
		return fmt.Errorf("%s.proxy has a user, and no secret belongs in this file; use proxy_file", field)
	}
	return nil
}

func (f Files) validate(field string) error {
	errs := []error{required(field+".directory", f.Directory), minSeverity(field, f.MinSeverity)}
	if f.Format != "" {
		errs = append(errs, oneOf(field+".format", f.Format, FormatOCSF, FormatSyslog))
	}
	if f.MaxMiB < 0 || f.MaxMiB > maxFileMiB {
		errs = append(errs, fmt.Errorf("%s.max_mib: %d; use 1 to %d, or leave it out for %d", field, f.MaxMiB, maxFileMiB, DefaultFileMiB))
	}
	if f.Keep != 0 && (f.Keep < 2 || f.Keep > maxFiles) {
		errs = append(errs, fmt.Errorf("%s.keep: %d; use 2 to %d, or leave it out for %d", field, f.Keep, maxFiles, DefaultFiles))
	}
	return errors.Join(errs...)
}

// minSeverity checks the setting that all kinds of receiver have.
func minSeverity(receiver, severity string) error {
	if severity == "" {
		return nil
	}
	return oneOf(receiver+".min_severity", severity, feed.Severities...)
}

// validateSIEM checks webhooks and files. They share their names and their number with the syslog receivers.
func (c Config) validateSIEM() error {
	var errs []error
	var names []string
	for _, s := range c.Syslog {
		names = append(names, s.Name)
	}
	check := func(field, name string, validate func(string) error) {
		if !receiverName.MatchString(name) || slices.Contains(names, name) {
			errs = append(errs, fmt.Errorf("%s.name: %q; give each receiver its own name, of up to 32 lower-case letters, digits and hyphens",
				field, name))
		}
		names, errs = append(names, name), append(errs, validate(field))
	}
	for i, w := range c.Webhooks {
		check(fmt.Sprintf("webhooks[%d]", i), w.Name, w.validate)
	}
	for i, f := range c.Files {
		check(fmt.Sprintf("files[%d]", i), f.Name, f.validate)
	}
	if len(names) > maxReceivers && len(names) > len(c.Syslog) {
		errs = append(errs, fmt.Errorf("syslog, webhooks and files have %d receivers together; the limit is %d", len(names), maxReceivers))
	}
	return errors.Join(errs...)
}

// siemPaths are the paths in webhooks and files.
func (c Config) siemPaths() (paths []*string) {
	for i := range c.Webhooks {
		w := &c.Webhooks[i]
		paths = append(paths, &w.URLFile, &w.TokenFile, &w.ProxyFile, &w.CA, &w.Cert, &w.Key)
	}
	for i := range c.Files {
		paths = append(paths, &c.Files[i].Directory)
	}
	return paths
}
