package bench

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/base64"
	"net/http"
	"time"

	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/transport/aws"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// xksMetadata is as long as what Amazon sends with each request.
const xksMetadata = `{"awsPrincipalArn":"arn:aws:iam::123456789012:role/backup","kmsOperation":"Encrypt","kmsViaService":"ebs",` +
	`"kmsKeyArn":"arn:aws:kms:eu-west-1:123456789012:key/1234abcd-12ab-34cd-56ef-1234567890ab",` +
	`"kmsRequestId":"4112f4d6-db54-4af4-ae30-c55a22a8dfae"}`

// awsLoads encrypt with the key of the unary row, by both of Amazon's protocols. Each request is signed separately.
func (m *measurement) awsLoads(ctx context.Context, unary []*load) ([]*load, error) {
	const user = "bench-aws"
	admin, name := m.uses[0], "bench/"+string(uses[0])
	secret, made, err := admin.NewAWSCredential(ctx, &vaultpb.CreateTokenRequest{Role: "user", Name: user})
	if err != nil {
		return nil, err
	}
	grant := &vaultpb.Grant{Who: user, Actions: []string{"encrypt"}, Path: name}
	if _, err := admin.ChangeGrants(ctx, &vaultpb.ChangeGrantsRequest{Add: []*vaultpb.Grant{grant}}); err != nil {
		return nil, err
	}
	key, err := admin.ResolveKey(ctx, &vaultpb.ResolveKeyRequest{Name: name})
	if err != nil {
		return nil, err
	}
	web, err := m.webWithoutCertificate(ctx)
	if err != nil {
		return nil, err
	}
	row := func(title, service, path, body string, header http.Header) *load {
		url, sent := "https://"+m.serves.GetAddr()+path, []byte(body)
		return &load{name: title, processes: unary[1].processes, compare: cpuBeside(vaultEncrypt), call: func(ctx context.Context, _ int) error {
			r, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(sent))
			if err != nil {
				return err
			}
			r.Header = header.Clone()
			aws.Sign(r, sent, service, made.GetToken().GetAccessKeyId(), secret, time.Now())
			answer, err := web.Do(r)
			if err == nil && service == aws.ServiceXKS && answer.StatusCode == http.StatusServiceUnavailable {
				return answer.Body.Close() // a stall of the machine shows in the latencies, and must not end the measurement
			}
			return succeeds(answer, err)
		}}
	}
	plaintext := base64.StdEncoding.EncodeToString(make([]byte, size))
	return []*load{
		row("encrypt by the AWS KMS API", aws.ServiceKMS, "/", `{"KeyId":"alias/`+name+`","Plaintext":"`+plaintext+`"}`,
			http.Header{"Content-Type": {aws.KMSContentType}, "X-Amz-Target": {aws.KMSTarget + "Encrypt"}}),
		row("encrypt by the AWS XKS API", aws.ServiceXKS, aws.XKSPath+"/keys/"+key.GetId()+"/encrypt",
			`{"requestMetadata":`+xksMetadata+`,"encryptionAlgorithm":"AES_GCM","plaintext":"`+plaintext+`"}`,
			http.Header{"Content-Type": {"application/json"}}),
	}, nil
}

// webWithoutCertificate is web for callers whose requests say who they are.
func (m *measurement) webWithoutCertificate(ctx context.Context) (*http.Client, error) {
	cfg, err := m.cluster.AdministratorConfig(ctx, "bench-aws-ca")
	if err != nil {
		return nil, err
	}
	roots, err := textfile.Pool(cfg.CACert)
	web := &http.Client{Transport: &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS13}, MaxIdleConnsPerHost: m.connections,
	}}
	m.closers = append(m.closers, web.CloseIdleConnections)
	return web, err
}
