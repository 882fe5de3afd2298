package cloudimport

import (
	"archive/zip"
	"bytes"
	"cmp"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"math/big"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/lazyregexp"
	"github.com/conclave-vault/conclave/internal/textfile"
)

// MaxDownload bounds in bytes a cloud's file, and each file in an archive. The largest is a Google import job with its attestation.
const MaxDownload = 256 << 10

// download is a wrapping key, with whatever else its file says. A bare public key has only spki.
type download struct {
	spki        []byte
	cloud       fsm.Cloud
	destination string
	method      string // the cloud's name of the wrapping that it expects
	protection  string // the protection level of Google's import job
	token       []byte // AWS's import token
	expires     time.Time
}

// description has the members that matter of what the clouds' programs print, as JSON or YAML.
type description struct {
	// aws kms get-parameters-for-import
	KeyID   string `yaml:"KeyId"`
	Token   string `yaml:"ImportToken"`
	Public  string `yaml:"PublicKey"`
	ValidTo string `yaml:"ParametersValidTo"`
	// az keyvault key create, and show
	Key azureKey `yaml:"key"`
	// gcloud kms import-jobs describe
	Name       string               `yaml:"name"`
	Method     string               `yaml:"importMethod"`
	Protection string               `yaml:"protectionLevel"`
	State      string               `yaml:"state"`
	ExpireTime string               `yaml:"expireTime"`
	JobKey     struct{ PEM string } `yaml:"publicKey"`
}

type azureKey struct {
	Kid, Kty, N, E string
	Operations     []string `yaml:"keyOps"`
	RESTOperations []string `yaml:"key_ops"`
}

// From returns the cloud that a file with a wrapping key was downloaded from, or "" if the file does not show that.
func From(file []byte) fsm.Cloud {
	d, _ := readDownload(file) // a file that cannot be read names no cloud
	return d.cloud
}

func readDownload(file []byte) (download, error) {
	if bytes.HasPrefix(file, []byte("PK\x03\x04")) {
		return readAWSArchive(file)
	}
	text := textfile.Unmarked(file)
	var d description
	if yaml.Unmarshal(text, &d) == nil {
		switch {
		case d.Public != "":
			return d.ofAWS()
		case d.Key.Kid != "":
			return d.Key.download()
		case d.Method != "":
			return d.ofGoogle()
		}
	}
	// PEM without padding is also valid base64 in the URL alphabet, which has the hyphen.
	if der, err := decodeBase64(string(text)); err == nil && len(der) > 0 && !bytes.Contains(text, []byte("-----BEGIN")) {
		file = der
	}
	spki, err := cli.PublicKeyOf(file)
	return download{spki: spki}, err
}

// decodeBase64 takes either alphabet, with or without padding, line breaks and the quotation marks of a JSON string.
func decodeBase64(text string) ([]byte, error) {
	text = strings.Trim(strings.Join(strings.Fields(text), ""), `"=`)
	return base64.RawStdEncoding.DecodeString(strings.NewReplacer("-", "+", "_", "/").Replace(text))
}

// expiry reads RFC 3339, or the seconds that version 1 of AWS's program prints. Anything else is left for the cloud to judge.
func expiry(text string) time.Time {
	if seconds, err := strconv.ParseFloat(text, 64); err == nil {
		return time.Unix(int64(seconds), 0)
	}
	at, _ := time.Parse(time.RFC3339, text)
	return at
}

func (d description) ofAWS() (download, error) {
	spki, err := decodeBase64(d.Public)
	token, errToken := decodeBase64(d.Token)
	if err != nil || errToken != nil {
		return download{}, errors.New("PublicKey or ImportToken is not in base64")
	}
	return download{spki: spki, cloud: fsm.CloudAWS, destination: d.KeyID, token: token, expires: expiry(d.ValidTo)}, nil
}

