package pkcs11

import (
	"bytes"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	"github.com/google/go-containerregistry/pkg/v1/random"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/conclave-vault/conclave/interop/rig"
)

// release is a cluster, with a home each for the build machine and its approver. Both have the same artifacts.
type release struct {
	*rig.Cluster
	build, olga *rig.Shell
	approvals   int // that were given
}

// TestThePagesOnReleases plays them on one cluster. The leader is killed while each kind of artifact waits for its approval.
func TestThePagesOnReleases(t *testing.T) {
	c := rig.Start(t)
	c.Install(t, "cosign")
	r := &release{Cluster: c}
	page := c.Page(t, "sign-software.md#sign-release")
	page.Next("key create")
	r.moveIn(t)
	page.In(r.build).Next("--wait-for-approval")
	page.In(r.olga).Next("--dry-run")
	r.build.Run(t, "conclave p11 --socket $HOME/hasty.sock --certificates certs --wait-for-approval 1ms 2>hasty.log &")
	rig.Eventually(t, "the tokens", func() error {
		_, err := r.build.Try("for log in p11.log hasty.log " + r.olga.Dir + "/p11.log; do grep -q 'p11: ready' $log; done")
		return err
	})
	r.both(t, page.Take(""))
	r.approved(t, page.Take(""), page.Take(""))
	contains(t, page.In(r.build).Next("-verify"), "Verified OK")
	r.approved(t, page.Take(""), page.Take(""))
	c.Run(t, "cp "+r.build.Dir+"/release.csr .")
	page.In(c.Shell).Next("ca sign")
	c.Run(t, "cp chain.pem root.pem "+r.build.Dir)
	r.give(t, "chain.pem")
	r.both(t, page.Take(""))

	t.Run("code", r.code)
	t.Run("deb", r.deb)
	t.Run("image", r.image)
	t.Run("an approver asks", r.approverAsks)

	rig.Eventually(t, "one signature for each approval", func() error {
		uses := c.Run(t, `conclave usage list -o json | jq -c '.items[] | select(.action == "key.sign" and .outcome == "done" and (.key | startswith("release/"))) | [.key, .principal]'`)
		if strings.Count(uses, "\n") != r.approvals {
			return fmt.Errorf("%d approvals gave\n%s", r.approvals, uses)
		}
		return nil
	})
	contains(t, page.In(c.Shell).Next("usage list"), "build", "executed", "rejected", "withdrawn")
	r.build.Refuses(t, `openssl dgst -sha256 `+engine+` -sign "$KEY" SHA256SUMS`)
	contains(t, r.build.Run(t, "cat p11.log"), "CKR_KEY_FUNCTION_NOT_PERMITTED")
}

// moveIn makes the two homes, without the administrator's certificate.
func (r *release) moveIn(t *testing.T) {
	artifacts(t, r.Cluster)
	r.Run(t, `tar czf app.tar.gz main.go
		mkdir -p -m 755 package/DEBIAN; cp main.go package
		printf '%s\n' 'Package: app' 'Version: 1.0' 'Architecture: all' 'Maintainer: Example <release@example.com>' 'Description: an example' >package/DEBIAN/control
		dpkg-deb --root-owner-group -Znone --build package app.deb`)
	home := func(files string) *rig.Shell {
		s := rig.NewShell(t)
		s.Run(t, fmt.Sprintf("export PATH=%q CONCLAVE_ADDR=%q CONCLAVE_CACERT=%q; (cd %s; cp app.* %s $HOME)", r.Getenv("PATH"), r.Getenv("CONCLAVE_ADDR"), r.CACert, r.Dir, files))
		return s
	}
	r.build, r.olga = home("build.crt build.key"), home("olga.crt olga.key")
	r.olga.Run(t, "export CONCLAVE_CERT=$HOME/olga.crt CONCLAVE_KEY=$HOME/olga.key")
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(r.build.Try("tail p11.log hasty.log " + r.olga.Dir + "/p11.log"))
		}
	})
}

