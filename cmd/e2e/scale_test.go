package e2e_test

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

var (
	scaleKeys = flag.Int("scale.keys", 5000, "the number of keys in BenchmarkScale; each is used ten times")
	scaleDir  = flag.String("scale.dir", "", "a directory in which BenchmarkScale keeps its cluster, so that later runs need not fill it")

	scaleVersions = flag.Int("scale.versions", 1, "the number of versions of each key in BenchmarkScale")
)

// BenchmarkScale fills three real nodes, and then measures each operation whose cost grows with the catalog. A step fails if a running
// node refuses to sign, and the later steps still run. Use -benchtime 1x. With -scale.dir, a later run can select steps, as in
// -bench Scale/join.
func BenchmarkScale(b *testing.B) {
	c := openLarge(b, cmp.Or(*scaleDir, b.TempDir()))
	b.Run("destroy", c.destroy) // first, because it confirms the clocks
	b.Run("create", c.createKeys)
	b.Run("add-versions", c.addVersions)
	b.Run("use", c.useKeys)
	b.Run("restart-follower", func(b *testing.B) { c.restart(b, c.follower(b)) })
	b.Run("restart-leader", func(b *testing.B) { c.restart(b, c.leader(b)) })
	b.Run("backup", c.backUp)
	b.Run("retire", c.retire)
	b.Run("cancel-retirement", c.cancelRetirement)
	b.Run("rotate-master", c.rotateMaster)
	b.Run("erase", c.erase)
	b.Run("join", c.join)
	b.Run("restore", c.restore) // last, because it stops the cluster
}

func scaleKey(i int) string { return fmt.Sprintf("tenants/%07d", i) }

// scaleStock is the number of AES keys. It leaves room within the limit for the probe's key and the cluster's own.
func scaleStock() int { return min(*scaleKeys, fsm.MaxKeys-10) }

// writers returns clients of several administrators, because the number of one identity's recent writes is limited.
func (c *largeCluster) writers(b *testing.B) (writers []*client.Client) {
	leader := c.leader(b)
	for range 2 * fsm.MaxKeys / fsm.MaxAdministratorRequests {
		name := uniqueName("writer")
		c.admin.ok(b, "client-cert", "issue", "--role", "administrator", "--name", name, "--out", c.secrets)
		writers = append(writers, c.sdk(b, c.identity(name), leader.api))
	}
	return writers
}

func (c *largeCluster) createKeys(b *testing.B) {
	writers := c.writers(b)
	c.measure(b, c.nodes, func() {
		g, ctx := errgroup.WithContext(b.Context())
		const callers = 500
		for first := range callers {
			g.Go(func() error {
				api := writers[first%len(writers)]
				existing := sort.Search(scaleStock()/callers, func(n int) bool { // from an earlier run
					_, err := api.GetKey(ctx, &vaultpb.GetKeyRequest{Name: scaleKey(first + n*callers)})
					return err != nil
				})
				for i := first + existing*callers; i < scaleStock(); i += callers {
					_, err := api.CreateKey(ctx, &vaultpb.CreateKeyRequest{Name: scaleKey(i), Algorithm: "aes-256-gcm"})
					if err != nil && kind.Of(err) != kind.AlreadyExists {
						return err
					}
				}
				return nil
			})
		}
		if err := g.Wait(); err != nil {
			b.Fatal(err)
		}
	})
}

// addVersions rotates every key until it has -scale.versions versions.
func (c *largeCluster) addVersions(b *testing.B) {
	if *scaleVersions <= 1 {
		b.Skip("it needs -scale.versions")
	}
	writers := c.writers(b)
	c.measure(b, c.nodes, func() {
		g, ctx := errgroup.WithContext(b.Context())
		g.SetLimit(100)
		for i := range scaleStock() {
			g.Go(func() error {
				api := writers[i%len(writers)]
				reply, err := api.GetKey(ctx, &vaultpb.GetKeyRequest{Name: scaleKey(i)})
				for n := len(reply.GetKey().GetVersions()); n < *scaleVersions && err == nil; n++ {
					_, err = api.RotateKey(ctx, &vaultpb.RotateKeyRequest{Name: scaleKey(i)})
				}
				return err
			})
		}
		if err := g.Wait(); err != nil {
			b.Fatal(err)
		}
	})
}

// useKeys has each node go through a third of the keys twice. A node reports a key's first use at once, and keeps later ones in memory.
func (c *largeCluster) useKeys(b *testing.B) {
	const rounds, usesPerRound, keysPerBatch = 2, 5, 100
	c.measure(b, c.nodes, func() {
		for range rounds {
			g, ctx := errgroup.WithContext(b.Context())
			for share, n := range c.nodes {
				api := c.sdk(b, c.admin, n.api)
				g.Go(func() (err error) {
					for i := share * keysPerBatch; i < scaleStock() && err == nil; i += len(c.nodes) * keysPerBatch {
						err = encryptWithKeys(ctx, api, i, min(i+keysPerBatch, scaleStock()), usesPerRound)
					}
					return err
				})
			}
			if err := g.Wait(); err != nil {
				b.Fatal(err)
			}
		}
	})
}

