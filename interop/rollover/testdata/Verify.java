import java.io.BufferedReader;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.cert.CertPathValidatorException;
import java.security.cert.CertStore;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.security.cert.CollectionCertStoreParameters;
import java.security.cert.PKIXBuilderParameters;
import java.security.cert.TrustAnchor;
import java.security.cert.X509Certificate;
import java.time.Instant;
import java.util.Arrays;
import java.util.Date;
import java.util.HashSet;
import java.util.Set;
import javax.net.ssl.CertPathTrustManagerParameters;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509TrustManager;

/**
 * Prints the verdicts of the PKIX trust manager on client certificates. Each line of its input is one step: the Unix time,
 * the directory with roots.pem, the file of CRLs, and the credentials. It fetches nothing, as is Java's default.
 */
public class Verify {
  public static void main(String[] args) throws Exception {
    BufferedReader steps = new BufferedReader(new InputStreamReader(System.in));
    for (String line = steps.readLine(); line != null; line = steps.readLine()) {
      String[] words = line.split(" ");
      Instant now = Instant.ofEpochSecond(Long.parseLong(words[0]));
      X509TrustManager manager = trustManager(now, Path.of(words[1], "roots.pem"), Path.of(words[2]));
      for (String credential : Arrays.copyOfRange(words, 3, words.length)) {
        System.out.println(verdict(manager, certificates(Path.of(credential + ".crt"))));
      }
    }
  }

  static X509Certificate[] certificates(Path file) throws Exception {
    try (InputStream in = Files.newInputStream(file)) {
      return CertificateFactory.getInstance("X.509").generateCertificates(in).toArray(new X509Certificate[0]);
    }
  }

  static X509TrustManager trustManager(Instant now, Path roots, Path crls) throws Exception {
    Set<TrustAnchor> anchors = new HashSet<>();
    for (X509Certificate root : certificates(roots)) {
      anchors.add(new TrustAnchor(root, null));
    }
    PKIXBuilderParameters parameters = new PKIXBuilderParameters(anchors, null);
    parameters.setDate(Date.from(now));
    parameters.setRevocationEnabled(true);
    try (InputStream in = Files.newInputStream(crls)) {
      var lists = new CollectionCertStoreParameters(CertificateFactory.getInstance("X.509").generateCRLs(in));
      parameters.addCertStore(CertStore.getInstance("Collection", lists));
    }
    TrustManagerFactory factory = TrustManagerFactory.getInstance("PKIX");
    factory.init(new CertPathTrustManagerParameters(parameters));
    return (X509TrustManager) factory.getTrustManagers()[0];
  }

  static String verdict(X509TrustManager manager, X509Certificate[] chain) {
    try {
      manager.checkClientTrusted(chain, "EC");
      return "accepted";
    } catch (CertificateException refusal) {
      if (refusal.getCause() instanceof CertPathValidatorException invalid
          && invalid.getReason() == CertPathValidatorException.BasicReason.REVOKED) {
        return "revoked";
      }
      return "refused " + refusal.getMessage().replace('\n', ' ');
    } catch (RuntimeException crash) { // it would end the handshake, too
      return "refused " + crash;
    }
  }
}
