import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.net.InetAddress;
import java.security.*;
import javax.net.ssl.*;

/** A TLS 1.3 server whose key is on the token. Arguments: the position of the provider, and the port. */
public class Handshakes {
    public static void main(String[] args) throws Exception {
        Provider token = Security.getProvider("SunPKCS11").configure("conclave.cfg");
        Security.insertProviderAt(token, Integer.parseInt(args[0]));
        KeyStore keys = KeyStore.getInstance("PKCS11", token);
        keys.load(null, "none".toCharArray());
        KeyManagerFactory managers = KeyManagerFactory.getInstance("SunX509");
        managers.init(keys, null);
        SSLContext tls = SSLContext.getInstance("TLSv1.3");
        tls.init(managers.getKeyManagers(), null, null);
        var server = tls.getServerSocketFactory().createServerSocket(Integer.parseInt(args[1]), 9, InetAddress.getByName("127.0.0.1"));
        System.out.println("listening");
        while (true) {
            try (var client = server.accept()) {
                String line = new BufferedReader(new InputStreamReader(client.getInputStream())).readLine();
                client.getOutputStream().write(("Java read " + line + "\n").getBytes());
            } catch (Exception e) {
                e.printStackTrace();
            }
        }
    }
}