func encryptWithKeys(ctx context.Context, api *client.Client, first, end, times int) error {
	batch := &vaultpb.BatchRequest{}
	for i := first; i < end; i++ {
		item := vaultpb.NewItem(&vaultpb.EncryptRequest{Name: scaleKey(i), Plaintext: make([]byte, 32)})
		batch.Items = append(batch.Items, slices.Repeat([]*vaultpb.Item{item}, times)...)
	}
	reply, err := api.Batch(ctx, batch)
	for _, item := range reply.GetItems() {
		if item.GetError() != nil {
			return fmt.Errorf("the batch from %s: %v", scaleKey(first), item.GetError())
		}
	}
	return err
}

// restart lasts from SIGTERM until the node signs again. The other nodes unseal it.
func (c *largeCluster) restart(b *testing.B, n *member) {
	eventually(b, scalePatience, "the others have its restart key", func() error {
		if !slices.ContainsFunc(c.status(b).Nodes, func(s nodeStatus) bool { return s.ID == n.id && len(s.RestartKeepers) > 0 }) {
			return errors.New("it has no keeper")
		}
		return nil
	})
	c.measure(b, slices.DeleteFunc(slices.Clone(c.nodes), func(m *member) bool { return m == n }), func() {
		c.stop(b, n)
		c.start(b, n)
		c.awaitSignature(b, c.admin, n)
	})
}

func (c *largeCluster) backUp(b *testing.B) {
	path := filepath.Join(b.TempDir(), "backup")
	c.measure(b, c.nodes, func() { c.command(b, c.admin, "backup", "save", path) })
	b.ReportMetric(diskMiB(b, path), "backup-MiB")
}

// retire lasts from the dry run until every old version is signed off. Compare its gap with that of the backup.
func (c *largeCluster) retire(b *testing.B) {
	if *scaleVersions <= 1 {
		b.Skip("it needs -scale.versions")
	}
	c.measure(b, c.nodes, func() {
		said := c.command(b, c.admin, "bulk", "sign-off", "--prefix", "tenants/",
			"--replaced-before", "0s", "--destroy-from", "90d", "--yes")
		if want := plain.Count(scaleStock()*(*scaleVersions-1), "version") + " signed off"; !strings.Contains(said, want) {
			b.Errorf("want %s: %s", want, harness.Tail(said))
		}
	})
}

func (c *largeCluster) cancelRetirement(b *testing.B) {
	if *scaleVersions <= 1 {
		b.Skip("it needs -scale.versions")
	}
	c.measure(b, c.nodes, func() { c.command(b, c.admin, "bulk", "sign-off", "--prefix", "tenants/", "--withdraw") })
}

// rotateMaster lasts until every key is rewrapped.
func (c *largeCluster) rotateMaster(b *testing.B) {
	c.measure(b, c.nodes, func() {
		reason := uniqueName("benchmark") // with the reason of an earlier run, the command would only resume that rotation
		c.command(b, c.admin, c.withCustodians("ceremony", "rotate-master", "--reason", reason)...)
	})
	if step := c.admin.field(b, "rotation.step", "status"); fsm.Step(step) != fsm.StepBackup {
		b.Errorf("the rotation is at the step %q", step)
	}
}

// destroy lasts until every node has erased a key. The shortest waiting period is a day, so one run schedules the destruction, and a
// run with the same -scale.dir more than a day later measures it. A cluster that was off for so long waits for `clock confirm`.
func (c *largeCluster) destroy(b *testing.B) {
	const name = "obsolete"
	api := c.sdk(b, c.admin, c.addresses()...)
	reply, err := api.GetKey(b.Context(), &vaultpb.GetKeyRequest{Name: name})
	switch {
	case kind.Of(err) == kind.NotFound:
		c.admin.ok(b, "class", "create", name, "--from", fsm.ClassStandard, "--min-destroy-wait", "1d")
		c.admin.ok(b, "key", "create", name, "--algorithm", "aes-256-gcm", "--class", name)
		c.admin.ok(b, "key", "deactivate", name, "--reason", "a benchmark")
		c.admin.ok(b, "key", "destroy", name, "--reason", "a benchmark")
		b.Skip("the destruction is scheduled; leave the cluster off for more than a day")
	case err != nil:
		b.Fatal(err)
	}
	v := reply.GetKey().GetVersions()[0]
	if v.GetState() != fsm.StateDestroyScheduled.String() || v.GetDestroyAt().AsTime().After(time.Now()) {
		b.Skip("no destruction is due")
	}
	c.measure(b, c.nodes, func() {
		c.command(b, c.admin, "clock", "confirm", "--reason", "a benchmark")
		eventually(b, scalePatience, "every node has erased the key", func() error {
			reply, err := api.GetKey(b.Context(), &vaultpb.GetKeyRequest{Name: name})
			if state := reply.GetKey().GetState(); err == nil && state != fsm.StateDestroyed.String() {
				return fmt.Errorf("it is %s", state)
			}
			return err
		})
	})
}

