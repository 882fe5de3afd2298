package leave_test

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"os/exec"
	"path"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apiserver/pkg/server/options/encryptionconfig"
	"k8s.io/apiserver/pkg/storage/value"
	"k8s.io/kms/pkg/service"

	"github.com/conclave-vault/conclave/interop/rig"
)

var unpacked = rig.Root() + "/.cache/debian"

// kubernetes is kube-apiserver's encryption code, and what it would have stored in etcd.
type kubernetes struct {
	machine
	plugin *rig.Process
	stored [][]byte
}

const kubernetesSecret = "the password of the database"

var secretPath = value.DefaultContext("/registry/secrets/shop/database")

func startKubernetes(m machine) *kubernetes {
	return &kubernetes{machine: m, plugin: m.Background(m.t, "exec conclave kms-plugin --key kubernetes --socket kms.sock --state kms.json")}
}

// withAPIServer starts an API server, which has no cached key, until use succeeds with it.
func (k *kubernetes) withAPIServer(socket string, use func(context.Context, value.Transformer) error) {
	k.machine.write("encryption.yaml", fmt.Appendf(nil, `apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources: [{resources: [secrets], providers: [{kms: {apiVersion: v2, name: conclave, endpoint: "unix://%s/%s", timeout: 60s}}]}]
`, k.Dir, socket))
	rig.Eventually(k.t, "an API server", func() error {
		ctx, stop := context.WithCancel(k.t.Context())
		defer stop()
		config, err := encryptionconfig.LoadEncryptionConfig(ctx, k.Dir+"/encryption.yaml", false, "apiserver")
		if err != nil {
			return err
		}
		return use(ctx, config.Transformers[schema.GroupResource{Resource: "secrets"}])
	})
}

func (k *kubernetes) write(version int) {
	k.withAPIServer("kms.sock", func(ctx context.Context, secrets value.Transformer) error {
		stored, err := secrets.TransformToStorage(ctx, []byte(kubernetesSecret), secretPath)
		if err == nil && !strings.Contains(string(stored), fmt.Sprintf("/v%d/", version)) {
			err = fmt.Errorf("the key ID is not of version %d: %q", version, stored)
		}
		if err == nil {
			k.stored = append(k.stored, stored)
		}
		return err
	})
}

// scriptPlugin is a KMS plugin that decrypts with the manual's script. An API server reads only after it has encrypted a seed of its own.
type scriptPlugin struct{ machine }

func (scriptPlugin) Status(context.Context) (*service.StatusResponse, error) {
	return &service.StatusResponse{Version: "v2", Healthz: "ok", KeyID: "unused"}, nil
}

func (scriptPlugin) Encrypt(context.Context, string, []byte) (*service.EncryptResponse, error) {
	return &service.EncryptResponse{KeyID: "unused", Ciphertext: []byte("unused")}, nil
}

func (p scriptPlugin) Decrypt(_ context.Context, _ string, r *service.DecryptRequest) ([]byte, error) {
	got, err := p.decrypt("kubernetes kubernetes-key-id="+r.KeyID, r.Ciphertext)
	if err == nil && got.Code != 0 {
		err = errors.New(got.Stderr)
	}
	return []byte(got.Stdout), err
}

func (k *kubernetes) checkRead() {
	server := service.NewGRPCService(k.Dir+"/script.sock", time.Minute, scriptPlugin{k.machine})
	go func() { _ = server.ListenAndServe() }() // if it fails, no API server starts
	defer server.Close()
	for _, stored := range k.stored {
		k.withAPIServer("script.sock", func(ctx context.Context, secrets value.Transformer) error {
			got, _, err := secrets.TransformFromStorage(ctx, stored, secretPath)
			if err == nil && string(got) != kubernetesSecret {
				err = fmt.Errorf("it reads %q", got)
			}
			return err
		})
	}
}

// database is a MariaDB server that listens only at a socket, and runs only while it has statements.
type database struct{ machine }

func newDatabase(m machine) database {
	m.Run(m.t, "mkdir -p data/shop")
	return database{m}
}

// run starts the server with the settings that conclave wrote. The token goes into the environment, to stay out of the arguments.
func (d database) run(flags, statements string) string {
	server := d.Background(d.t, `settings() { my_print_defaults --defaults-file="$HOME/db/db.cnf" mariadb; }
		export VAULT_TOKEN=$(settings | sed -n 's/.*-token=//p')
		exec mariadbd --no-defaults $(settings | grep -v -e -token=) --skip-networking --skip-grant-tables --feedback=OFF `+
		`--user="$(id -un)" --datadir="$HOME/data" --tmpdir="$HOME" --socket="$HOME/socket" --pid-file="$HOME/pid" `+
		`--innodb-log-file-size=8M --innodb-use-native-aio=OFF --skip-stack-trace --plugin-dir=`+unpacked+"/usr/lib/mysql/plugin "+flags)
	defer server.Stop()
	const sql = `mariadb --no-defaults --socket="$HOME/socket" --batch --skip-column-names shop -e `
	rig.Eventually(d.t, "MariaDB", func() error {
		if log := server.Output(); strings.Contains(log, "Aborting") {
			d.t.Fatal(log)
		}
		_, err := d.Try(sql + "'SELECT 1'")
		return err
	})
	return d.Run(d.t, sql+`"`+statements+`"`)
}