func (d description) ofGoogle() (download, error) {
	if d.State != "" && d.State != "ACTIVE" {
		return download{}, fmt.Errorf("the import job's state is %.40s; describe a job that is ACTIVE", d.State)
	}
	spki, err := cli.PublicKeyOf([]byte(d.JobKey.PEM))
	if err != nil {
		return download{}, fmt.Errorf("the import job (%.60s) has no public key in PEM", d.Method)
	}
	return download{
		spki: spki, cloud: fsm.CloudGoogle, destination: d.Name, method: d.Method, protection: d.Protection,
		expires: expiry(d.ExpireTime),
	}, nil
}

// download cannot use a reader of JSON Web Keys: Azure has its own key type, and its program may print standard base64.
func (k azureKey) download() (download, error) {
	if k.Kty != "RSA-HSM" || !slices.Equal(slices.Concat(k.Operations, k.RESTOperations), []string{"import"}) {
		return download{}, errors.New("the key exchange key must be created with --kty RSA-HSM --ops import")
	}
	n, err := decodeBase64(k.N)
	e, errE := decodeBase64(k.E)
	if err != nil || errE != nil || len(n) == 0 || len(e) == 0 || len(e) > 4 {
		return download{}, errors.New("n and e are not an RSA public key in base64")
	}
	spki, err := x509.MarshalPKIXPublicKey(&rsa.PublicKey{N: new(big.Int).SetBytes(n), E: int(new(big.Int).SetBytes(e).Int64())})
	return download{spki: spki, cloud: fsm.CloudAzure, destination: k.Kid}, err
}

var (
	// inArchive matches the console's present names, such as WrappingPublicKey.bin, and its earlier ones, such as wrappingKey_ID_TIME.
	inArchive = lazyregexp.New(`^(wrapping|importtoken|readme)`)
	awsMethod = lazyregexp.New(`RSA(ES_OAEP|_AES_KEY_WRAP)_SHA_(256|1)|RSAES_PKCS1_V1_5|SM2PKE`)
	awsKeyARN = lazyregexp.New(awsARNPrefix + awsKeyID)
	awsBareID = lazyregexp.New(awsKeyID)
)

// readAWSArchive reads the zip file of AWS's console. Its README has no specified format, so it is only searched for a key and a wrapping.
func readAWSArchive(file []byte) (download, error) {
	archive, err := zip.NewReader(bytes.NewReader(file), int64(len(file)))
	if err != nil {
		return download{}, fmt.Errorf("the zip file cannot be read: %w", err)
	}
	parts, names := map[string][]byte{}, ""
	for _, f := range archive.File {
		part := inArchive.FindString(strings.ToLower(path.Base(f.Name)))
		if part == "" || f.FileInfo().IsDir() {
			continue
		}
		if _, twice := parts[part]; twice {
			return download{}, errors.New("the zip file has more than one set of import parameters")
		}
		if parts[part], err = readEntry(f); err != nil {
			return download{}, fmt.Errorf("%.80q in the zip file cannot be read: %w", f.Name, err)
		}
		names += f.Name + "\n"
	}
	if len(parts["wrapping"]) == 0 || len(parts["importtoken"]) == 0 {
		return download{}, errors.New("the zip file lacks WrappingPublicKey.bin or ImportToken.bin")
	}
	readme := string(textfile.Unmarked(parts["readme"]))
	spki, err := cli.PublicKeyOf(parts["wrapping"])
	return download{
		spki: spki, cloud: fsm.CloudAWS, token: parts["importtoken"], method: only(awsMethod, readme),
		destination: cmp.Or(only(awsKeyARN, readme), only(awsBareID, readme+"\n"+names)),
	}, err
}

func readEntry(f *zip.File) ([]byte, error) {
	if f.UncompressedSize64 > MaxDownload { // the library refuses more bytes than an entry declares
		return nil, textfile.ErrTooLarge
	}
	r, err := f.Open()
	if err != nil {
		return nil, err
	}
	content, err := io.ReadAll(r)
	return content, cmp.Or(err, r.Close())
}

// only returns what a pattern matches in a text, if all matches are the same.
func only(pattern *lazyregexp.Regexp, text string) string {
	if found := slices.Compact(pattern.FindAllString(text, -1)); len(found) == 1 {
		return found[0]
	}
	return ""
}
