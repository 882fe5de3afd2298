package packages

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/interop/rig"
)

const (
	privateRPM = `printf '%s\n' "%_dbpath $HOME/rpmdb" "%_topdir $HOME/rpmbuild" "%_tmppath $HOME" >.rpmmacros`
	privateAPT = `mkdir -p etc/apt/{sources.list.d,apt.conf.d,preferences.d,keyrings} var/lib/dpkg var/cache/apt/archives/partial
		touch var/lib/dpkg/status
		echo "Dir \"$HOME\"; APT::Sandbox::User \"$(id -un)\";" >apt.conf; export APT_CONFIG=$HOME/apt.conf`

	buildRPM = `printf '%s\n' 'Name: app' 'Version: 1' 'Release: 1' 'Summary: an example' 'License: MIT' 'BuildArch: noarch' \
			'%description' 'An example.' '%files' >app.spec
		rpmbuild --quiet -bb app.spec
		cp rpmbuild/RPMS/noarch/app-1-1.noarch.rpm unsigned.rpm; cp unsigned.rpm app.rpm`
	buildRepository = `mkdir -p -m 755 package/DEBIAN repo
		printf '%s\n' 'Package: app' 'Version: 1' 'Architecture: all' 'Maintainer: Example' 'Description: an example' >package/DEBIAN/control
		dpkg-deb --root-owner-group --build package repo/app.deb
		digest() { sha256sum <$1 | cut -d' ' -f1; }
		dpkg-deb -f repo/app.deb >repo/Packages
		printf '%s\n' "Filename: app.deb" "Size: $(wc -c <repo/app.deb)" "SHA256: $(digest repo/app.deb)" >>repo/Packages
		printf '%s\n' "Date: $(date -uR)" SHA256: " $(digest repo/Packages) $(wc -c <repo/Packages) Packages" >Release`

	checkRPM = `rpm --checksig --define '_pkgverify_level signature' `
)

func contains(t *testing.T, text, want string) {
	t.Helper()
	if !strings.Contains(text, want) {
		t.Errorf("%q is missing in:\n%s", want, text)
	}
}

// user is the home of a client that has a certificate in the cluster's directory, and a copy of the package.
func user(t *testing.T, c *rig.Cluster, name string) *rig.Shell {
	t.Helper()
	s := rig.NewShell(t)
	s.Run(t, fmt.Sprintf("export PATH=%q CONCLAVE_ADDR=%q CONCLAVE_CACERT=%q", c.Getenv("PATH"), c.Getenv("CONCLAVE_ADDR"), c.CACert))
	s.Run(t, fmt.Sprintf("export CONCLAVE_CERT=%[1]s/%[2]s.crt CONCLAVE_KEY=%[1]s/%[2]s.key; cp %[1]s/app.rpm .", c.Dir, name))
	s.Run(t, privateRPM)
	return s
}

func TestAnRPMIsSignedWithAnApproval(t *testing.T) {
	c := rig.Start(t)
	c.Run(t, privateRPM+"\n"+buildRPM+`
		conclave client-cert issue --role user --name olga
		conclave client-cert issue --role user --name build
		conclave group add releasers olga
		conclave key create release/app --algorithm rsa-3072
		conclave pgp key release/app --user-id Example --out example.asc
		conclave class create release --from standard --rotate-every 0 --approval use:1:releasers
		conclave key set-class release/app release --reason "its public key is pinned"
		conclave grant build sign,verify release
		conclave grant @releasers verify release`)
	build, olga := user(t, c, "build"), user(t, c, "olga")
	page := build.Page(t, "sign-software.md#sign-rpm")
	page.Next("WHEN")
	terminal, sign, signed := build.Terminal(t), page.Take(""), make(chan error, 1)
	go func() {
		_, err := terminal.Play(sign)
		signed <- err
	}()
	var id string
	rig.Eventually(t, "a request", func() (err error) {
		id, err = build.Try("conclave request list --field items.0.id")
		return err
	})
	olga.Run(t, "export ID="+strings.TrimSpace(id)+" WHEN="+build.Getenv("WHEN"))
	page.In(olga).Next("request approve")
	if err := <-signed; err != nil {
		t.Fatal(err)
	}

	verifier := rig.NewShell(t)
	verifier.Run(t, fmt.Sprintf("%s; cp %s/app.rpm %s/{example.asc,unsigned.rpm} .", privateRPM, build.Dir, c.Dir))
	contains(t, verifier.Refuses(t, checkRPM+"-v app.rpm"), "NOKEY")
	contains(t, page.In(verifier).Next("--import"), "digests signatures OK")
	contains(t, verifier.Refuses(t, checkRPM+"unsigned.rpm"), "NOT OK")
	verifier.Run(t, "LC_ALL=C sed -i 's/An example/AN EXAMPLE/' app.rpm")
	contains(t, verifier.Refuses(t, checkRPM+"-v app.rpm"), "BAD")
}

// judges are the commands by which each program checks the release in the directory $FROM.
var judges = map[string]string{
	"rpm":  checkRPM + "-v $FROM/app.rpm",
	"apt":  "rm -rf var/lib/apt/lists app_*.deb; mkdir -p var/lib/apt/lists/partial; apt-get update --error-on=any; apt-get download app",
	"gpgv": "gpg --dearmor <etc/apt/keyrings/example.asc >ring.gpg; gpgv --keyring ./ring.gpg $FROM/Release.asc $FROM/Release",
	"gpg":  "gpg --no-autostart --import etc/apt/keyrings/example.asc; gpg --no-autostart --verify $FROM/Release.asc $FROM/Release",
	"sqv":  "sqv --keyring etc/apt/keyrings/example.asc $FROM/Release.asc $FROM/Release",
}

