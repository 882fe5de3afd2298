"""clients.py setup|write: stores data through hvac, boto3 and PyKMIP. Each run of write appends to samples.jsonl."""

import base64
import json
import os
import sys

import boto3
import hvac
from cryptography.hazmat.primitives import hashes, keywrap, serialization
from cryptography.hazmat.primitives.asymmetric import padding
from kmip.core import enums
from kmip.pie import objects
from kmip.pie.client import ProxyKmipClient

URL = "https://" + os.environ["CONCLAVE_ADDR"].split(",")[0]
TEXT = b"hello"
vault = hvac.Client(URL, token="conclave-client-certificate", verify=os.environ["CONCLAVE_CACERT"],
                    cert=(os.environ["CONCLAVE_CERT"], os.environ["CONCLAVE_KEY"]))


def b64(data: bytes) -> str:
    return base64.b64encode(data).decode()


def keep(label: str, arguments: str, stored: bytes, output: bytes = TEXT) -> None:
    with open("samples.jsonl", "a", encoding="utf-8") as file:
        print(json.dumps({"Label": label, "Arguments": arguments, "Input": b64(stored), "Output": b64(output)}), file=file)


def setup() -> None:
    vault.secrets.transit.create_key("tenants", derived=True)
    vault.secrets.transit.create_key("emails", derived=True, convergent_encryption=True)
    for name, kind, size in ("moved", "aes256-gcm96", 32), ("moved-128", "aes128-gcm96", 16):
        public = serialization.load_pem_public_key(vault.read("transit/wrapping_key")["data"]["public_key"].encode())
        once, oaep = os.urandom(32), padding.OAEP(padding.MGF1(hashes.SHA256()), hashes.SHA256(), None)
        wrapped = public.encrypt(once, oaep) + keywrap.aes_key_wrap_with_padding(once, os.urandom(size))
        vault.write(f"transit/keys/{name}/import", ciphertext=b64(wrapped), type=kind, derived=True)


def write_by_vault() -> None:
    context, associated = {"context": b64(b"acme")}, {"associated_data": b64(b"row 7")}
    for label, key, parameters in [
        ("vault", "orders", {}),
        ("vault with associated data", "orders", associated),
        ("vault with a context", "orders", context),
        ("vault with both", "orders", context | associated),
        ("vault created as derived", "tenants", context),
        ("vault derived", "moved", context),
        ("vault derived with AES-128", "moved-128", context | associated),
        ("vault convergent", "emails", context),
        ("vault RSA", "inbox", {}),
    ]:
        text = vault.write(f"transit/encrypt/{key}", plaintext=b64(TEXT), **parameters)["data"]["ciphertext"]
        keep(label, " ".join(["vault", key] + [f"{name}={value}" for name, value in parameters.items()]), text.encode())
    made = vault.secrets.transit.generate_data_key("orders", "plaintext")["data"]
    keep("vault data key", "vault orders", made["ciphertext"].encode(), base64.b64decode(made["plaintext"]))
    _, version, mac = vault.secrets.transit.generate_hmac("index", b64(TEXT))["data"]["hmac"].split(":")
    keep("vault MAC", f"mac index {version[1:]}", TEXT, base64.b64decode(mac))


def write_by_aws(version: str) -> None:
    kms, context = boto3.client("kms", endpoint_url=URL), {"table": "orders", "été": "à"}
    blob = kms.encrypt(KeyId="alias/orders", Plaintext=TEXT, EncryptionContext={"table": "orders"})["CiphertextBlob"]
    keep("aws", "conclave table=orders", blob)
    made = kms.generate_data_key(KeyId="alias/orders", KeySpec="AES_256", EncryptionContext=context)
    keep("aws data key", "conclave été=à table=orders", made["CiphertextBlob"], made["Plaintext"])
    blob = kms.encrypt(KeyId="alias/inbox", Plaintext=TEXT, EncryptionAlgorithm="RSAES_OAEP_SHA_256")["CiphertextBlob"]
    keep("aws RSA", f"bare inbox {version}", blob)
    keep("aws MAC", f"mac index {version}", TEXT, kms.generate_mac(KeyId="alias/index", Message=TEXT, MacAlgorithm="HMAC_SHA_256")["Mac"])


def write_by_kmip() -> None:
    # In KMIP 1.4, PyKMIP's client drops GCM's tag.
    with ProxyKmipClient(config_file="pykmip.conf", kmip_version=enums.KMIPVersion.KMIP_1_2) as client:
        uid = client.create(enums.CryptographicAlgorithm.AES, 256)
        client.activate(uid)
        for mode, parameters in {
            "cbc": {"block_cipher_mode": enums.BlockCipherMode.CBC, "padding_method": enums.PaddingMethod.PKCS5},
            "gcm": {"block_cipher_mode": enums.BlockCipherMode.GCM, "tag_length": 16},
        }.items():
            sealed, iv = client.encrypt(TEXT, uid, parameters)
            keep("kmip " + mode, f"kmip {uid} {mode} iv={b64(iv)}", sealed)
        password = client.register(objects.SecretData(b"a password", enums.SecretDataType.PASSWORD))
        with open("fetched.txt", "a", encoding="utf-8") as file:
            for each in uid, client.rekey(uid), password:
                print(each, client.get(each).value.hex(), file=file)


if sys.argv[1] == "setup":
    setup()
else:
    write_by_vault()
    write_by_aws(sys.argv[2])
    write_by_kmip()
