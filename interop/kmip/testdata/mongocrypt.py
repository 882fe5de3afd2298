"""Drives libmongocrypt as MongoDB's drivers do, without a database: the library makes and reads every KMIP message.

    mongocrypt.py ADDRESS seal TEXT    makes a data key, whose master key it registers, and encrypts TEXT
    mongocrypt.py ADDRESS open         fetches the master key, and prints the text
"""

import ctypes as c
import pathlib
import socket
import ssl
import struct
import sys

NEED_KEYS, NEED_KMS, READY = 3, 4, 5
P = c.c_void_p
lib = c.CDLL("libmongocrypt.so.0")


def call(name: str, returns: type, *args: object):
    function = getattr(lib, "mongocrypt_" + name)
    function.restype = returns
    result = function(*args)
    return P(result) if returns is P else result


def must(name: str, *args: object) -> None:
    if not call(name, c.c_bool, *args):
        sys.exit(f"mongocrypt_{name} failed")


def binary(data: bytes) -> P:
    kept.append(data)
    return call("binary_new_from_data", P, data, len(data))


def output(name: str, of: P) -> bytes:
    out = call("binary_new", P)
    must(name, of, out)
    return c.string_at(call("binary_data", P, out), call("binary_len", c.c_uint32, out))


def bson(**fields: str | bytes) -> bytes:
    """A document of strings, and of documents."""
    body = b""
    for name, value in fields.items():
        if isinstance(value, str):
            body += b"\x02" + name.encode() + b"\0" + struct.pack("<i", len(value) + 1) + value.encode() + b"\0"
        else:
            body += b"\x03" + name.encode() + b"\0" + value
    return struct.pack("<i", len(body) + 5) + body + b"\0"


def converse(kms: P) -> None:
    tls = ssl.create_default_context(cafile="mongo/ca.crt")
    tls.load_cert_chain("mongo/mongo.pem")
    host, port = address.rsplit(":", 1)
    with tls.wrap_socket(socket.create_connection((host, int(port))), server_hostname=host) as conn:
        conn.sendall(output("kms_ctx_message", kms))
        while needed := call("kms_ctx_bytes_needed", c.c_uint32, kms):
            must("kms_ctx_feed", kms, binary(conn.recv(needed)))


def finish(ctx: P) -> bytes:
    while (state := call("ctx_state", c.c_int, ctx)) != READY:
        if state == NEED_KEYS:
            must("ctx_mongo_feed", ctx, binary(data_key.read_bytes()))
            must("ctx_mongo_done", ctx)
        elif state == NEED_KMS:
            while kms := call("ctx_next_kms_ctx", P, ctx):
                converse(kms)
            must("ctx_kms_done", ctx)
        else:
            sys.exit(f"the context is in state {state}")
    return output("ctx_finalize", ctx)


kept: list[bytes] = []  # the library does not copy
address, data_key, sealed = sys.argv[1], pathlib.Path("data-key.bson"), pathlib.Path("sealed.bson")
crypt = call("new", P)
must("setopt_kms_providers", crypt, binary(bson(kmip=bson(endpoint=address))))
must("init", crypt)
ctx = call("ctx_new", P, crypt)
if sys.argv[2] == "seal":
    must("ctx_setopt_key_encryption_key", ctx, binary(bson(provider="kmip")))
    must("ctx_datakey_init", ctx)
    data_key.write_bytes(finish(ctx))
    ctx = call("ctx_new", P, crypt)
    must("ctx_setopt_key_id", ctx, binary(data_key.read_bytes().split(b"\x05_id\0\x10\0\0\0\x04")[1][:16]))
    must("ctx_setopt_algorithm", ctx, b"AEAD_AES_256_CBC_HMAC_SHA_512-Random", -1)
    must("ctx_explicit_encrypt_init", ctx, binary(bson(v=sys.argv[3])))
    sealed.write_bytes(finish(ctx))
else:
    must("ctx_explicit_decrypt_init", ctx, binary(sealed.read_bytes()))
    print(finish(ctx)[11:-2].decode())  # the document has one string
