"""aes.py MODE KEY IV PLAINTEXT ASSOCIATED prints the ciphertext that OpenSSL computes, with its tag. All but MODE are in hex."""

import sys

from cryptography.hazmat.primitives import padding
from cryptography.hazmat.primitives.ciphers import Cipher, aead, algorithms, modes


def encrypt(mode: str, key: bytes, iv: bytes, plaintext: bytes, associated: bytes = b"") -> bytes:
    if mode == "GCM":
        return aead.AESGCM(key).encrypt(iv, plaintext, associated)
    padder = padding.PKCS7(128).padder()
    return Cipher(algorithms.AES(key), modes.CBC(iv)).encryptor().update(padder.update(plaintext) + padder.finalize())


if __name__ == "__main__":
    print(encrypt(sys.argv[1], *map(bytes.fromhex, sys.argv[2:])).hex())
