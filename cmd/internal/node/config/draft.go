package config

import (
	"bytes"
	_ "embed"
	"strconv"
	"text/template"
)

// Draft holds the settings that conclave init and conclave join write for a new node.
type Draft struct {
	Node, Datacenter            string
	Witness                     bool
	DataDir, PINFile, BackupDir string
	ArchiveDir                  string
	API, Cluster, Gossip        Endpoint
	APINames                    []string
	// Module and Token select a PKCS #11 token. Both are empty for the embedded one.
	Module, Token string
	// TPM is the path of a TPM that seals the embedded token. It may be empty.
	TPM string
	// ChatURLFile holds the URL of a chat webhook for alerts. It may be empty.
	ChatURLFile string
	// Seal is the seal mode. If it is empty, the file leaves the default.
	Seal string
}

//go:embed draft.yaml.tmpl
var draftTemplate string

// Render returns a commented settings file. Parse says whether its values are valid.
func (d Draft) Render() ([]byte, error) {
	// YAML's double-quoted strings have all of Go's escapes.
	t, err := template.New("").Funcs(template.FuncMap{"quote": strconv.Quote}).Parse(draftTemplate)
	if err != nil {
		return nil, err
	}
	var text bytes.Buffer
	err = t.Execute(&text, d)
	return text.Bytes(), err
}
