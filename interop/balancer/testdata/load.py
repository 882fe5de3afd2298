# This follows the manual's program, whose clients it keeps busy. It prints a line for each round of calls, and for each failure.
import itertools, logging, os, threading
from kmip.core.enums import CryptographicAlgorithm

logging.disable()  # PyKMIP logs each failed attempt


def by_hvac(n):
    sealed = retried(lambda: transit.encrypt_data("orders", "aGk=", mount_point="shop"))["data"]["ciphertext"]
    assert retried(lambda: transit.decrypt_data("orders", sealed, mount_point="shop"))["data"]["plaintext"] == "aGk="
    if n % 5 == 0:
        retried(lambda: transit.create_key(f"key-{n}", mount_point="shop"))


def by_boto3(n):
    sealed = retried(lambda: kms.encrypt(KeyId="alias/shop/orders", Plaintext=b"hi"))["CiphertextBlob"]
    assert retried(lambda: kms.decrypt(CiphertextBlob=sealed))["Plaintext"] == b"hi"


first = retried(lambda: kmip("create", CryptographicAlgorithm.AES, 256))
secret = retried(lambda: kmip("get", first)).value


def by_pykmip(n):
    assert retried(lambda: kmip("get", first)).value == secret
    if n % 5 == 0:
        assert retried(lambda: kmip("create", CryptographicAlgorithm.AES, 256)) in retried(lambda: kmip("locate"))


def run(calls):
    for n in itertools.count():
        try:
            calls(n)
            line = f"ok {calls.__name__}"
        except Exception as failure:
            line = f"FAILED {calls.__name__}: {failure!r}, after {failure.__context__!r}"
        os.write(1, (line + "\n").encode())
        time.sleep(0.03)


for calls in by_hvac, by_boto3, by_pykmip:
    threading.Thread(target=run, args=[calls]).start()
