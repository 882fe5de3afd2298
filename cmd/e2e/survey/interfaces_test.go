package survey_test

import (
	"context"
	"crypto"
	"crypto/aes"
	"crypto/cipher"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/aws"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kmip/kmipclient"
	"github.com/conclave-vault/conclave/transport/kmip/ttlv"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// userShell has the certificate of the user demo, and the address of the node that the survey calls.
func (s *server) userShell() harness.Shell {
	environment := s.fixture("user's environment", func() string {
		out, err := s.shell.Output(s.b.Context(), "sh", "-c", ". dev/user.env.sh && env")
		check(s.b, err)
		return strings.TrimSpace(out)
	})
	return harness.Shell{Dir: s.dir, Env: strings.Split(environment, "\n")}.With("CONCLAVE_ADDR=" + strings.TrimPrefix(s.url, "https://"))
}

func (s *server) userConfig() client.Config { return s.configOf(s.userShell()) }

func (s *server) configOf(shell harness.Shell) (cfg client.Config) {
	variables := map[string]string{}
	for _, pair := range shell.Env {
		name, value, _ := strings.Cut(pair, "=")
		variables[name] = value
	}
	check(s.b, cfg.LoadFiles(variables["CONCLAVE_CACERT"], variables["CONCLAVE_CERT"], variables["CONCLAVE_KEY"]))
	cfg.Addresses = strings.Split(variables["CONCLAVE_ADDR"], ",")
	return cfg
}

func (s *server) sdk(cfg client.Config) *client.Client {
	c, err := client.New(cfg)
	check(s.b, err)
	s.b.Cleanup(func() { _ = c.Close() }) // the row is over
	return c
}

// overGRPC gives each caller a connection of its own, so that the SDK opens no stream.
func overGRPC[Reply any](s *server, do func(context.Context, *client.Client) (Reply, error)) call {
	var clients [callers]*client.Client
	for n := range clients {
		clients[n] = s.sdk(s.userConfig())
	}
	return func(ctx context.Context, caller int) error {
		_, err := do(ctx, clients[caller])
		return err
	}
}

func nativeRows() (rows []row) {
	add := func(name, like string, prepare func(*server) call) {
		rows = append(rows, row{name: name, like: "Vault: " + like, prepare: prepare})
	}
	for _, size := range []int{small, large} {
		name := fmt.Sprintf("encrypt %d bytes", size)
		add("gRPC: "+name, name, func(s *server) call {
			key, data := "shop/"+s.key(aesKey), make([]byte, size)
			return overGRPC(s, func(ctx context.Context, c *client.Client) (*vaultpb.EncryptReply, error) {
				return c.Encrypt(ctx, &vaultpb.EncryptRequest{Name: key, Plaintext: data})
			})
		})
		add("REST: "+name, name, func(s *server) call {
			return s.request(s.token, "/api/v1/keys/shop/"+s.key(aesKey)+":encrypt", object("plaintext", zeros(size))).call
		})
	}
	rows = append(rows, row{name: "gRPC: encrypt on a stream", like: "Vault: encrypt 32 bytes", callers: 256, prepare: func(s *server) call {
		key, c := "shop/"+s.key(aesKey), s.sdk(s.userConfig())
		return func(ctx context.Context, _ int) error {
			_, err := c.Encrypt(ctx, &vaultpb.EncryptRequest{Name: key, Plaintext: make([]byte, small)})
			return err
		}
	}})
	add("gRPC: sign with P-256", "sign with P-256", func(s *server) call {
		key := "shop/" + s.key("ecdsa-p256")
		return overGRPC(s, func(ctx context.Context, c *client.Client) (*vaultpb.SignReply, error) {
			return c.Sign(ctx, &vaultpb.SignRequest{Name: key, Data: make([]byte, small)})
		})
	})
	for _, read := range []struct {
		name string
		key  func(*server, string) string
	}{{"read a key", (*server).key}, {"read a key of 100 versions", (*server).rotatedKey}} {
		add("gRPC: "+read.name, read.name, func(s *server) call {
			key := "shop/" + read.key(s, aesKey)
			return overGRPC(s, func(ctx context.Context, c *client.Client) (*vaultpb.KeyReply, error) {
				return c.GetKey(ctx, &vaultpb.GetKeyRequest{Name: key})
			})
		})
		add("REST: "+read.name, read.name, func(s *server) call {
			return s.request(s.token, "/api/v1/keys/shop/"+read.key(s, aesKey), "").call
		})
	}
	rows = append(rows, row{name: "gRPC: describe 100 keys", prepare: func(s *server) call {
		prefix := s.folder(manyKeys) + "/"
		return overGRPC(s, func(ctx context.Context, c *client.Client) (*vaultpb.ListKeysReply, error) {
			return c.ListKeys(ctx, &vaultpb.ListKeysRequest{Prefix: prefix, PageSize: 100})
		})
	}})
	jwtCA := func(s *server) string {
		return s.fixture("tokens", func() string {
			s.run("ca", "create", "tokens", "--issues", "jwt", "--publish", "https://pki.invalid")
			s.run("ca", "template", "set", "tokens", "api", "--allow", "sub:job", "--allow", "aud:api")
			s.run("grant", "demo", "issue", "tokens")
			return "tokens"
		})
	}
	rows = append(rows, row{name: "gRPC: issue a JWT", bare: signP256, prepare: func(s *server) call {
		name := jwtCA(s)
		return overGRPC(s, func(ctx context.Context, c *client.Client) (*vaultpb.IssueJWTReply, error) {
			return c.IssueJWT(ctx, &vaultpb.IssueJWTRequest{Name: name, Template: "api", Subject: "job", Audiences: []string{"api"}})
		})
	}}, row{name: "HTTP: key set of a JWT issuer", prepare: func(s *server) call {
		return s.request("", "/ca/"+jwtCA(s)+"/-/jwks.json", "").call
	}})
	for _, through := range [][2]string{{"Vault's API", "/v1/shop/encrypt/%s"}, {"REST", "/api/v1/keys/shop/%s:encrypt"}} {
		add("Agent: encrypt by "+through[0], "encrypt 32 bytes", func(s *server) call {
			r := s.request("", "", object("plaintext", zeros(small)))
			r.web, r.url = s.agent(), "http://localhost"+fmt.Sprintf(through[1], s.key(aesKey))
			return r.call
		})
	}
	return rows
}

func (s *server) agent() *http.Transport {
	socket := s.fixture("agent", func() string {
		path := filepath.Join(s.dir, "agent.sock")
		s.start(s.userShell(), s.program, "agent", "--no-renew", "--socket", path)
		return path
	})
	web := s.newTransport(nil)
	web.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}
	s.await(request{web: web, url: "http://localhost/v1/sys/health", header: http.Header{}})
	return web
}

