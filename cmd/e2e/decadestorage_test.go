package e2e_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const (
	addMariaDB   = "kmip client mariadb --out mariadb --for mariadb"
	addAppliance = "kmip client filer --out filer --for appliance"
)

var (
	treasurers   = []string{"tara", "theo", "tina"}
	mariaDBToken = regexp.MustCompile(`token *= *"?([^"\s]+)`)
)

// addStorageAndWallets adds the kinds of key that no class ever destroys.
func (d *decade) addStorageAndWallets() {
	settings := d.types(settingUp, "kmip client mysql --out mysql --for mysql")
	timer := regexp.MustCompile(`--if-within \S+`).FindString(settings.out + settings.errors)
	d.timers["mysql"] = renewalTimer{d.withFiles("mysql", "mysql"), strings.Fields("client-cert renew " + timer)}
	d.addObjects("mysql", percentOfKeys(2))
	d.types(settingUp, addAppliance)
	d.addObjects("filer", percentOfKeys(1))

	d.types(settingUp, addMariaDB)
	d.neverChanges("MariaDB's key", "", func(*client.Client) ([]byte, error) {
		settings, err := os.ReadFile(filepath.Join(d.desk.dir, "mariadb", "mariadb.cnf"))
		if err != nil {
			return nil, err
		}
		body, err := d.https("/v1/kmip/mariadb/data/1", string(mariaDBToken.FindSubmatch(settings)[1]), nil)
		return regexp.MustCompile(`"[[:xdigit:]]{64}"`).Find(body), err
	})
	for i := range percentOfKeys(2) {
		d.addDisk(fmt.Sprint("db", i))
	}

	for _, name := range treasurers {
		d.addUser(name)
		d.users[name].ok(d.t, "client-cert", "renew", "--revoke-others")
	}
	d.types(settingUp, "group add treasury "+strings.Join(treasurers, " "))
	d.addWallet("treasury/hot")
	d.addWallet("treasury/warm")
}

// neverChanges adds a client that needs the same secret whenever it starts.
func (d *decade) neverChanges(name, user string, fetch func(*client.Client) ([]byte, error)) {
	var first []byte
	d.inTurn(name, user, func(c *client.Client) error {
		secret, err := fetch(c)
		if err != nil {
			return err
		}
		if first == nil {
			first = secret
		}
		if len(secret) == 0 || !bytes.Equal(secret, first) {
			return dataLost
		}
		d.tally.count("starts of databases and disks", 1)
		return nil
	})
}

func (d *decade) addObjects(user string, count int) {
	d.users[user] = d.withFiles(user, user)
	for i := range count {
		key := strings.TrimSpace(d.types(settingUp, fmt.Sprintf("kmip create volume%d --folder kmip/%s --field key", i, user)).out)
		d.neverChanges(key, user, func(c *client.Client) ([]byte, error) {
			object, err := c.FetchObject(d.t.Context(), &vaultpb.ObjectRequest{Key: key})
			return object.GetSecret(), err
		})
	}
}

// addDisk binds a disk to the first version of a Tang key that is rotated yearly. Nobody binds it again.
func (d *decade) addDisk(machine string) {
	server, err := url.Parse(strings.TrimSpace(d.types(settingUp, "tang create --field url "+machine).out))
	d.desk.must(err)
	d.types(settingUp, "key update --rotate-every 1y tang/"+machine)
	body, err := d.https(server.Path+"/adv", "", nil)
	d.desk.must(err)
	var signed struct{ Payload string }
	d.desk.must(json.Unmarshal(body, &signed))
	payload, err := base64.RawURLEncoding.DecodeString(signed.Payload)
	d.desk.must(err)
	var advertised struct {
		Keys []struct{ Alg, Crv, X, Y string }
	}
	d.desk.must(json.Unmarshal(payload, &advertised))
	points := map[bool][]byte{} // by whether it is the exchange key, as RFC 7638 hashes them
	for _, k := range advertised.Keys {
		points[k.Alg == "ECMR"] = fmt.Appendf(nil, `{"crv":%q,"kty":"EC","x":%q,"y":%q}`, k.Crv, k.X, k.Y)
	}
	thumbprint := sha256.Sum256(points[true])
	d.neverChanges("tang/"+machine, "", func(*client.Client) ([]byte, error) { // any other point can stand for the disk's
		return d.https(server.Path+"/rec/"+base64.RawURLEncoding.EncodeToString(thumbprint[:]), "", points[false])
	})
}

func (d *decade) addWallet(name string) {
	const sample, own = "0x9999999999999999999999999999999999999999", "0x7e5f4552091a69125d5dfcb7b8c2659029395bdf" // for a rescue
	rules := file(d.t, []byte(strings.ReplaceAll(manualtest.Read(d.t, "wallets.md").Take("yaml"), sample, own)))
	d.types(settingUp, "wallet create --chain ethereum --rules "+rules+" "+name)
	d.wallets = append(d.wallets, name)
	nonce := 0
	d.inTurn(name, "payouts", func(c *client.Client) error {
		payment := fmt.Sprintf(`{"chainId": 1, "nonce": %d, "gas": 21000, "maxFeePerGas": "30000000000", "maxPriorityFeePerGas": "1",
			"to": "0x1111111111111111111111111111111111111111", "value": "1000000000000000000"}`, nonce)
		nonce++
		d.tally.count("payments", 1)
		_, err := c.SignTransaction(d.t.Context(), &vaultpb.SignTransactionRequest{Name: name, Transaction: payment})
		return err
	})
}

// https calls the nodes as a load balancer would, without a client certificate. A body makes the request a POST.
func (d *decade) https(path, token string, body []byte) ([]byte, error) {
	config, err := d.tlsConfig()
	if err != nil {
		return nil, err
	}
	web := http.Client{Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}, Timeout: time.Minute}
	method := http.MethodGet
	if body != nil {
		method = http.MethodPost
	}
	var (
		answer []byte
		status int
	)
	next := d.round
	err = patiently(time.Minute, func() error {
		next++
		request, err := http.NewRequestWithContext(d.t.Context(), method, "https://"+d.nodes[next%len(d.nodes)].api+path, bytes.NewReader(body))
		if err != nil {
			return err
		}
		if token != "" {
			request.Header.Set("X-Vault-Token", token)
		}
		response, err := web.Do(request)
		if err != nil {
			return err
		}
		defer func() { _ = response.Body.Close() }()
		status = response.StatusCode
		answer, err = io.ReadAll(response.Body)
		if status == http.StatusServiceUnavailable {
			return errors.New(string(answer))
		}
		return err
	})
	if err == nil && status != http.StatusOK {
		return nil, fmt.Errorf("%s: status %d: %s", path, status, answer)
	}
	return answer, err
}
