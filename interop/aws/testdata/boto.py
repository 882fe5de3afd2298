"""Uses every supported operation through boto3, which parses answers and errors by Amazon's own model."""
import datetime
import sys

import boto3

kms = boto3.client("kms", endpoint_url=sys.argv[1])


def raises(error, call, **parameters):
    try:
        call(**parameters)
    except error:
        return
    sys.exit(f"{call.__name__} did not raise {error.__name__}")


cipher, context = "alias/shop/orders", {"table": "commandes à payer"}
key = kms.describe_key(KeyId=cipher)["KeyMetadata"]
assert key["KeyState"] == "Enabled" and key["KeySpec"] == "SYMMETRIC_DEFAULT", key
assert abs(datetime.datetime.now(datetime.timezone.utc) - key["CreationDate"]).days < 1, key

blob = kms.encrypt(KeyId=key["Arn"], Plaintext=b"\0" * 4096, EncryptionContext=context)["CiphertextBlob"]
raises(kms.exceptions.InvalidCiphertextException, kms.decrypt, CiphertextBlob=blob)
blob = kms.re_encrypt(CiphertextBlob=blob, SourceEncryptionContext=context, DestinationKeyId=cipher)["CiphertextBlob"]
opened = kms.decrypt(CiphertextBlob=blob)
assert opened["Plaintext"] == b"\0" * 4096 and opened["KeyId"] == key["Arn"]

data = kms.generate_data_key(KeyId=key["KeyId"], KeySpec="AES_256")
assert kms.decrypt(CiphertextBlob=data["CiphertextBlob"])["Plaintext"] == data["Plaintext"]
assert "Plaintext" not in kms.generate_data_key_without_plaintext(KeyId=cipher, NumberOfBytes=24)

signing = dict(KeyId="alias/shop/signer", Message=b"m", SigningAlgorithm="RSASSA_PSS_SHA_256")
signature = kms.sign(**signing)["Signature"]
assert kms.verify(Signature=signature, **signing)["SignatureValid"]
raises(kms.exceptions.KMSInvalidSignatureException, kms.verify, Signature=signature[::-1], **signing)
for name, content in {"m": b"m", "m.sig": signature, "signer.der": kms.get_public_key(KeyId=signing["KeyId"])["PublicKey"]}.items():
    with open(name, "wb") as file:
        file.write(content)

maccing = dict(KeyId="alias/shop/mac", Message=b"m", MacAlgorithm="HMAC_SHA_256")
assert kms.verify_mac(Mac=kms.generate_mac(**maccing)["Mac"], **maccing)["MacValid"]
raises(kms.exceptions.KMSInvalidMacException, kms.verify_mac, Mac=b"x" * 32, **maccing)

pages = kms.get_paginator("list_aliases").paginate(PaginationConfig={"PageSize": 1})
assert [a["AliasName"] for page in pages for a in page["Aliases"]] == ["alias/shop/mac", cipher, "alias/shop/signer"]
assert len(kms.list_keys()["Keys"]) == 3

raises(kms.exceptions.NotFoundException, kms.describe_key, KeyId="alias/absent")
raises(kms.exceptions.InvalidKeyUsageException, kms.encrypt, KeyId="alias/shop/mac", Plaintext=b"p")
raises(kms.exceptions.UnsupportedOperationException, kms.create_key)