// signedForAWS signs each request separately.
func (s *server) signedForAWS(service, path, body string) request {
	id, secret, _ := strings.Cut(s.fixture("aws", func() string {
		secret, made, err := s.sdk(s.configOf(s.shell)).NewAWSCredential(s.b.Context(), &vaultpb.CreateTokenRequest{Role: "user", Name: "demo"})
		check(s.b, err)
		return made.GetToken().GetAccessKeyId() + " " + secret
	}), " ")
	r := s.request("", path, body)
	r.sign = func(sent *http.Request) { aws.Sign(sent, []byte(body), service, id, secret, time.Now()) }
	return r
}

func (s *server) kms(operation, body string) request {
	r := s.signedForAWS(aws.ServiceKMS, "/", body)
	r.header = http.Header{"Content-Type": {aws.KMSContentType}, "X-Amz-Target": {aws.KMSTarget + operation}}
	return r
}

func awsRows() (rows []row) {
	add := func(name, like string, prepare func(*server) request) {
		rows = append(rows, row{name: "AWS: " + name, like: "Vault: " + like, prepare: func(s *server) call { return prepare(s).call }})
	}
	const alias = "alias/shop/"
	encrypt := func(s *server, size int) request {
		return s.kms("Encrypt", object("KeyId", alias+s.key(aesKey), "Plaintext", zeros(size)))
	}
	add("Encrypt 32 bytes", "encrypt 32 bytes", func(s *server) request { return encrypt(s, small) })
	add("Encrypt 3200 bytes", "encrypt 3200 bytes", func(s *server) request { return encrypt(s, large) })
	add("Decrypt", "decrypt 32 bytes", func(s *server) request {
		return s.kms("Decrypt", object("CiphertextBlob", s.ask(encrypt(s, small), "CiphertextBlob")))
	})
	add("GenerateDataKey", "data key", func(s *server) request {
		return s.kms("GenerateDataKey", object("KeyId", alias+s.key(aesKey), "KeySpec", "AES_256"))
	})
	add("Sign", "sign with P-256", func(s *server) request {
		return s.kms("Sign", object("KeyId", alias+s.key("ecdsa-p256"), "Message", zeros(small), "SigningAlgorithm", "ECDSA_SHA_256"))
	})
	add("DescribeKey of 100 versions", "read a key of 100 versions", func(s *server) request {
		return s.kms("DescribeKey", object("KeyId", alias+s.rotatedKey(aesKey)))
	})
	add("GetPublicKey", "read a key", func(s *server) request { return s.kms("GetPublicKey", object("KeyId", alias+s.key("ecdsa-p256"))) })
	add("ListKeys, a page of 1000", "list 2000 keys", func(s *server) request {
		s.folder(manyKeys)
		return s.kms("ListKeys", `{"Limit":1000}`)
	})
	add("XKS Encrypt", "encrypt 32 bytes", func(s *server) request {
		id := s.ask(s.request(s.token, "/api/v1/keys/shop/"+s.key(aesKey), ""), "key", "id")
		return s.signedForAWS(aws.ServiceXKS, aws.XKSPath+"/keys/"+id+"/encrypt", `{"encryptionAlgorithm":"AES_GCM","plaintext":"`+zeros(small)+
			`","requestMetadata":`+object("kmsRequestId", "1", "kmsOperation", "Encrypt", "awsPrincipalArn", "role")+`}`)
	})
	return rows
}

