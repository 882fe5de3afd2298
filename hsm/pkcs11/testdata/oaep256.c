// The mode OAEP_SHA256 of manners.c, which includes this file: RSA-OAEP with SHA-256 (RFC 8017 §7.1), built from REAL's raw RSA.

enum { DigestInit = 37, Digest = 38 };
enum { CKA_VALUE = 0x11, CKA_ENCRYPT = 0x104, CKA_DECRYPT = 0x105, CKA_WRAP = 0x106, CKA_UNWRAP = 0x107, CKA_MODULUS = 0x120 };
enum { CKA_PUBLIC_EXPONENT = 0x122, CKA_VALUE_LEN = 0x161, CKA_EXTRACTABLE = 0x162, CKO_PUBLIC_KEY = 2, CKK_GENERIC_SECRET = 0x10 };
enum { CKM_RSA_X_509 = 3, CKM_SHA_1 = 0x220, CKM_SHA256 = 0x250, CKM_AES_KEY_GEN = 0x1080, CKR_WRAPPED_KEY_INVALID = 0x110 };
enum { largest = 1024, hashSize = 32 };

typedef struct { word hash, mgf, source; void *label; word length; } oaepParameters;

static oaepParameters ofSHA1 = {CKM_SHA_1, 1, 1, NULL, 0};
static mechanism bySHA1 = {CKM_RSA_PKCS_OAEP, &ofSHA1, sizeof ofSHA1}, raw = {CKM_RSA_X_509, NULL, 0};
static unsigned char yes = 1, no = 0;

static int isSHA256(mechanism *m) { return ((oaepParameters *)m->parameter)->hash == CKM_SHA256 && ((oaepParameters *)m->parameter)->mgf == 2; }

// run makes both calls of an operation of REAL's, and returns the length of the result, or 0.
static word run(int init, word session, mechanism *m, word key, unsigned char *in, word length, unsigned char *out, word room) {
	word r = init == DigestInit ? ((word (*)(word, mechanism *))real->function[init])(session, m)
	                            : ((word (*)(word, mechanism *, word))real->function[init])(session, m, key);
	if (r == 0) r = ((word (*)(word, unsigned char *, word, unsigned char *, word *))real->function[init + 1])(session, in, length, out, &room);
	return r == 0 ? room : 0;
}

static void hash(word session, unsigned char *in, word length, unsigned char *out) {
	run(DigestInit, session, &(mechanism){CKM_SHA256, NULL, 0}, 0, in, length, out, hashSize);
}

// mask adds MGF1 of seed to data.
static void mask(word session, const unsigned char *seed, word n, unsigned char *data, word length) {
	unsigned char in[largest + 4] = {0}, block[hashSize];
	memcpy(in, seed, n);
	for (word i = 0; i < length; i++) {
		if (i % hashSize == 0) in[n + 3] = i / hashSize, hash(session, in, n + 4, block);
		data[i] ^= block[i % hashSize];
	}
}

static word valueOf(word session, word object, word type, unsigned char *out) {
	attribute a = {type, out, largest};
	return ((word (*)(word, word, attribute *, word))real->function[GetAttributeValue])(session, object, &a, 1) == 0 ? a.length : 0;
}

static void destroy(word session, word object) { ((word (*)(word, word))real->function[DestroyObject])(session, object); }

// encryptTo encrypts to the public key of an RSA key object.
static word encryptTo(word session, word key, mechanism *m, unsigned char *in, word length, unsigned char *out) {
	unsigned char n[largest], e[largest];
	word class = CKO_PUBLIC_KEY, type = CKK_RSA, public = 0;
	attribute template[] = {
		{CKA_CLASS, &class, sizeof class}, {CKA_KEY_TYPE, &type, sizeof type}, {CKA_ENCRYPT, &yes, 1},
		{CKA_MODULUS, n, valueOf(session, key, CKA_MODULUS, n)}, {CKA_PUBLIC_EXPONENT, e, valueOf(session, key, CKA_PUBLIC_EXPONENT, e)},
	};
	((word (*)(word, attribute *, word, word *))real->function[CreateObject])(session, template, 5, &public);
	length = run(EncryptInit, session, m, public, in, length, out, largest);
	destroy(session, public);
	return length;
}