// unknownKey is what each judge says if it lacks the key.
var unknownKey = map[string]string{
	"rpm": "NOKEY", "apt": "NO_PUBKEY", "gpgv": "No public key", "gpg": "No public key", "sqv": "Missing key",
}

// verifier is a machine whose clock is ahead by $AHEAD.
type verifier struct{ *rig.Shell }

// ahead uses the faketime command, which removes the library's shared memory. With LD_PRELOAD alone, processes leave theirs
// behind, and a later one with the same id fails.
func ahead(script string) string {
	return "faketime -f \"$AHEAD\" bash -e -o pipefail -c \"$(cat <<'SCRIPT'\n" + script + "\nSCRIPT\n)\""
}

func (v verifier) Run(t *testing.T, script string) string { return v.Shell.Run(t, ahead(script)) }
func (v verifier) Try(script string) (string, error)      { return v.Shell.Try(ahead(script)) }

func (v verifier) Refuses(t *testing.T, script string) string {
	return v.Shell.Refuses(t, ahead(script))
}

func newVerifier(t *testing.T, c *rig.Cluster, keyring string) verifier {
	t.Helper()
	s := rig.NewShell(t)
	s.Run(t, fmt.Sprintf("export FROM=%s KEYRING=file://%[1]s/%s\n%s\n%s", c.Dir, keyring, privateRPM, privateAPT))
	s.Run(t, `echo "deb [signed-by=$HOME/etc/apt/keyrings/example.asc] file:$FROM/repo ./" >etc/apt/sources.list.d/example.list
		export AHEAD=+1h`)
	return verifier{s}
}

// TestVerifiersFollowAScheduledSwitch takes each day's steps in the worst order: a release is signed and judged, then the verifiers
// fetch the keyring, and only then does the daily job write it. The control is a job that publishes only the primary version.
func TestVerifiersFollowAScheduledSwitch(t *testing.T) {
	const publicationDay, switchDay = 2, 5
	c := rig.StartWithClock(t)
	c.Run(t, privateRPM+"\n"+buildRPM+"\n"+buildRepository)
	page := c.Page(t, "sign-software.md#pgp-rotation", "90d", "5d", "/etc/", "$HOME/etc/",
		"https://packages.example.com/example.asc", "$KEYRING")
	page.Next("--publish-before 3d")
	publish := page.Take("")
	job := publish + "\nconclave pgp key release/packages --user-id Example --out control.asc"
	refresh := page.Take("")
	informed, control := newVerifier(t, c, "example.asc"), newVerifier(t, c, "control.asc")
	c.Run(t, job)
	informed.Run(t, refresh)
	control.Run(t, refresh)

	for day := 1; day <= switchDay+1; day++ {
		c.Idle(t, 24*time.Hour+time.Minute)
		awaitVersions(t, c, day >= publicationDay, day >= switchDay)
		c.Run(t, `cp unsigned.rpm app.rpm
			SIGN="$(command -v conclave) conclave pgp sign release/packages --binary --out %{__signature_filename}"
			rpmsign --addsign --define '_gpg_name conclave' --define "__gpg_sign_cmd $SIGN" app.rpm
			conclave pgp sign release/packages Release --clear --out repo/InRelease
			conclave pgp sign release/packages Release --out Release.asc
			test -e first.rpm || cp app.rpm first.rpm`)
		for _, verifier := range []verifier{informed, control} {
			verifier.Shell.Run(t, fmt.Sprintf("export AHEAD=+%dh", 24*day+1))
			refuses := verifier == control && day >= switchDay
			for name, judge := range judges {
				_, err := verifier.Try(judge)
				if (err != nil) != refuses || (refuses && !strings.Contains(err.Error(), unknownKey[name])) {
					t.Errorf("day %d, %s with %s: %v", day, name, verifier.Getenv("KEYRING"), err)
				}
			}
			verifier.Run(t, refresh)
		}
		c.Run(t, job)
	}

	// A machine that is installed after the first version's deactivation still accepts that version's packages.
	c.Run(t, "conclave key deactivate release/packages --version 1 --reason replaced --yes\n"+job)
	late := newVerifier(t, c, "example.asc")
	late.Shell.Run(t, "export AHEAD=+7d")
	late.Run(t, refresh+"\n"+checkRPM+"$FROM/first.rpm $FROM/app.rpm")

	// A suspension empties the keyring, and apt then trusts nothing.
	late.Run(t, judges["apt"])
	c.Run(t, "conclave key suspend release/packages --reason doubt\n"+publish)
	late.Run(t, "cp $FROM/example.asc etc/apt/keyrings/")
	contains(t, late.Refuses(t, judges["apt"]), "NO_PUBKEY")
}

// awaitVersions waits until the schedule has taken the steps that are due.
func awaitVersions(t *testing.T, c *rig.Cluster, published, switched bool) {
	t.Helper()
	want := "active"
	switch {
	case switched:
		want = "active active"
	case published:
		want = "active pre-active"
	}
	rig.Eventually(t, "the schedule", func() error {
		states, err := c.Try(`conclave key show release/packages -o json | jq -j '[.versions | sort_by(.version)[].state] | join(" ")'`)
		if err == nil && states != want {
			return fmt.Errorf("the versions are %q, and not %q", states, want)
		}
		return err
	})
}