// kmip returns a function that calls an operation over a caller's own connection.
func (s *server) kmip() func(caller int, op ttlv.Operation, payload ...ttlv.Item) (ttlv.Item, error) {
	actions := fmt.Sprintf("%s,%s,%s,%s", fsm.OpFetch, fsm.OpObjectEncrypt, fsm.ActionCreateObject, fsm.ActionUpdateObject)
	s.fixture("kmip", func() string { return s.run("grant", "demo", actions, "kmip/demo") })
	config := s.tls.Clone()
	config.Certificates = []tls.Certificate{s.userConfig().Certificate}
	var conns [callers]*kmipclient.Conn
	for n := range conns {
		conn, err := kmipclient.Dial(s.b.Context(), s.kmipAddress, config)
		check(s.b, err)
		s.b.Cleanup(func() { _ = conn.Close() }) // the row is over
		conns[n] = conn
	}
	return func(caller int, op ttlv.Operation, payload ...ttlv.Item) (ttlv.Item, error) {
		const minor = 4
		return conns[caller].Call(minor, op, payload...)
	}
}

func kmipName(name string) ttlv.Item { return ttlv.Attribute("Name", ttlv.Name(name, ttlv.NameText)) }

func kmipKey(name string) []ttlv.Item {
	return []ttlv.Item{ttlv.Enumeration(ttlv.TagObjectType, uint32(ttlv.ObjectSymmetricKey)), ttlv.Structure(ttlv.TagTemplateAttribute,
		ttlv.Attribute("Cryptographic Algorithm", ttlv.Enumeration(0, uint32(ttlv.AlgorithmAES))),
		ttlv.Attribute("Cryptographic Length", ttlv.Integer(0, 256)), kmipName(name))}
}

func kmipRows() (rows []row) {
	add := func(name, like string, op ttlv.Operation, payload func(id ttlv.Item) []ttlv.Item) {
		rows = append(rows, row{name: "KMIP: " + name, like: like, prepare: func(s *server) call {
			send := s.kmip()
			id := ttlv.Text(ttlv.TagUniqueIdentifier, s.fixture("object", func() string {
				made, err := send(0, ttlv.OpCreate, kmipKey("table")...)
				check(s.b, err)
				_, err = send(0, ttlv.OpActivate, made.Find(ttlv.TagUniqueIdentifier))
				check(s.b, err)
				return made.Find(ttlv.TagUniqueIdentifier).Text()
			}))
			return func(_ context.Context, caller int) error {
				_, err := send(caller, op, payload(id)...)
				return err
			}
		}})
	}
	alone := func(id ttlv.Item) []ttlv.Item { return []ttlv.Item{id} }
	add("Get", "", ttlv.OpGet, alone)
	add("GetAttributes", "Vault: read a key", ttlv.OpGetAttributes, alone)
	add("Encrypt", "Vault: encrypt 32 bytes", ttlv.OpEncrypt, func(id ttlv.Item) []ttlv.Item {
		mode := ttlv.Structure(ttlv.TagCryptographicParameters, ttlv.Enumeration(ttlv.TagBlockCipherMode, uint32(ttlv.ModeGCM)))
		return []ttlv.Item{id, mode, ttlv.Bytes(ttlv.TagData, make([]byte, small))}
	})
	add("Create", "Vault: create a key", ttlv.OpCreate, func(ttlv.Item) []ttlv.Item { return kmipKey(rand.Text()) })
	add("Locate by name", "", ttlv.OpLocate, func(ttlv.Item) []ttlv.Item { return []ttlv.Item{kmipName("table")} })
	return rows
}

func signP256() { must(ecdsa.SignASN1(rand.Reader, clientKey, make([]byte, sha256.Size))) }