// noKeyRotation leaves each table under the version that it was written with.
const noKeyRotation = "--innodb-encryption-threads=0"

func (d database) write(version int) {
	d.run(noKeyRotation, fmt.Sprintf("CREATE TABLE t%d (c TEXT) ENCRYPTED=YES; INSERT INTO t%[1]d VALUES ('card number %[1]d')", version))
}

// checkRead starts MariaDB against a mock of Vault's KV engine, which answers with the script's output.
func (d database) checkRead() {
	d.Refuses(d.t, "grep -r 'card number' data")
	kv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/tune") {
			_, _ = io.WriteString(w, `{"options": {"version": "2"}}`)
			return
		}
		version := cmp.Or(r.URL.Query().Get("version"), "2")
		got, err := d.decrypt("mariadb kmip/db "+path.Base(r.URL.Path)+" "+version, nil)
		if err != nil || got.Code != 0 {
			http.Error(w, `{"errors": []}`, http.StatusNotFound)
			return
		}
		_, _ = fmt.Fprintf(w, `{"data": {"data": {"data": %q}, "metadata": {"version": %s}}}`, got.Stdout, version)
	}))
	defer kv.Close()
	got := d.run(noKeyRotation+" --hashicorp-key-management-vault-url="+kv.URL+"/v1/moved", "SELECT * FROM t1, t2; "+
		"SELECT min_key_version FROM information_schema.innodb_tablespaces_encryption WHERE name LIKE 'shop/%' ORDER BY name")
	if got != "card number 1\tcard number 2\n1\n2\n" {
		d.t.Errorf("MariaDB reads %q", got)
	}
}

// tangServer is the address that disks are bound to. Nothing answers there until the cluster is gone.
type tangServer struct {
	machine
	address string
}

func newTang(m machine) tangServer { return tangServer{m, fmt.Sprint("127.0.0.1:", rig.Port(m.t))} }

func (s tangServer) bind(n rig.Node) []sample {
	jwe := s.Run(s.t, "curl -sS --fail --cacert $CONCLAVE_CACERT https://"+n.API+`/tang/db1/adv >adv.json
		printf hello | clevis encrypt tang '{"url": "http://`+s.address+`/tang/db1", "adv": "adv.json"}'`)
	return []sample{{"tang", "tang tang/db1", []byte(jwe), []byte("hello")}}
}

// checkUnlock has Clevis decrypt through Tang's own server, behind the proxy that the reference page asks for.
func (s tangServer) checkUnlock(samples []sample) {
	s.Run(s.t, "mkdir tang; cp keys/tang_db1*.jwk tang")
	proxy := &http.Server{Handler: http.StripPrefix("/tang/db1", http.HandlerFunc(s.askTangd))}
	listener := checked(net.Listen("tcp", s.address))
	go func() { _ = proxy.Serve(listener) }() // it returns when it is closed
	defer func() { _ = proxy.Close() }()
	for _, bound := range samples {
		if bound.Label != "tang" {
			continue
		}
		s.write("disk.jwe", bound.Input)
		if got := s.Run(s.t, "clevis decrypt <disk.jwe"); got != "hello" {
			s.t.Errorf("Clevis decrypts %q", got)
		}
	}
	// A new binding verifies the advertisement, which tangd signs with the extracted key.
	if got := s.Run(s.t, `printf new | clevis encrypt tang '{"url": "http://`+s.address+`/tang/db1"}' -y | clevis decrypt`); got != "new" {
		s.t.Errorf("after a new binding, Clevis decrypts %q", got)
	}
}

// askTangd runs tangd as inetd would, with one request on its standard input.
func (s tangServer) askTangd(w http.ResponseWriter, r *http.Request) {
	r.RequestURI = r.URL.Path
	tangd := exec.CommandContext(r.Context(), unpacked+"/usr/libexec/tangd", s.Dir+"/tang")
	tangd.Stdin, tangd.Stderr = strings.NewReader(string(checked(httputil.DumpRequest(r, true)))), os.Stderr
	answer := checked(http.ReadResponse(bufio.NewReader(strings.NewReader(string(checked(tangd.Output())))), r))
	w.WriteHeader(answer.StatusCode)
	checked(io.Copy(w, answer.Body))
}
