"""appliance.py CA CERT KEY ADDRESS SOURCE verifies the files as an appliance does, and then calls from the IP address SOURCE."""

import contextlib
import socket
import ssl
import sys

from kmip.pie.client import ProxyKmipClient
from kmip.services.kmip_protocol import KMIPProtocol

ca, cert, key, address, source = sys.argv[1:]


def context(side: int) -> ssl.SSLContext:
    c = ssl.SSLContext(side)
    c.load_verify_locations(ca)
    c.load_cert_chain(cert, key)
    c.verify_mode = ssl.CERT_REQUIRED
    c.verify_flags |= ssl.VERIFY_X509_STRICT
    return c


def handshake(client: ssl.SSLContext, server: ssl.SSLContext) -> None:
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    for side in [client.wrap_bio(down, up), server.wrap_bio(up, down, server_side=True)] * 3:
        with contextlib.suppress(ssl.SSLWantReadError):
            side.do_handshake()
    assert side.getpeercert()


trusting = context(ssl.PROTOCOL_TLS_CLIENT)
trusting.check_hostname = False
try:
    handshake(trusting, context(ssl.PROTOCOL_TLS_SERVER))
    sys.exit("the certificate passed for a server's")
except ssl.SSLCertVerificationError as refusal:
    assert "purpose" in refusal.verify_message, refusal
trusting.verify_mode = ssl.CERT_NONE
handshake(trusting, context(ssl.PROTOCOL_TLS_SERVER))

host, port = address.rsplit(":", 1)
connection = socket.create_connection((host, int(port)), source_address=(source, 0))
client = ProxyKmipClient(hostname=host, port=int(port))
client.proxy.protocol = KMIPProtocol(context(ssl.PROTOCOL_TLS_CLIENT).wrap_socket(connection, server_hostname=host))
client._is_open = True  # PyKMIP cannot choose its source address
print("located", client.locate())
