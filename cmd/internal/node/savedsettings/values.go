package savedsettings

import (
	"fmt"
	"net"
	"reflect"
	"strconv"
	"strings"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/vault/custody/backup"
)

// These texts are stored in backups.
const (
	// withheld takes the place of a secret's value.
	withheld = "set (a backup omits the value)"
	// apiHost and clusterHost stand for the hosts of api.bind and cluster.bind in another port's address, which moves with them.
	apiHost     = "{api}"
	clusterHost = "{cluster}"
)

// Of returns what a backup may hold of a node's settings. Settings that are not set are left out.
func Of(c config.Config) backup.Settings {
	c.Seal = c.SealMode()
	if c.API.Advertise == c.API.Bind {
		c.API.Advertise = ""
	}
	if c.Tang.Advertise == c.Tang.Bind {
		c.Tang.Advertise = ""
	}
	c.KMIP.Bind = relative(c.KMIP.Bind, c.API.Bind, apiHost)
	c.Tang.Bind = relative(c.Tang.Bind, c.API.Bind, apiHost)
	c.Gossip.Bind = relative(c.Gossip.Bind, c.Cluster.Bind, clusterHost)
	saved := backup.Settings{}
	walk(reflect.ValueOf(c), "", "", func(row, name string, value reflect.Value) {
		switch {
		case value.IsZero() || classes[row] == perMachine:
		case classes[row] == secret:
			saved[name] = withheld
		default:
			saved[name] = asYAML(value)
		}
	})
	return saved
}

// walk visits each setting of a section with its row in the table and its name. The two differ in a list of sections, whose items are
// named after their first field, as in webhooks[chat].format.
func walk(section reflect.Value, rowPrefix, namePrefix string, visit func(row, name string, value reflect.Value)) {
	for i := range section.NumField() {
		key := section.Type().Field(i).Tag.Get("yaml")
		row := rowPrefix + key
		name := namePrefix + key
		switch value := section.Field(i); {
		case key == "-":
		case value.Kind() == reflect.Struct && classes[row] != perMachine:
			walk(value, row+".", name+".", visit)
		case value.Kind() == reflect.Slice && value.Type().Elem().Kind() == reflect.Struct:
			for _, item := range value.Seq2() {
				walk(item, row+".", fmt.Sprintf("%s[%s].", name, item.Field(0)), visit)
			}
		default:
			visit(row, name, value)
		}
	}
}

func asYAML(value reflect.Value) string {
	switch value.Kind() {
	case reflect.String:
		return strconv.Quote(value.String()) // YAML has all of Go's escapes
	case reflect.Slice:
		var items []string
		for _, item := range value.Seq2() {
			items = append(items, asYAML(item))
		}
		return "[" + strings.Join(items, ", ") + "]"
	default:
		return fmt.Sprint(reflect.Indirect(value))
	}
}

// relative replaces the host of an address with a placeholder, if it is that of the other address.
func relative(address, other, placeholder string) string {
	if port, same := strings.CutPrefix(address, hostOf(other)+":"); same {
		return placeholder + ":" + port
	}
	return address
}

// localised replaces the placeholders in saved values with this node's hosts.
func localised(saved backup.Settings, c config.Config) backup.Settings {
	hosts := strings.NewReplacer(apiHost, hostOf(c.API.Bind), clusterHost, hostOf(c.Cluster.Bind))
	local := backup.Settings{}
	for name, value := range saved {
		local[name] = hosts.Replace(value)
	}
	return local
}

// hostOf keeps the brackets of an IPv6 address.
func hostOf(address string) string {
	_, port, _ := net.SplitHostPort(address) // config.Parse has checked it
	return strings.TrimSuffix(address, ":"+port)
}
