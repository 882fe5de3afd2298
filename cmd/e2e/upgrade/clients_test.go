package upgrade_test

import (
	"fmt"
	"reflect"
	"strings"
)

// everyday uses one command line for the usual work, and has the other read the files that it wrote. Name keeps the runs apart.
func (s *contents) everyday(name string, cli, other shell) {
	s.t.Helper()
	named := strings.NewReplacer("NAME", name).Replace
	cli.ok(named(`
		status
		level show
		node list
		key create NAME/signs --algorithm ecdsa-p256 --label team=b
		key create NAME/encrypts --algorithm aes-256-gcm
		sign NAME/signs --in message --out NAME.signature
		encrypt NAME/encrypts --in message --out NAME.ciphertext
		encrypt NAME/encrypts --envelope --in message --out NAME.envelope
		datakey NAME/encrypts
		mac kept/hmac-sha256 --in message
		key rotate NAME/encrypts
		key suspend NAME/signs --reason test
		key resume NAME/signs --reason test
		key update NAME/signs --add-user app
		key public NAME/signs
		key history NAME/signs
		class create NAME --rotate-every 90d
		who-can sign kept
		ca show pki/servers
		usage list --key NAME/signs
		log list -n 5
		log export --out NAME.log
		log prove NAME/signs --out NAME.proof
		backup save NAME.backup`))
	cli.as("app").ok(named("sign NAME/signs --in message"))
	cli.ok(named("key update NAME/signs --remove-user app")) // the list of grants shows this access, and must not change
	cli.exits(10, "", named("key create NAME/signs --algorithm ecdsa-p256"))
	cli.exits(3, "", named("key get NAME/absent"))
	cli.exits(9, "", named("verify NAME/signs --in NAME.log --signature-file NAME.signature"))
	for _, reader := range []shell{cli, other} {
		reader.ok(named(`
			verify NAME/signs --in message --signature-file NAME.signature
			log verify NAME.log --from released.note
			log verify NAME.proof`))
		for _, command := range []string{
			"NAME/encrypts --in NAME.ciphertext", "NAME/encrypts --in NAME.envelope", "kept/aes-256-gcm --in released.envelope",
		} {
			if got := reader.ok(named("decrypt " + command)); got != string(message) {
				s.t.Errorf("decrypt %s: %q", named(command), got)
			}
		}
	}
}

// sameAnswers checks that the new command line prints everything that the old one does, with the same values.
func (s *contents) sameAnswers() {
	s.t.Helper()
	for _, command := range append([]string{"level show", "node list", "ca list", "key history kept/compromised"}, listings...) {
		eventually(s.t, "both print the same for "+command, func() error { // nodes report uses in the background
			return contains("", decode[document](s.new, command), decode[document](s.old, command))
		})
	}
}

// contains compares decoded JSON values, and allows the newer one to have more fields.
func contains(path string, newer, older any) error {
	switch older := older.(type) {
	case document:
		fields, _ := newer.(document)
		for name, value := range older {
			if _, has := fields[name]; !has {
				return fmt.Errorf("%s.%s is missing", path, name)
			}
			if err := contains(path+"."+name, fields[name], value); err != nil {
				return err
			}
		}
		return nil
	case []any:
		if items, _ := newer.([]any); len(items) == len(older) && len(items) > 0 {
			for i := range items {
				if err := contains(fmt.Sprintf("%s.%d", path, i), items[i], older[i]); err != nil {
					return err
				}
			}
			return nil
		}
	}
	if !reflect.DeepEqual(newer, older) {
		return fmt.Errorf("%s is %v, and was %v", path, newer, older)
	}
	return nil
}