const walletRules = `period: 1h
chains:
  - chain_id: 1
    fees: {per_transaction: "1", per_period: "1000"}
    limits: [{asset: ETH, to: any, per_period: "1000"}]
`

func (s *server) tangKey() string {
	return s.fixture("tang", func() string { s.run("tang", "create", "disk", "--from", "127.0.0.0/8"); return "/tang/disk" })
}

func otherRows() []row {
	own := must(clientKey.ECDH())
	rows := []row{
		{name: "Tang: advertisement", prepare: func(s *server) call { return s.request("", s.tangKey()+"/adv", "").call }},
		{name: "Tang: recovery", bare: func() { must(own.ECDH(own.PublicKey())) }, prepare: func(s *server) call {
			var set jose.JSONWebKeySet
			payload := must(base64.RawURLEncoding.DecodeString(s.ask(s.request("", s.tangKey()+"/adv", ""), "payload")))
			check(s.b, json.Unmarshal(payload, &set))
			var id string
			for _, key := range set.Keys {
				if key.Algorithm == "ECMR" {
					id = base64.RawURLEncoding.EncodeToString(must(key.Thumbprint(crypto.SHA256)))
				}
			}
			point := must(jose.JSONWebKey{Key: clientKey.Public(), Algorithm: "ECMR"}.MarshalJSON())
			return s.request("", s.tangKey()+"/rec/"+id, string(point)).call
		}},
		{name: "JSON-RPC: sign a transaction", like: "Vault: create a key", prepare: func(s *server) call { // both are replicated writes
			s.run("wallet", "create", "wallet", "--chain", "ethereum", "--rules", s.file("rules.yaml", []byte(walletRules)))
			s.run("grant", "demo", "sign", "wallet")
			s.run("backup", "save", "wallet.backup")
			var wallet struct{ Address string }
			check(s.b, json.Unmarshal([]byte(s.run("wallet", "address", "wallet", "-o", "json")), &wallet))
			var nonce atomic.Uint64
			return func(ctx context.Context, _ int) error {
				transfer := object("from", wallet.Address, "to", "0x"+strings.Repeat("2", 40), "chainId", "0x1",
					"nonce", fmt.Sprintf("%#x", nonce.Add(1)), "gas", "0x5208", "gasPrice", "0x1", "value", "0x1")
				r := s.request(s.token, "/rpc/ethereum", `{"jsonrpc":"2.0","id":1,"method":"eth_signTransaction","params":[`+transfer+`]}`)
				r.want = `"result"`
				return r.call(ctx, 0)
			}
		}},
	}
	return append(rows, acmeRows()...)
}

func commandRows() (rows []row) {
	add := func(name string, bare func(), args func(*server) []string) {
		rows = append(rows, row{name: "Command: " + name, bare: bare, callers: 1, prepare: func(s *server) call {
			shell, args := s.userShell(), args(s)
			return func(ctx context.Context, _ int) error {
				_, err := shell.Output(ctx, s.program, args...)
				return err
			}
		}})
	}
	add("version", nil, func(*server) []string { return []string{"version"} })
	block, sealed := make([]byte, 1<<20), make([]byte, 0, 2<<20)
	gcm := must(cipher.NewGCM(must(aes.NewCipher(block[:32]))))
	for _, mib := range []int{1, 100} {
		each := func(do func()) func() {
			return func() {
				for range mib {
					do()
				}
			}
		}
		seal, hash := each(func() { gcm.Seal(sealed, block[:gcm.NonceSize()], block, nil) }), each(func() { sha256.Sum256(block) })
		input := func(s *server) string {
			name := fmt.Sprint("file", mib)
			return s.fixture(name, func() string { return s.file(name, make([]byte, mib<<20)) })
		}
		add(fmt.Sprintf("encrypt %d MiB", mib), seal, func(s *server) []string {
			return []string{"encrypt", "shop/" + s.key(aesKey), "--in", input(s), "--out", "output"}
		})
		add(fmt.Sprintf("decrypt %d MiB", mib), seal, func(s *server) []string {
			s.run("encrypt", "shop/"+s.key(aesKey), "--in", input(s), "--out", "encrypted")
			return []string{"decrypt", "shop/" + aesKey, "--in", "encrypted", "--out", "output"}
		})
		add(fmt.Sprintf("sign %d MiB", mib), hash, func(s *server) []string {
			return []string{"sign", "shop/" + s.key("ecdsa-p256"), "--in", input(s)}
		})
	}
	for _, n := range []int{fewKeys, manyKeys} {
		add(fmt.Sprintf("list %d keys", n), nil, func(s *server) []string { return []string{"key", "list", "--prefix", s.folder(n) + "/"} })
	}
	return rows
}
