package cloudimport

import (
	"cmp"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/advice/plain"
)

// Request is an export that a user asks for.
type Request struct {
	Cloud       fsm.Cloud
	Key         string // its name here
	Algorithm   hsm.Algorithm
	Download    []byte   // the file with the wrapping key
	Destination string   // empty: as the file says
	Form        hsm.Form // empty: as the file says, or else the cloud's default
	Now         time.Time
}

// Plan is an export that the cloud should accept.
type Plan struct {
	Cloud       fsm.Cloud
	Recipient   hsm.Recipient
	Destination string
	Token       []byte // AWS's import token, if the file has it

	key     string
	keyType keyType
	parts   []string // the groups of cloud.destination
	assumed string   // the wrapping, if the cloud has a choice that the file does not reveal
	methods []method // all that the cloud takes for the key

	protection string // the level of Google's import job, if the file has it
}

// Files are the paths that the import command names.
type Files struct{ Wrapped, Token string }

// Prepare reads the wrapping key and checks the request against it. Its errors are for the command line.
func Prepare(r Request) (Plan, error) {
	c, known := clouds[r.Cloud]
	if !known {
		return Plan{}, cli.BadArgument(fmt.Sprintf("--for %.40q is not one of %s", r.Cloud, strings.Join(Names(), ", ")), "")
	}
	p := Plan{Cloud: r.Cloud, key: r.Key}
	if p.keyType, known = c.keyTypes[r.Algorithm]; !known {
		taken := slices.DeleteFunc(hsm.Algorithms(), func(a hsm.Algorithm) bool { return c.keyTypes[a] == keyType{} })
		return Plan{}, cli.BadArgument(fmt.Sprintf("a key of the algorithm %s cannot be exported for %s; these can: %s",
			r.Algorithm, r.Cloud.Title(), strings.Trim(fmt.Sprint(taken), "[]")), "")
	}
	d, bits, err := usableDownload(r)
	if err != nil {
		return Plan{}, cli.BadArgument("the wrapping key: "+err.Error(), c.download)
	}
	if err := p.address(c, r.Destination, d.destination); err != nil {
		return Plan{}, err
	}
	if r.Cloud == fsm.CloudAzure && !r.Algorithm.Asymmetric() && !p.inManagedHSM() {
		return Plan{}, cli.BadArgument("Azure imports AES keys only into a Managed HSM, and "+p.parts[1]+" is a key vault",
			"an RSA key (rsa-3072-oaep), or a key exchange key of a Managed HSM")
	}
	p.methods, p.protection = c.methods(r.Algorithm, bits), d.protection
	m, err := p.choose(r, d.method)
	if err != nil {
		return Plan{}, err
	}
	if d.method == "" && r.Cloud != fsm.CloudAzure {
		p.assumed = m.name
	}
	if p.Recipient, err = hsm.ParseRecipient(d.spki, m.form); err != nil {
		return Plan{}, cli.BadArgument(err.Error(), c.download)
	}
	p.Token = d.token
	return p, nil
}

func usableDownload(r Request) (d download, bits int, err error) {
	if d, err = readDownload(r.Download); err != nil {
		return d, 0, err
	}
	key, _ := x509.ParsePKIXPublicKey(d.spki)
	public, isRSA := key.(*rsa.PublicKey)
	switch {
	case d.cloud != "" && d.cloud != r.Cloud:
		return d, 0, fmt.Errorf("the file is from %s, not from %s", d.cloud.Title(), r.Cloud.Title())
	case !d.expires.IsZero() && !r.Now.Before(d.expires):
		return d, 0, fmt.Errorf("it expired on %s; get a new one", plain.Stamp(d.expires))
	case !isRSA:
		return d, 0, fmt.Errorf("it is not an RSA key of %s", r.Cloud.Title())
	}
	// AWS and Azure also offer 2048 bits, which would be weaker than most keys that they would protect.
	if bits = public.N.BitLen(); bits != 3072 && bits != 4096 {
		return d, 0, fmt.Errorf("it has %d bits; get one with 3072 or 4096", bits)
	}
	return d, bits, nil
}