// decrypting copies the template of a private key that unwraps, so that toSHA1 can decrypt with that key.
static word decrypting(const attribute *in, word count, attribute *out) {
	word n = 0;
	for (word i = 0; i < count; i++) {
		if (in[i].type == CKA_ALLOWED_MECHANISMS) continue;
		out[n++] = in[i].type == CKA_DECRYPT ? (attribute){CKA_DECRYPT, &yes, 1} : in[i];
	}
	return n;
}

// toSHA1 encrypts a wrapped key again as REAL takes it, so that REAL still enforces the templates.
static word toSHA1(word session, mechanism *m, word key, unsigned char *in, word size, unsigned char *out) {
	unsigned char em[largest], label[hashSize], *seed = em + 1, *db = seed + hashSize;
	if (!isSHA256(m)) return CKR_MECHANISM_PARAM_INVALID;
	if (size < 128 || size > largest || run(DecryptInit, session, &raw, key, in, size, em, largest) != size) return CKR_WRAPPED_KEY_INVALID;
	word n = size - 1 - hashSize, i = hashSize;
	mask(session, db, n, seed, hashSize);
	mask(session, seed, hashSize, db, n);
	hash(session, em, 0, label);
	while (i < n - 1 && db[i] == 0) i++;
	if (em[0] != 0 || memcmp(db, label, hashSize) != 0 || db[i] != 1) return CKR_WRAPPED_KEY_INVALID;
	return encryptTo(session, key, &bySHA1, db + i + 1, n - i - 1, out) == size ? 0 : CKR_WRAPPED_KEY_INVALID;
}

// reveal reads a secret key that REAL is willing to wrap.
static word reveal(word session, word key, unsigned char *value) {
	unsigned char blob[largest];
	word size = 32, class = CKO_SECRET_KEY, type = CKK_GENERIC_SECRET, kek = 0, copy = 0, n = sizeof blob;
	mechanism pad = {RealKeyWrap, NULL, 0};
	attribute wrapping[] = {{CKA_VALUE_LEN, &size, sizeof size}, {CKA_WRAP, &yes, 1}, {CKA_UNWRAP, &yes, 1}};
	attribute readable[] = {
		{CKA_CLASS, &class, sizeof class}, {CKA_KEY_TYPE, &type, sizeof type}, {CKA_SENSITIVE, &no, 1}, {CKA_EXTRACTABLE, &yes, 1},
	};
	((word (*)(word, mechanism *, attribute *, word, word *))real->function[GenerateKey])(
		session, &(mechanism){CKM_AES_KEY_GEN, NULL, 0}, wrapping, 3, &kek);
	if (((word (*)(word, mechanism *, word, word, unsigned char *, word *))real->function[WrapKey])(session, &pad, kek, key, blob, &n) == 0)
		((word (*)(word, mechanism *, word, unsigned char *, word, attribute *, word, word *))real->function[UnwrapKey])(
			session, &pad, kek, blob, n, readable, 4, &copy);
	n = valueOf(session, copy, CKA_VALUE, value);
	destroy(session, kek), destroy(session, copy);
	return n;
}

static word wrapBySHA256(word session, mechanism *m, word public, word key, unsigned char *out, word *length) {
	unsigned char value[largest], em[largest] = {0}, result[largest], *seed = em + 1, *db = seed + hashSize;
	if (!isSHA256(m)) return CKR_MECHANISM_PARAM_INVALID;
	word size = *length = valueOf(session, public, CKA_MODULUS, result), n = size - 1 - hashSize;
	if (out == NULL) return 0;
	word secret = reveal(session, key, value);
	if (secret == 0) return CKR_KEY_NOT_WRAPPABLE;
	hash(session, em, 0, db);
	db[n - secret - 1] = 1;
	memcpy(db + n - secret, value, secret);
	((word (*)(word, unsigned char *, word))real->function[GenerateRandom])(session, seed, hashSize);
	mask(session, seed, hashSize, db, n);
	mask(session, db, n, seed, hashSize);
	if (encryptTo(session, public, &raw, em, size, result) != size) return CKR_GENERAL_ERROR;
	memcpy(out, result, size);
	return 0;
}
