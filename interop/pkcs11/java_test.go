package pkcs11

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
	"github.com/conclave-vault/conclave/interop/rig"
)

// TestAJarVerifiesUnderBothRoots gives the token a chain as public CAs deliver it, with two roots that have cross-signed each other.
func TestAJarVerifiesUnderBothRoots(t *testing.T) {
	c := rig.Start(t, "--nodes", "1")
	c.Run(t, `mkdir certs; conclave key create app --algorithm rsa-2048; conclave key public app >app.pem
		N='-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes'
		for r in old new; do openssl req -x509 $N -days 900 -subj /CN=$r -keyout $r.key -out $r.pem; done
		openssl req -x509 -key new.key -subj /CN=new -CA old.pem -CAkey old.key -days 800 -out forward.pem
		openssl req -x509 -key old.key -subj /CN=old -CA new.pem -CAkey new.key -days 800 -out back.pem
		openssl req -x509 $N -days 700 -subj /CN=issuing -keyout ca.key -CA new.pem -CAkey new.key -out ca.pem
		openssl x509 -new -days 600 -subj /CN=app -force_pubkey app.pem -CA ca.pem -CAkey ca.key -outform der -out certs/app.cer
		cat ca.pem new.pem forward.pem back.pem old.pem >chain.pem
		openssl crl2pkcs7 -nocrl -certfile chain.pem -outform der -out certs/CHAIN.P7B`)
	startToken(t, c, "--offer app --certificates certs")
	c.Run(t, "jar cf app.jar app.pem; "+jarsigner+" app.jar app@1")
	for _, root := range []string{"old", "new"} {
		said := c.Run(t, fmt.Sprintf(`keytool -importcert -noprompt -file %[1]s.pem -keystore %[1]s.p12 -storepass secret
			jarsigner -verify -keystore %[1]s.p12 -storepass secret app.jar`, root))
		if !strings.Contains(said, "jar verified") || strings.Contains(said, "chain is invalid") {
			t.Errorf("under the %s root: %s", root, said)
		}
	}
}

// TestJavaServesTLS13ThroughRestarts has OpenSSL verify the handshakes of two JVMs. One prefers the token to its own providers, so it
// also hashes there. They and an ssh-agent outlast a token that is stopped and one that is killed.
func TestJavaServesTLS13ThroughRestarts(t *testing.T) {
	c := rig.Start(t, "--nodes", "1")
	c.Run(t, `mkdir certs; conclave key create web --algorithm rsa-2048; conclave key public web >web.pem
		openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=Root -keyout root.key -out root.pem
		openssl x509 -new -subj /CN=web -force_pubkey web.pem -CA root.pem -CAkey root.key -out certs/web.pem`)
	token := startToken(t, c, "--offer web --certificates certs")
	c.Run(t, "jar cf app.jar web.pem; "+jarsigner+" -sigalg RSASSA-PSS app.jar web@1")
	contains(t, c.Run(t, "jarsigner -verify -verbose app.jar"), "jar verified", "RSASSA-PSS")

	_, relay, _ := strings.Cut(manualtest.Markdown(t, "pkcs11.md"), `export P11_KIT_SERVER_ADDRESS="|`)
	relay, _, _ = strings.Cut(relay, "\n")
	c.Run(t, `export P11_KIT_SERVER_ADDRESS="|`+relay)
	withAgent(t, c)
	c.Run(t, `eval "$(ssh-agent)"; ssh-add -s $MODULE; ssh-add -L >ssh.pub`)
	ports := map[int]int{1: rig.Port(t), 99: rig.Port(t)}
	for position, port := range ports {
		java := c.Background(t, fmt.Sprintf("exec java %s/interop/pkcs11/testdata/Handshakes.java %d %d", rig.Root(), position, port))
		t.Cleanup(func() { t.Logf("the JVM with the token at position %d:\n%s", position, java.Output()) })
		rig.Eventually(t, "Java", func() error {
			if !strings.Contains(java.Output(), "listening") {
				return fmt.Errorf("it says: %s", java.Output())
			}
			return nil
		})
	}
	use := func() {
		t.Helper()
		for _, port := range ports {
			for _, hash := range []string{"256", "384", "512"} {
				said := c.Run(t, fmt.Sprintf(`echo hello | openssl s_client -connect 127.0.0.1:%d -tls1_3 -ign_eof \
					-sigalgs rsa_pss_rsae_sha%s:ecdsa_secp256r1_sha256 -CAfile root.pem -verify_return_error`, port, hash))
				contains(t, said, "RSA-PSS", "Peer signing digest: SHA"+hash, "Java read hello")
			}
		}
		c.Run(t, "ssh-keygen -Y sign -f ssh.pub -n file <web.pem")
		contains(t, string(read(t, c, "p11.log")), "rsa-pss-sha256", "rsa-pss-sha384", "rsa-pss-sha512", "rsa-pkcs1-sha512")
	}
	use()
	for _, signal := range []string{"TERM", "KILL"} {
		c.Run(t, "kill -"+signal+" $(cat p11.pid)")
		token.Stop()
		token = startToken(t, c, "--offer web --certificates certs")
		use()
	}
}