func play(t *testing.T, s *rig.Shell, commands string) string {
	t.Helper()
	out, err := s.Play(commands)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func (r *release) both(t *testing.T, commands string) {
	t.Helper()
	play(t, r.build, commands)
	play(t, r.olga, commands)
}

// give copies a file from the build machine to the approver.
func (r *release) give(t *testing.T, file string) { r.build.Run(t, "cp "+file+" "+r.olga.Dir) }

// ask gives commands on the build machine until they have opened a request, whose id and time the approver is told. ended gets their result.
func (r *release) ask(t *testing.T, commands string) (id string, ended chan error) {
	t.Helper()
	terminal, ended := r.build.Terminal(t), make(chan error, 1)
	go func() {
		_, err := terminal.Play(commands)
		ended <- err
	}()
	rig.Eventually(t, "a request", func() (err error) {
		over := len(ended) > 0
		if id, err = r.build.Try("conclave request list --field items.0.id"); err != nil && over {
			t.Fatalf("the commands ended without a request: %v", <-ended)
		}
		return err
	})
	id = strings.TrimSpace(id)
	r.olga.Run(t, "export ID="+id+" WHEN="+r.build.Getenv("WHEN"))
	return id, ended
}

// approved has the build machine sign, and the approver approve.
func (r *release) approved(t *testing.T, sign, approve string, meanwhile ...func(id string)) {
	t.Helper()
	id, ended := r.ask(t, sign)
	for _, do := range meanwhile {
		do(id)
	}
	if len(ended) > 0 {
		t.Fatalf("the commands did not wait: %v", <-ended)
	}
	play(t, r.olga, approve)
	r.approvals++
	if err := <-ended; err != nil {
		t.Fatal(err)
	}
}

// signing is how a page has an artifact signed.
type signing struct {
	sign, approve string // the page's commands
	forge, mend   string // put another artifact in its place on the build machine, and undo that
	unsigned      string // succeeds while there is no signature
	byToken       bool
}

// try has a forged artifact rejected, and the true one approved across a failover. Then it asks for that once more.
func (r *release) try(t *testing.T, s signing, verify func()) {
	t.Helper()
	// fails waits for the end of the commands, and returns what the requester can read.
	fails := func(ended chan error, log string) string {
		t.Helper()
		err := <-ended
		if err == nil {
			t.Fatal("the commands succeeded without an approval")
		}
		if s.byToken {
			return r.build.Run(t, "tail -n 1 "+log)
		}
		return err.Error()
	}
	r.build.Run(t, s.forge)
	id, ended := r.ask(t, s.sign)
	_, err := r.olga.Play(s.approve)
	contains(t, fmt.Sprint(err), "exit status 9", "nothing was approved")
	r.olga.Run(t, `conclave request reject $ID --reason "not my build"`)
	contains(t, fails(ended, "p11.log"), "request "+id+" is rejected: not my build")
	r.build.Run(t, s.unsigned+"\n"+s.mend)

	r.approved(t, s.sign, s.approve, func(id string) {
		contains(t, r.build.Refuses(t, "conclave request approve "+id), "exit status 4")
		r.build.Run(t, s.unsigned)
		r.Leader(t).Signal(t, syscall.SIGKILL)
	})
	verify()

	r.build.Run(t, s.mend)
	id, ended = r.ask(t, "export P11_KIT_SERVER_ADDRESS=unix:path=$HOME/hasty.sock\n"+s.sign)
	if s.byToken {
		contains(t, fails(ended, "hasty.log"), "request "+id+" is not approved yet, and the wait has ended")
	}
	if r.build.Run(t, "conclave request reject "+id); !s.byToken {
		contains(t, fails(ended, ""), "request "+id+" is withdrawn")
	}
}

func (r *release) code(t *testing.T) {
	page := r.build.Page(t, "sign-software.md#sign-code")
	r.jar(t, page)
	r.windows(t, page)
}

func (r *release) jar(t *testing.T, page *rig.Page) {
	t.Helper()
	r.both(t, page.Take(""))
	page.Next("WHEN")
	r.try(t, signing{
		sign: page.Take(""), approve: page.Take(""), byToken: true,
		forge: "echo evil >main.go; jar uf app.jar main.go", mend: "cp " + r.Dir + "/app.jar .",
		unsigned: "[ ! -s app-signed.jar ] || [ -z \"$(grep -a 'META-INF/.*[.]RSA' app-signed.jar)\" ]",
	}, func() {
		contains(t, page.Next("-verify"), "jar verified.")
		contains(t, r.build.Refuses(t, "jar uf app-signed.jar main.go; jarsigner -verify app-signed.jar"), "digest error for main.go")
	})
}

// flip changes a word in a file, and keeps its length.
func flip(file, word string) string {
	return fmt.Sprintf("grep -q '%[2]s' %[1]s; LC_ALL=C sed -i 's/%[2]s/%[3]s/' %[1]s", file, word, strings.ToUpper(word))
}

func (r *release) windows(t *testing.T, page *rig.Page) {
	t.Helper()
	page.Next("WHEN")
	r.try(t, signing{
		sign: page.Take(""), approve: page.Take(""), byToken: true,
		forge: flip("app.exe", "goroutine"), mend: "cp " + r.Dir + "/app.exe .; rm -f app-signed.exe",
		unsigned: "if osslsigncode verify -CAfile root.pem -in app-signed.exe; then false; fi",
	}, func() {
		contains(t, page.Next("verify"), "Signature verification: ok")
		r.build.Run(t, flip("app-signed.exe", "goroutine"))
		contains(t, r.build.Refuses(t, "osslsigncode verify -CAfile root.pem -in app-signed.exe"), "MISMATCH")
	})
}

func (r *release) deb(t *testing.T) {
	server := httptest.NewServer(http.FileServer(http.Dir(filepath.Join(r.build.Dir, "repo"))))
	defer server.Close()
	user := rig.NewShell(t) // whose home stands for the root of his machine
	user.Run(t, `mkdir -p etc/apt/{sources.list.d,apt.conf.d,preferences.d} var/lib/{apt/lists/partial,dpkg} var/cache/apt/archives/partial; touch var/lib/dpkg/status
		echo "Dir \"$HOME\"; APT::Sandbox::User \"$(id -un)\";" >apt.conf; export APT_CONFIG=$HOME/apt.conf`)
	page := r.build.Page(t, "sign-software.md#sign-deb", "https://apt.example.com", server.URL, "/etc/", "$HOME/etc/", "/usr/share/",
		"$HOME/usr/share/", "debsig-verify app", "debsig-verify --root $HOME app")
	r.approved(t, page.Take(""), page.Take(""))
	user.Run(t, "cp "+r.build.Dir+"/example.asc .")
	page.Next("WHEN")
	r.try(t, signing{
		sign: page.Take(""), approve: page.Take(""),
		forge: flip("app.deb", "func main"), mend: "cp " + r.Dir + "/app.deb .", unsigned: "[ ! -e _gpgorigin ]",
	}, func() {
		r.give(t, "_gpgorigin")
		r.approved(t, page.Take(""), page.Take(""))
		page.In(user).Next("apt-get download")
		if err := os.WriteFile(filepath.Join(user.Dir, "example.pol"), []byte(page.Take("xml")), 0o600); err != nil {
			t.Fatal(err)
		}
		contains(t, page.Next("debsig-verify"), "Verified package from")
	})
	user.Run(t, flip("app_1.0_all.deb", "func main"))
	contains(t, user.Refuses(t, "debsig-verify --root $HOME app_1.0_all.deb"), "exit status 13")
	user.Run(t, "mv app_1.0_all.deb "+r.build.Dir+"/repo/app.deb")
	contains(t, user.Refuses(t, "apt-get download app"), "Hash Sum mismatch")
	r.build.Run(t, flip("repo/InRelease", "Packages"))
	contains(t, user.Refuses(t, "rm var/lib/apt/lists/*InRelease; apt-get update --error-on=any"), "BADSIG")
}

func (r *release) image(t *testing.T) {
	images := httptest.NewServer(registry.New(registry.Logger(log.New(io.Discard, "", 0))))
	defer images.Close()
	push := func(tag string) string {
		image, to := must(random.Image(1024, 1))(t), must(name.NewTag(images.Listener.Addr().String()+"/app:"+tag))(t)
		if err := remote.Write(to, image); err != nil {
			t.Fatal(err)
		}
		return to.Digest(must(image.Digest())(t).String()).Name()
	}
	good, evil := push("1"), push("2")
	const verify = "cosign verify --key cosign.pub --insecure-ignore-tlog "
	page := r.Page(t, "sign-software.md#cosign", "https://conclave.example.com:8200", r.Balancer(t), "registry.example.com/app@DIGEST", good)
	page.Next("key create")
	r.both(t, page.Take(""))
	page.In(r.build).Next("public-key")
	r.try(t, signing{
		sign: page.Take(""), approve: page.Take(""),
		forge: "export IMAGE=" + evil, mend: "export IMAGE=" + good, unsigned: "if " + verify + "$IMAGE; then false; fi",
	}, func() {
		_, digest, _ := strings.Cut(good, "@")
		contains(t, page.Next("cosign verify"), digest)
		moveSignature(t, good, evil)
		contains(t, r.build.Refuses(t, verify+evil), "digest")
	})
	r.approved(t, page.Take(""), page.Take(""))
	r.build.Refuses(t, "cosign verify-blob --key cosign.pub --insecure-ignore-tlog --bundle app.sigstore.json app.jar")
	page.In(r.Shell).Next("suspend")
	contains(t, r.build.Refuses(t, `cosign sign --key hashivault://cosign --signing-config offline.json "$IMAGE"`), "corrupted response")
}

// moveSignature attaches the signature of one image to another, as whoever has the registry could.
func moveSignature(t *testing.T, from, to string) {
	t.Helper()
	signed, other := must(name.NewDigest(from))(t), must(name.NewDigest(to))(t)
	attached := must(must(remote.Referrers(signed))(t).IndexManifest())(t).Manifests
	if len(attached) != 1 {
		t.Fatalf("the image has %d signatures", len(attached))
	}
	manifest := must(remote.Get(signed.Context().Digest(attached[0].Digest.String())))(t)
	manifest.Manifest = bytes.ReplaceAll(manifest.Manifest, []byte(signed.DigestStr()), []byte(other.DigestStr()))
	if err := remote.Put(other.Context().Tag("moved"), rawManifest(manifest.Manifest)); err != nil {
		t.Fatal(err)
	}
}

type rawManifest []byte

func (m rawManifest) RawManifest() ([]byte, error)      { return m, nil }
func (rawManifest) MediaType() (types.MediaType, error) { return types.OCIManifestSchema1, nil }

func must[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

// approverAsks: who may both sign and approve still needs the other approver.
func (r *release) approverAsks(t *testing.T) {
	r.Run(t, "conclave grant olga sign release/app")
	contains(t, r.olga.Refuses(t, "conclave sign release/app app.deb"), "exit status 5", "approved by omar)")
	contains(t, r.olga.Refuses(t, `conclave request approve $(conclave request list --field items.0.id) --digest "$(sha256sum <app.deb)"`),
		"you cannot approve your own request")
}