// address sets the destination. The user's and the file's must agree; of an AWS key's ID and its ARN, the ARN says more.
func (p *Plan) address(c cloud, given, inFile string) error {
	p.Destination = cmp.Or(inFile, given)
	switch {
	case p.Destination == "":
		return cli.BadArgument("the file does not say where the key goes", "--destination with "+c.identifier)
	case inFile != "" && strings.HasSuffix(given, ":key/"+inFile):
		p.Destination = given
	case given != "" && given != p.Destination && !strings.HasSuffix(inFile, ":key/"+given):
		return cli.BadArgument(fmt.Sprintf("the wrapping key is for %.320s, not for %.320s", inFile, given), "")
	}
	if p.parts = c.destination.FindStringSubmatch(p.Destination); p.parts == nil {
		return cli.BadArgument(fmt.Sprintf("the destination %.320q is not %s", p.Destination, c.identifier), "")
	}
	return nil
}

// choose returns the first wrapping that fits both what the cloud expects and the user's --form.
func (p Plan) choose(r Request, expected string) (method, error) {
	var names []string
	for _, m := range p.methods {
		if (expected == "" || expected == m.name) && (r.Form == "" || r.Form == m.form) {
			return m, nil
		}
		names = append(names, m.name)
	}
	if expected != "" && !slices.Contains(names, expected) {
		return method{}, cli.BadArgument(fmt.Sprintf("the wrapping key is for %.60s, in which a key of the algorithm %s cannot be exported",
			expected, r.Algorithm), "a new wrapping key for "+strings.Join(names, " or "))
	}
	try := "the same command without --form; if no HSM of the cluster has that wrapping, this key cannot go to " + r.Cloud.Title()
	sameHash := slices.IndexFunc(p.methods, func(m method) bool { return m.form.UsesSHA1() && r.Form.UsesSHA1() })
	if i := slices.IndexFunc(p.methods, func(m method) bool { return m.form == r.Form }); i >= 0 {
		try = clouds[r.Cloud].request(p, p.methods[i])
	} else if request := clouds[r.Cloud].request; sameHash >= 0 && request != nil && p.methods[sameHash].name != expected {
		try = request(p, p.methods[sameHash]) // a caller asks for SHA-1 because the device lacks the default
	}
	return method{}, cli.BadArgument(fmt.Sprintf("%s expects this key in %s, which is not the form %s",
		r.Cloud.Title(), cmp.Or(expected, strings.Join(names, " or ")), r.Form.Name()), try)
}

// Alternative says what to do if no HSM has the plan's form. What a device can lack is the hash in OAEP.
func (p Plan) Alternative() string {
	withSHA1 := p.Recipient.Form().UsesSHA1()
	if i := slices.IndexFunc(p.methods, func(m method) bool { return m.form.UsesSHA1() != withSHA1 }); i >= 0 {
		return "if the device has OAEP with the other hash: " + clouds[p.Cloud].request(p, p.methods[i])
	}
	return fmt.Sprintf("a node with another HSM: keys go to %s only in the form %s, so they cannot go there from this device",
		p.Cloud.Title(), p.Recipient.Form().Name())
}

// File returns what the cloud's import command reads. generator names this program in Azure's file.
func (p Plan) File(wrapped []byte, generator string) ([]byte, error) {
	if p.Cloud != fsm.CloudAzure {
		return wrapped, nil
	}
	file, err := json.MarshalIndent(struct {
		Schema     string            `json:"schema_version"`
		Header     map[string]string `json:"header"`
		Ciphertext string            `json:"ciphertext"`
		Generator  string            `json:"generator"`
	}{
		"1.0.0", map[string]string{"kid": p.Destination, "alg": "dir", "enc": azureMechanism},
		base64.RawURLEncoding.EncodeToString(wrapped), generator,
	}, "", "  ")
	return append(file, '\n'), err
}

// Command returns the words of the cloud's import command.
func (p Plan) Command(f Files) []string {
	return append(clouds[p.Cloud].command(p, f), strings.Fields(p.keyType.imp)...)
}

// Assumptions are what the import depends on and no file shows. The user should read them before an approval is spent.
func (p Plan) Assumptions() (all []string) {
	if p.keyType.create != "" {
		all = append(all, "the key in "+p.Cloud.Title()+" must have been created with "+p.keyType.create+p.protectionFlag())
	}
	if p.assumed != "" {
		all = append(all, "the wrapping key must have been requested for "+p.assumed+"; the file does not show that")
	}
	return all
}

// Warnings are for after the export.
func (p Plan) Warnings() []string {
	all := []string{"revoking or destroying the key here will not reach the copy in " + p.Cloud.Title()}
	if p.Cloud == fsm.CloudAWS {
		all = append(all, "keep this key. "+advice.AWSDurability)
	}
	return all
}
