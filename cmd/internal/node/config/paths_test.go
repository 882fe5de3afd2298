package config_test

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
)

// Every setting that holds text is in one of these classes.
const (
	// All calls on these paths go through package stall.
	mayHang = `backup.directory backup.command archive.directory archive.write archive.read files.directory
		host_certificates.cert host_certificates.key syslog.ca syslog.cert syslog.key
		webhooks.url_file webhooks.token_file webhooks.proxy_file webhooks.ca webhooks.cert webhooks.key
		traces.ca_file join.token_file hsm.pin.file sealed_by.pkcs11.pin_file`
	// The manual requires these on the local machine. No deadline helps a process whose state or code cannot be read.
	local  = `data_dir hsm.pkcs11.module sealed_by.pkcs11.module sealed_by.tpm`
	noPath = `node datacenter seal peers network log.level log.format traces.endpoint host_certificates.host
		api.bind api.advertise api.names kmip.bind tang.bind tang.advertise
		cluster.bind cluster.advertise gossip.bind gossip.advertise
		hsm.type hsm.pkcs11.token hsm.pkcs11.serial hsm.pkcs11.environment
		sealed_by.pkcs11.token sealed_by.pkcs11.serial sealed_by.pkcs11.key
		sealed_by.pkcs11.environment sealed_by.pkcs11.parameters
		syslog.name syslog.address syslog.server_name syslog.uses syslog.min_severity
		webhooks.name webhooks.url webhooks.proxy webhooks.format webhooks.uses webhooks.min_severity
		files.name files.format files.uses files.min_severity`
)

// nameSettings sets each text below v to the name of its setting, and returns the names.
func nameSettings(v reflect.Value, name string) (names []string) {
	switch v.Kind() {
	case reflect.String:
		v.SetString(name)
		return []string{name}
	case reflect.Map:
		return nameSettings(reflect.New(v.Type().Elem()).Elem(), name)
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		return nameSettings(v.Elem(), name)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		return nameSettings(v.Index(0), name)
	case reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() {
				names = append(names, nameSettings(value, strings.TrimPrefix(name+"."+field.Tag.Get("yaml"), "."))...)
			}
		}
	default:
	}
	return names
}

func TestEveryPathSettingIsClassed(t *testing.T) {
	var c config.Config
	eitherDevice := strings.NewReplacer("hsm.soft.previously_", "", "hsm.soft.", "")
	for _, name := range nameSettings(reflect.ValueOf(&c).Elem(), "") {
		in := func(class string) bool { return slices.Contains(strings.Fields(class), eitherDevice.Replace(name)) }
		switch {
		case in(local):
		case !in(mayHang) && !in(noPath):
			t.Errorf("%s is in no class; if it is a path, use it through package stall, and add it to TestHungMounts", name)
		case in(mayHang) != slices.Contains(c.ExternalPaths(), name):
			t.Errorf("ExternalPaths disagrees with the class of %s", name)
		}
	}
}