// erase destroys the former master. Like a key's destruction, this makes every node roll its storage key.
func (c *largeCluster) erase(b *testing.B) {
	if step := c.admin.field(b, "rotation.step", "status"); fsm.Step(step) != fsm.StepBackup {
		b.Fatal("there is nothing to erase: select rotate-master too")
	}
	path := filepath.Join(b.TempDir(), "backup")
	c.command(b, c.admin, "backup", "save", path)
	c.measure(b, c.nodes, func() { c.command(b, c.admin, "ceremony", "retire-master", "--backup", path) })
}

// join lasts from the first start of a fourth node until it signs. The node is removed afterwards.
func (c *largeCluster) join(b *testing.B) {
	token := filepath.Join(b.TempDir(), "token")
	n := c.newMachine(b, token)
	c.admin.ok(b, "node", "token", n.id, "--out", token)
	c.measure(b, c.nodes, func() {
		c.start(b, n)
		c.awaitState(b, n)
		fingerprint := fingerprints.FindString(c.admin.run(b, "health", "--config", n.config()).out)
		c.command(b, c.admin, c.withCustodians("ceremony", "roster", "--admit", n.id, "--key", fingerprint)...)
		c.command(b, c.admin, c.withCustodians("unseal")...)
		c.awaitSignature(b, c.admin, n)
	})
	c.command(b, c.admin, "node", "remove", n.id, "--reason", "a benchmark")
	c.command(b, c.admin, c.withCustodians("ceremony", "roster")...)
}

// restore lasts from the request to the custodians until a new machine signs. It leaves the three nodes stopped, with their data.
func (c *largeCluster) restore(b *testing.B) {
	n := c.newMachine(b, "")
	desk := c.admin.at(n.api)
	desk.dir = b.TempDir()
	last := scaleKey(scaleStock() - 1)
	c.admin.input([]byte("a secret")).ok(b, "encrypt", last, "--in", "-", "--out", filepath.Join(desk.dir, "ciphertext"))
	c.command(b, c.admin, "backup", "save", filepath.Join(desk.dir, "backup"))
	for _, lost := range c.nodes {
		c.stop(b, lost)
	}
	name := uniqueName("admin")
	appointed, stem := c.identity(name).at(n.api), filepath.Join(c.secrets, name)
	key := desk.field(b, "key_sha256", "client-cert", "request", "--name", name, "--out", stem)
	identities := map[string]string{} // copies, because an identity that has seen the restore refuses the former cluster
	for _, who := range custodians[:2] {
		content, err := os.ReadFile(c.custodian(who))
		if err != nil {
			b.Fatal(err)
		}
		identities[who] = file(b, content)
	}
	c.measure(b, nil, func() {
		restore := []string{"restore", "backup", "--config", n.config()}
		asked := c.command(b, desk, append(restore, "--reason", "a benchmark", "--out", "request")...)
		fingerprint := fingerprintLine.FindStringSubmatch(asked)
		if fingerprint == nil {
			b.Fatalf("the request has no fingerprint: %s", harness.Tail(asked))
		}
		for who, identity := range identities {
			desk.ok(b, "custodian", "answer", "request", "--identity", identity, "--fingerprint", fingerprint[1],
				"--give-up", "n1,n2,n3", "--out", who)
			restore = append(restore, "--answer", who)
		}
		c.command(b, desk, restore...)
		c.start(b, n)
		c.awaitCommand(b, desk, n, "health", "--config", n.config())
		for _, identity := range identities {
			c.command(b, desk, "unseal", "--identity", identity)
		}
		for _, identity := range identities {
			c.command(b, desk, "ceremony", "appoint", "--request", stem+".csr", "--fingerprint", key, "--identity", identity)
		}
		c.awaitCommand(b, appointed, n, "key", "show", probeKey) // the node first needs a certificate
		c.command(b, appointed, "key", "release", "--all", "--reason", "a benchmark")
		c.awaitSignature(b, appointed, n)
	})
	if err := appointed.ok(b, "decrypt", last, "--in", filepath.Join(desk.dir, "ciphertext")).has("a secret"); err != nil {
		b.Error(err)
	}
}

// uniqueName returns a name that no earlier run on the same cluster has used.
func uniqueName(prefix string) string { return prefix + "-" + strings.ToLower(rand.Text()[:8]) }
