package upgrade_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/pem"
	"fmt"

	"github.com/go-jose/go-jose/v4"

	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/tang/tangkey"
)

// fillLevel2 stores what needs feature level 2: a wallet with a spend, a KMIP object, a machine's Tang keys and an AWS credential.
func (s *contents) fillLevel2() {
	s.t.Helper()
	s.write("rules.yaml", `{period: 24h, chains: [{chain_id: 1, fees: {per_transaction: "0.02", per_period: "1"},
		limits: [{asset: ETH, to: any, per_period: "5"}]}]}`)
	for nonce, name := range []string{"first.json", "second.json"} { // each sends 4 ether
		s.write(name, fmt.Sprintf(`{"chainId": 1, "nonce": %d, "gas": 21000, "maxFeePerGas": "30000000000", "maxPriorityFeePerGas": "1",
			"to": "0x1111111111111111111111111111111111111111", "value": "4000000000000000000"}`, nonce))
	}
	s.old.ok(`
		wallet create hot --chain ethereum --rules rules.yaml
		wallet sign hot --transaction first.json
		tang create db1
		aws credential create --name shop --out shop.credentials
		grant shop user kept/aes-256-gcm`)
	var err error
	s.proofs["a KMIP object"], err = fetched(s.t.Context(), s.api)
	must(s.t, err)
	s.proofs["a Tang key"], err = recovered(s.t.Context(), s.api)
	must(s.t, err)
}

func fetched(ctx context.Context, api *client.Client) (proof, error) {
	const secretData, opaque, password = 7, 2, 1 // KMIP's numbers
	made, err := api.CreateObject(ctx, &vaultpb.CreateObjectRequest{
		Folder: "kmip/db", Secret: message, Content: &vaultpb.ObjectContent{Type: secretData, Format: opaque, SecretType: password},
	})
	return func(ctx context.Context, api *client.Client) error {
		reply, err := api.FetchObject(ctx, &vaultpb.ObjectRequest{Key: made.GetKey().GetId()})
		return same(reply.GetSecret(), message, err)
	}, err
}

func recovered(ctx context.Context, api *client.Client) (proof, error) {
	const name = "tang/db1"
	exchange, err := api.GetPublicKey(ctx, &vaultpb.GetPublicKeyRequest{Name: name})
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode([]byte(exchange.GetPem()))
	if block == nil {
		return nil, fmt.Errorf("the public key is %q", exchange.GetPem())
	}
	public, err := tangkey.ParsePublicKey(block.Bytes)
	if err != nil {
		return nil, err
	}
	own, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	point, err := jose.JSONWebKey{Key: own.Public()}.MarshalJSON()
	if err != nil {
		return nil, err
	}
	req := &vaultpb.RecoverTangRequest{Name: name, Thumbprint: public.Thumbprint(), Jwk: point}
	first, err := api.RecoverTang(ctx, req)
	return func(ctx context.Context, api *client.Client) error {
		again, err := api.RecoverTang(ctx, req)
		return same(again.GetJson(), first.GetJson(), err)
	}, err
}

// level2Works checks on one node that the spend still counts and that the AWS credential is accepted. It also leaves the record of a
// batch in the node's usage log, which both programs then verify.
func (s *contents) level2Works(n *node) {
	s.t.Helper()
	cli := s.client.at(n)
	cli.ok("wallet sign hot --transaction first.json")
	cli.exits(8, "", "wallet sign hot --transaction second.json")

	_, err := cli.With("ADDR="+n.API).Output(s.t.Context(), "bash", "-c", `
		curl -sS --fail-with-body --cacert "$CONCLAVE_CACERT" "https://$ADDR/" --aws-sigv4 aws:amz:conclave:kms \
			--user "$(awk '/^aws_/ {print $3}' shop.credentials | paste -sd :)" -H 'content-type: application/x-amz-json-1.1' \
			-H 'x-amz-target: TrentService.Encrypt' -d '{"KeyId": "alias/kept/aes-256-gcm", "Plaintext": "AA=="}' >&2`)
	must(s.t, err)

	item := &vaultpb.Item{Operation: &vaultpb.Item_Mac{Mac: &vaultpb.MacRequest{Name: "kept/hmac-sha384", Data: message}}}
	reply, err := n.api.Batch(s.t.Context(), &vaultpb.BatchRequest{Items: []*vaultpb.Item{item, item, item}})
	if err != nil || len(reply.GetItems()) != 3 || len(reply.GetItems()[2].GetMac().GetMac()) == 0 {
		s.t.Fatalf("a batch on %s: %v: %v", n.ID, reply, err)
	}
}
