"""PyKMIP's client in each version of KMIP. Its settings are those that `conclave kmip client --for pykmip` printed."""

import hashlib
import itertools
import unittest

import aes
from kmip.core import enums
from kmip.core.factories.attributes import AttributeFactory
from kmip.pie import objects
from kmip.pie.client import ProxyKmipClient
from kmip.pie.exceptions import KmipOperationFailure

AES = enums.CryptographicAlgorithm.AES
VERSIONS = [enums.KMIPVersion[f"KMIP_1_{minor}"] for minor in range(5)]


def attribute(kind: enums.AttributeType, value: object):
    return AttributeFactory().create_attribute(kind, value)


def in_each_version(test):
    def run(self: "Client") -> None:
        for version in VERSIONS:
            with self.subTest(version.name), ProxyKmipClient(config_file="pykmip.conf", kmip_version=version) as client:
                test(self, client, f"{test.__name__}-{version.name}")

    return run


class Client(unittest.TestCase):
    def fails(self, reason: enums.ResultReason, call, *args, **named) -> None:
        with self.assertRaises(KmipOperationFailure) as failure:
            call(*args, **named)
        self.assertEqual(failure.exception.reason, reason)

    def values(self, client: ProxyKmipClient, uid: str) -> dict:
        return {a.attribute_name.value: a.attribute_value for a in client.get_attributes(uid)[1]}

    @in_each_version
    def test_life(self, client: ProxyKmipClient, name: str) -> None:
        uid = client.create(AES, 256, name=name)
        key = client.get(uid).value
        self.assertEqual(len(key), 32)
        self.assertEqual(self.values(client, uid)["State"].value, enums.State.PRE_ACTIVE)
        if client.kmip_version != enums.KMIPVersion.KMIP_1_0:  # in which PyKMIP cannot read a digest
            self.assertEqual(self.values(client, uid)["Digest"].digest_value.value, hashlib.sha256(key).digest())
        client.activate(uid)
        self.assertEqual(client.locate(attributes=[attribute(enums.AttributeType.NAME, name)]), [uid])
        self.assertIn("Activation Date", client.get_attribute_list(uid))
        self.fails(enums.ResultReason.PERMISSION_DENIED, client.destroy, uid)
        client.revoke(enums.RevocationReasonCode.CESSATION_OF_OPERATION, uid, "it is over")
        self.assertEqual(self.values(client, uid)["State"].value, enums.State.DEACTIVATED)
        self.assertEqual(client.get(uid).value, key)
        client.destroy(uid)
        self.fails(enums.ResultReason.ITEM_NOT_FOUND, client.get, uid)

    @in_each_version
    def test_register(self, client: ProxyKmipClient, name: str) -> None:
        for secret in (
            objects.SymmetricKey(AES, 128, bytes(range(16)), name=name),
            objects.SecretData(b"correct horse", enums.SecretDataType.PASSWORD, name=name),
        ):
            self.assertEqual(client.get(client.register(secret)), secret)
        self.assertEqual(len(client.locate(attributes=[attribute(enums.AttributeType.NAME, name)])), 2)

    @in_each_version
    def test_rekey(self, client: ProxyKmipClient, name: str) -> None:
        old = client.create(AES, 192, name=name)
        key = client.get(old).value
        new = client.rekey(old)
        self.assertEqual(client.locate(attributes=[attribute(enums.AttributeType.NAME, name)]), [new])
        self.assertEqual(client.get(old).value, key)
        self.assertNotEqual(client.get(new).value, key)
        self.assertEqual(self.values(client, new)["Cryptographic Length"].value, 192)

    @in_each_version
    def test_attributes(self, client: ProxyKmipClient, name: str) -> None:
        uid = client.create(AES, 256, name=name)
        renamed = attribute(enums.AttributeType.NAME, name + "-2")
        client.modify_attribute(uid, attribute=renamed)
        self.assertEqual(client.locate(attributes=[renamed]), [uid])
        client.delete_attribute(uid, attribute_name="Name", attribute_index=0)
        self.assertEqual(client.locate(attributes=[renamed]), [])

    @in_each_version
    def test_encrypt(self, client: ProxyKmipClient, name: str) -> None:
        if client.kmip_version < enums.KMIPVersion.KMIP_1_2:
            return
        cbc = {"block_cipher_mode": enums.BlockCipherMode.CBC, "padding_method": enums.PaddingMethod.PKCS5}
        gcm = {"block_cipher_mode": enums.BlockCipherMode.GCM, "tag_length": 16}
        for bits in (128, 192, 256):
            uid = client.create(AES, bits, name=name)
            self.fails(enums.ResultReason.PERMISSION_DENIED, client.encrypt, b"early", uid, cbc)
            client.activate(uid)
            key = client.get(uid).value
            for parameters, own_iv, text in itertools.product((cbc, gcm), (None, bytes(range(16))), (b"x", bytes(16), bytes(1000))):
                sealed, iv = client.encrypt(text, uid, parameters, own_iv)
                iv = own_iv or iv
                want = aes.encrypt(parameters["block_cipher_mode"].name, key, iv, text)
                tag_apart = parameters is gcm and client.kmip_version == enums.KMIPVersion.KMIP_1_4  # PyKMIP's client drops that field
                self.assertEqual(sealed, want[:-16] if tag_apart else want)
                self.assertEqual(client.decrypt(want, uid, parameters, iv), text)
                self.fails(enums.ResultReason.CRYPTOGRAPHIC_FAILURE, client.decrypt, want[1:], uid, parameters, iv)

    @in_each_version
    def test_what_the_server_has(self, client: ProxyKmipClient, name: str) -> None:
        about = client.proxy.query(query_functions=[enums.QueryFunction.QUERY_OPERATIONS, enums.QueryFunction.QUERY_OBJECTS])
        self.assertIn(enums.Operation.REKEY, about.operations)
        self.assertEqual(about.object_types, [enums.ObjectType.SYMMETRIC_KEY, enums.ObjectType.SECRET_DATA])
        self.assertEqual([str(v) for v in client.proxy.discover_versions().protocol_versions], ["1.4", "1.3", "1.2", "1.1", "1.0"])
        self.fails(enums.ResultReason.OPERATION_NOT_SUPPORTED, client.create_key_pair, enums.CryptographicAlgorithm.RSA, 2048)


unittest.main()
