"""`fill PORT all|supported` has PyKMIP's server write pykmip.db, and records its answers. `compare` asks the server of pykmip.conf."""

import contextlib
import datetime
import json
import logging
import os
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import rsa
from kmip.core import enums
from kmip.core.factories.attributes import AttributeFactory
from kmip.core.objects import TemplateAttribute
from kmip.pie import objects
from kmip.pie.client import ProxyKmipClient
from kmip.pie.exceptions import KmipOperationFailure

AES = enums.CryptographicAlgorithm.AES
COMPARED = [
    "Unique Identifier", "Name", "Object Type", "Cryptographic Algorithm", "Cryptographic Length", "Cryptographic Usage Mask", "State",
    "Initial Date", "Object Group", "Application Specific Information", "Operation Policy Name",
]


def certify(name: str) -> bytes:
    """Writes former-NAME.pem with a key and its self-signed certificate, and returns the certificate."""
    key, now = rsa.generate_private_key(65537, 2048), datetime.datetime.utcnow()
    subject, day = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)]), datetime.timedelta(days=1)
    usage = x509.ExtendedKeyUsage([x509.ExtendedKeyUsageOID.CLIENT_AUTH, x509.ExtendedKeyUsageOID.SERVER_AUTH])
    builder = x509.CertificateBuilder(subject, subject, key.public_key(), x509.random_serial_number(), now - day, now + day)
    pem = builder.add_extension(usage, False).sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)
    with open(f"former-{name}.pem", "wb") as file:
        file.write(pem + key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()))
    return pem


@contextlib.contextmanager
def former_server(port: int) -> Iterator[None]:
    here = os.getcwd()
    os.mkdir("former-policies")
    with open("former-ca.pem", "wb") as file:
        file.write(b"".join(certify(name) for name in ["server", "nas", "other"]))
    with open("former.conf", "w") as file:
        file.write(
            f"[server]\nhostname=127.0.0.1\nport={port}\ncertificate_path={here}/former-server.pem\nkey_path={here}/former-server.pem\n"
            f"ca_path={here}/former-ca.pem\nauth_suite=TLS1.2\npolicy_path={here}/former-policies\ndatabase_path={here}/pykmip.db\n"
        )
    server = subprocess.Popen(["pykmip-server", "-f", "former.conf", "-l", f"{here}/former.log"], start_new_session=True)
    try:
        while server.poll() is None:
            with contextlib.suppress(ConnectionRefusedError), socket.create_connection(("127.0.0.1", port)):
                break
            time.sleep(0.1)
        yield
    finally:
        os.killpg(server.pid, signal.SIGKILL)  # it has processes of its own
        server.wait()


def former_client(port: int, name: str) -> ProxyKmipClient:
    pem = f"former-{name}.pem"
    return ProxyKmipClient("127.0.0.1", port, pem, pem, "former-ca.pem", "PROTOCOL_TLS", config_file=os.devnull)


def answers(client: ProxyKmipClient, uid: str) -> dict:
    got, attributes = client.get(uid), client.get_attributes(uid, COMPARED)[1]
    values = [[a.attribute_name.value, getattr(a.attribute_index, "value", 0), repr(a.attribute_value)] for a in attributes]
    return {
        "type": type(got).__name__, "bytes": got.value.hex(), "data type": str(getattr(got, "data_type", "")),
        "attributes": sorted(v for v in values if v[0] != "Cryptographic Usage Mask" or "value=0" not in v[2]),  # no mask is an empty one
    }


def named(client: ProxyKmipClient, name: str) -> list:
    return client.locate(attributes=[AttributeFactory().create_attribute(enums.AttributeType.NAME, name)])


def described_key(client: ProxyKmipClient) -> str:
    """Creates a key with the attributes that PyKMIP's simple client cannot send."""
    kind, make = enums.AttributeType, AttributeFactory().create_attribute
    return client.proxy.create(enums.ObjectType.SYMMETRIC_KEY, TemplateAttribute(attributes=[
        make(kind.CRYPTOGRAPHIC_ALGORITHM, AES), make(kind.CRYPTOGRAPHIC_LENGTH, 192),
        make(kind.CRYPTOGRAPHIC_USAGE_MASK, [enums.CryptographicUsageMask.ENCRYPT]),
        make(kind.NAME, 'it\'s "first"', 0), make(kind.NAME, "second", 1), make(kind.OBJECT_GROUP, "pools", 0),
        make(kind.APPLICATION_SPECIFIC_INFORMATION, {"application_namespace": "zfs", "application_data": "tank"}, 0),
    ])).uuid


def fill(port: int, everything: bool) -> None:
    with former_server(port):
        with former_client(port, "nas") as client:
            kept = [client.create(AES, 256, name=name) for name in ["active", "pre-active", "deactivated", "compromised"]]
            for uid in kept[0], kept[2]:
                client.activate(uid)
            client.revoke(enums.RevocationReasonCode.SUPERSEDED, kept[2])
            client.revoke(enums.RevocationReasonCode.KEY_COMPROMISE, kept[3])
            absent = [client.create(AES, 128)]
            client.destroy(absent[0])
            kept += [client.register(objects.SecretData(b"\0pass\xff", enums.SecretDataType.SEED, name="tank")), described_key(client)]
            if everything:
                absent.append(client.register(objects.OpaqueObject(b"opaque", enums.OpaqueDataType.NONE)))
            recorded = {uid: answers(client, uid) for uid in kept}
        with former_client(port, "other") as client:
            absent.append(client.create(AES, 256, name="active"))
    with open("answers.json", "w") as file:
        json.dump({"kept": recorded, "absent": absent}, file)


def compare() -> None:
    with open("answers.json") as file:
        former = json.load(file)
    with ProxyKmipClient(config_file="pykmip.conf") as client:
        for uid, want in former["kept"].items():
            assert answers(client, uid) == want, (answers(client, uid), want)
        assert sorted(client.locate()) == sorted(former["kept"])
        assert named(client, "active") == ["1"]
        for uid in former["absent"]:
            try:
                client.get(uid)
                raise AssertionError(f"{uid} was handed out")
            except KmipOperationFailure as failure:
                assert failure.reason == enums.ResultReason.ITEM_NOT_FOUND, failure
    print(len(former["kept"]), "objects are the same")


logging.disable(logging.CRITICAL)
if sys.argv[1] == "fill":
    fill(int(sys.argv[2]), sys.argv[3] == "all")
else:
    compare()
