package savedsettings

import (
	"bytes"
	"errors"
	"net"
	"os"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/yamlfile"
	"github.com/conclave-vault/conclave/internal/wholefile"
)

// errChosen: the operator's own choice takes precedence over the backup.
var errChosen = errors.New("the file already sets it")

// add puts a setting into a file that lacks it, unless the node could then not start.
func add(file, name, text string) error {
	value, err := yamlfile.Parse([]byte(text))
	if err != nil || value == nil {
		return errors.New("the saved value is not valid")
	}
	if strings.HasSuffix(name, ".bind") {
		if err := canListen(value.Value); err != nil {
			return err
		}
	}
	info, err := os.Stat(file)
	if err != nil {
		return err
	}
	content, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	if content, err = withSetting(content, name, value); err != nil {
		return err
	}
	if _, err := config.Parse(content); err != nil {
		return err
	}
	if err := wholefile.Replace(file, content); err != nil {
		return err
	}
	return os.Chmod(file, info.Mode().Perm())
}

func canListen(address string) error {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	return l.Close()
}

// commentAfterValue finds the places where the encoder has dropped the empty line between two sections.
var commentAfterValue = regexp.MustCompile(`(?m)^([^#\n].*\n)#`)

// withSetting returns the content of a settings file with one more setting, and with its comments.
func withSetting(content []byte, name string, value *yaml.Node) ([]byte, error) {
	var document yaml.Node
	if err := yaml.Unmarshal(content, &document); err != nil || len(document.Content) == 0 {
		return nil, errors.New("the file cannot be edited as YAML") // the parser's error may quote a secret
	}
	if err := insert(document.Content[0], name, value); err != nil {
		return nil, err
	}
	var out bytes.Buffer
	encoder := yaml.NewEncoder(&out)
	encoder.SetIndent(2)
	err := errors.Join(encoder.Encode(&document), encoder.Close())
	return commentAfterValue.ReplaceAll(out.Bytes(), []byte("$1\n#")), err
}

func insert(section *yaml.Node, name string, value *yaml.Node) error {
	key, rest, nested := strings.Cut(name, ".")
	for i := 0; i+1 < len(section.Content); i += 2 {
		if section.Content[i].Value != key {
			continue
		}
		if inner := section.Content[i+1]; nested && inner.Kind == yaml.MappingNode {
			return insert(inner, rest, value)
		}
		return errChosen
	}
	label := &yaml.Node{Kind: yaml.ScalarNode, Value: key}
	if !nested {
		section.Content = append(section.Content, label, value)
		return nil
	}
	inner := &yaml.Node{Kind: yaml.MappingNode}
	section.Content = append(section.Content, label, inner)
	return insert(inner, rest, value)
}
