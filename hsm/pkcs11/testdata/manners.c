// A PKCS #11 module that wraps another one (REAL) and simulates the behaviour of other devices. The modes can be combined:
//
//	KEY_WRAP=0x210B      RFC 5649 has this number and no other; 0x210A is REAL's own
//	NO_PLAIN_SECRETS     C_CreateObject refuses secret keys: they have to be unwrapped
//	IV_IN_PARAMETERS     GCM encryption requires an IV of zeros, and overwrites it with a random one
//	IV_APPENDED=16       GCM encryption refuses an IV, and appends a random one of this length to its result
//	IV_STUCK=0           with either of those, every byte of the generated IV has this value (a defect)
//	ONLY_12_BYTE_IVS     GCM decryption refuses other lengths
//	GCM_LIMIT=16000      GCM refuses more plaintext and associated data together
//	NO_ECDH              there is no CKM_ECDH1_DERIVE
//	NO_HMAC_KEYGEN       there is no CKM_GENERIC_SECRET_KEY_GEN
//	SENSITIVE_DERIVED    derived keys must be sensitive
//	STRICT_PUBLIC_KEYS   public keys must have CKA_PRIVATE, and cannot have CKA_DERIVE
//	UNKNOWN_ATTRIBUTE=n  templates must not contain this attribute
//	NO_DATA_OBJECTS      there is no CKO_DATA
//	NO_PRIVATE_WRAP      private keys cannot be wrapped
//	NO_RSA_WRAP          RSA private keys cannot be wrapped
//	OAEP_SHA256          keys are wrapped and unwrapped by RSA-OAEP only with SHA-256, not with REAL's SHA-1
//	NO_OAEP              keys are not wrapped or unwrapped by RSA-OAEP
//	OBJECTS=24           there is room for this many session objects in the process
//	TRACE="file"         every CKA_VALUE of 32 bytes in a template is appended to this file, as a line of hex
//
// Built by tests: cc -shared -fPIC -DREAL='"..."' -DKEY_WRAP=0x210B -DNO_PLAIN_SECRETS -o manners.so manners.c -ldl
#include <dlfcn.h>
#include <pthread.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#ifndef KEY_WRAP
#define KEY_WRAP 0x210A
#endif
#ifndef IV_APPENDED
#define IV_APPENDED 0
#endif
#ifndef GCM_LIMIT
#define GCM_LIMIT (~0UL)
#endif
#ifndef UNKNOWN_ATTRIBUTE
#define UNKNOWN_ATTRIBUTE (~0UL)
#endif
#ifndef OBJECTS
#define OBJECTS 0
#endif

// Names and numbers of PKCS#11 2.40; only what is needed here.
typedef unsigned long word;
typedef struct { word type; void *value; word length; } attribute;
typedef struct { word type; void *parameter; word length; } mechanism;
typedef struct { unsigned char version[2]; void *function[68]; } list;
typedef struct { unsigned char *iv; word ivLength, ivBits; unsigned char *aad; word aadLength, tagBits; } gcmParameters;

enum { CloseSession = 13, CreateObject = 20, DestroyObject = 22, GetAttributeValue = 24, EncryptInit = 29, Encrypt = 30 };
enum { DecryptInit = 33, Decrypt = 34, GenerateKey = 58, GenerateKeyPair = 59, WrapKey = 60, UnwrapKey = 61, DeriveKey = 62 };
enum { GenerateRandom = 64 };
enum { CKA_CLASS = 0, CKA_TOKEN = 1, CKA_PRIVATE = 2, CKA_KEY_TYPE = 0x100, CKA_SENSITIVE = 0x103, CKA_DERIVE = 0x10C };
enum { CKA_ALLOWED_MECHANISMS = 0x40000600, CKO_DATA = 0, CKO_PRIVATE_KEY = 3, CKO_SECRET_KEY = 4, CKK_RSA = 0 };
enum { CKM_RSA_PKCS_OAEP = 9, CKM_ECDH1_DERIVE = 0x1050, CKM_AES_GCM = 0x1087, RealKeyWrap = 0x210A };
enum { CKR_GENERAL_ERROR = 5, CKR_ATTRIBUTE_TYPE_INVALID = 0x12, CKR_ATTRIBUTE_VALUE_INVALID = 0x13, CKR_DATA_LEN_RANGE = 0x21 };
enum { CKR_DEVICE_MEMORY = 0x31, CKR_KEY_NOT_WRAPPABLE = 0x69, CKR_MECHANISM_INVALID = 0x70, CKR_MECHANISM_PARAM_INVALID = 0x71 };
enum { CKR_TEMPLATE_INCONSISTENT = 0xD1, CKR_BUFFER_TOO_SMALL = 0x150 };
enum { most = 64 }; // attributes of a template, mechanisms of a key

static list own, *real;

// translated gives REAL's number of a mechanism; 0: this device has none of that number.
static word translated(word type) {
#ifdef NO_OAEP
	if (type == CKM_RSA_PKCS_OAEP) return 0;
#endif
	return type == KEY_WRAP ? RealKeyWrap : type == RealKeyWrap ? 0 : type;
}

static void trace(const attribute *a) {
	(void)a;
#ifdef TRACE
	enum { CKA_VALUE = 0x11 };
	FILE *f = a->type == CKA_VALUE && a->length == 32 ? fopen(TRACE, "a") : NULL;
	if (f == NULL) return;
	for (word i = 0; i < a->length; i++) fprintf(f, "%02x", ((unsigned char *)a->value)[i]);
	fputc('\n', f);
	fclose(f); // the line is written at once, so threads do not mix theirs
#endif
}

// translate copies a template, with the mechanisms that a key is allowed as REAL has them.
static word translate(const attribute *in, word count, attribute *out, word *allowed) {
	if (count > most) return CKR_GENERAL_ERROR;
	for (word i = 0; i < count; i++) {
		if (in[i].type == UNKNOWN_ATTRIBUTE) return CKR_ATTRIBUTE_TYPE_INVALID;
		trace(&in[i]);
		out[i] = in[i];
		if (in[i].type != CKA_ALLOWED_MECHANISMS) continue;
		if (in[i].length > most * sizeof *allowed) return CKR_GENERAL_ERROR;
		for (word j = 0; j < in[i].length / sizeof *allowed; j++) allowed[j] = translated(((word *)in[i].value)[j]);
		out[i].value = allowed;
	}
	return 0;
}

static int isSet(const attribute *template, word count, word type) {
	for (word i = 0; i < count; i++)
		if (template[i].type == type) return *(unsigned char *)template[i].value;
	return 0;
}

static inline word numberOf(word session, word object, word type) {
	word value = ~0UL;
	attribute a = {type, &value, sizeof value};
	((word (*)(word, word, attribute *, word))real->function[GetAttributeValue])(session, object, &a, 1);
	return value;
}

// The session objects, if their number is limited.
static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static struct { word session, object; } objects[OBJECTS + 1];
static int occupied;

static void forget(word session, word object) {
	pthread_mutex_lock(&mutex);
	for (int i = occupied - 1; i >= 0; i--)
		if (objects[i].session == session || objects[i].object == object) objects[i] = objects[--occupied];
	pthread_mutex_unlock(&mutex);
}

static word destroyObject(word session, word object) {
	word r = ((word (*)(word, word))real->function[DestroyObject])(session, object);
	if (r == 0) forget(0, object);
	return r;
}

static word closeSession(word session) {
	forget(session, 0);
	return ((word (*)(word))real->function[CloseSession])(session);
}

// admit counts the object that a call with the result r has made, or destroys it if there is no room.
static word admit(word r, word session, const attribute *template, word count, const word *object) {
	if (r != 0 || !OBJECTS || isSet(template, count, CKA_TOKEN)) return r;
	pthread_mutex_lock(&mutex);
	int fits = occupied < OBJECTS;
	if (fits) objects[occupied].session = session, objects[occupied++].object = *object;
	pthread_mutex_unlock(&mutex);
	if (!fits) destroyObject(session, *object);
	return fits ? 0 : CKR_DEVICE_MEMORY;
}

static word createObject(word session, attribute *template, word count, word *object) {
	typedef word (*fn)(word, attribute *, word, word *);
	attribute own[most];
	word allowed[most];
	word refused = translate(template, count, own, allowed);
	if (refused) return refused;
#ifdef NO_PLAIN_SECRETS
	for (word i = 0; i < count; i++)
		if (own[i].type == CKA_CLASS && *(word *)own[i].value == CKO_SECRET_KEY) return CKR_TEMPLATE_INCONSISTENT;
#endif
#ifdef NO_DATA_OBJECTS
	for (word i = 0; i < count; i++)
		if (own[i].type == CKA_CLASS && *(word *)own[i].value == CKO_DATA) return CKR_ATTRIBUTE_VALUE_INVALID;
#endif
	return admit(((fn)real->function[CreateObject])(session, own, count, object), session, own, count, object);
}

#ifdef OAEP_SHA256
#include "oaep256.c"
#endif

static word wrapKey(word session, mechanism *m, word kek, word key, unsigned char *out, word *length) {
	typedef word (*fn)(word, mechanism *, word, word, unsigned char *, word *);
	mechanism inner = {translated(m->type), m->parameter, m->length};
#ifdef OAEP_SHA256
	if (m->type == CKM_RSA_PKCS_OAEP) return wrapBySHA256(session, m, kek, key, out, length);
#endif
#ifdef NO_PRIVATE_WRAP
	if (numberOf(session, key, CKA_CLASS) == CKO_PRIVATE_KEY) return CKR_KEY_NOT_WRAPPABLE;
#endif
#ifdef NO_RSA_WRAP
	if (numberOf(session, key, CKA_KEY_TYPE) == CKK_RSA) return CKR_KEY_NOT_WRAPPABLE;
#endif
	return inner.type ? ((fn)real->function[WrapKey])(session, &inner, kek, key, out, length) : CKR_MECHANISM_INVALID;
}

static word unwrapKey(word session, mechanism *m, word kek, unsigned char *in, word length, attribute *template, word count, word *key) {
	typedef word (*fn)(word, mechanism *, word, unsigned char *, word, attribute *, word, word *);
	mechanism inner = {translated(m->type), m->parameter, m->length};
	attribute own[most];
	word allowed[most];
	if (!inner.type) return CKR_MECHANISM_INVALID;
	word refused = translate(template, count, own, allowed);
	if (refused) return refused;
#ifdef OAEP_SHA256
	unsigned char converted[largest];
	if (m->type == CKM_RSA_PKCS_OAEP) {
		if ((refused = toSHA1(session, m, kek, in, length, converted))) return refused;
		inner = bySHA1, in = converted;
	}
#endif
	return admit(((fn)real->function[UnwrapKey])(session, &inner, kek, in, length, own, count, key), session, own, count, key);
}

static word generateKey(word session, mechanism *m, attribute *template, word count, word *key) {
	typedef word (*fn)(word, mechanism *, attribute *, word, word *);
#ifdef NO_HMAC_KEYGEN
	if (m->type == 0x350) return CKR_MECHANISM_INVALID;
#endif
	attribute own[most];
	word allowed[most];
	word refused = translate(template, count, own, allowed);
	if (refused) return refused;
	return admit(((fn)real->function[GenerateKey])(session, m, own, count, key), session, template, count, key);
}

static word generateKeyPair(word session, mechanism *m, attribute *public, word n, attribute *private, word count, word *a, word *b) {
	typedef word (*fn)(word, mechanism *, attribute *, word, attribute *, word, word *, word *);
#ifdef STRICT_PUBLIC_KEYS
	if (!isSet(public, n, CKA_PRIVATE) || isSet(public, n, CKA_DERIVE)) return CKR_ATTRIBUTE_VALUE_INVALID;
#endif
#ifdef OAEP_SHA256
	attribute loose[most];
	if (isSet(private, count, CKA_UNWRAP)) count = decrypting(private, count, loose), private = loose;
#endif
	word r = ((fn)real->function[GenerateKeyPair])(session, m, public, n, private, count, a, b);
	if (r != 0) return r;
	if ((r = admit(0, session, public, n, a))) destroyObject(session, *b);
	else if ((r = admit(0, session, private, count, b))) destroyObject(session, *a);
	return r;
}

static word deriveKey(word session, mechanism *m, word base, attribute *template, word count, word *key) {
	typedef word (*fn)(word, mechanism *, word, attribute *, word, word *);
#ifdef NO_ECDH
	if (m->type == CKM_ECDH1_DERIVE) return CKR_MECHANISM_INVALID;
#endif
#ifdef SENSITIVE_DERIVED
	if (!isSet(template, count, CKA_SENSITIVE)) return CKR_ATTRIBUTE_VALUE_INVALID;
#endif
	return admit(((fn)real->function[DeriveKey])(session, m, base, template, count, key), session, template, count, key);
}

typedef word (*initFn)(word, mechanism *, word);
typedef word (*dataFn)(word, unsigned char *, word, unsigned char *, word *);

// The GCM operation that is under way. Conclave makes both of its calls on one thread.
static __thread struct { int active; word aad, tag; unsigned char iv[16]; } gcm;

static gcmParameters *begin(mechanism *m) {
	gcmParameters *p = m->parameter;
	if (!(gcm.active = m->type == CKM_AES_GCM)) return NULL;
	gcm.aad = p->aadLength, gcm.tag = p->tagBits / 8;
	return p;
}

static void generateIV(word session, unsigned char *iv, word length) {
#ifdef IV_STUCK
	memset(iv, IV_STUCK, length);
#else
	((word (*)(word, unsigned char *, word))real->function[GenerateRandom])(session, iv, length);
#endif
}

static word encryptInit(word session, mechanism *m, word key) {
	if (!begin(m)) return ((initFn)real->function[EncryptInit])(session, m, key);
	gcmParameters p = *(gcmParameters *)m->parameter;
#ifdef IV_IN_PARAMETERS
	if (p.ivLength != 12 || memcmp(p.iv, (unsigned char[12]){0}, 12) != 0) return CKR_MECHANISM_PARAM_INVALID;
	generateIV(session, p.iv, p.ivLength);
#endif
	if (IV_APPENDED) {
		if (p.ivLength != 0) return CKR_MECHANISM_PARAM_INVALID;
		p.iv = gcm.iv, p.ivLength = IV_APPENDED, p.ivBits = 8 * IV_APPENDED;
		generateIV(session, p.iv, p.ivLength);
	}
	return ((initFn)real->function[EncryptInit])(session, &(mechanism){m->type, &p, sizeof p}, key);
}

// A message above the limit is passed on and then refused, because that ends REAL's operation.
static word encryptData(word session, unsigned char *in, word length, unsigned char *out, word *room) {
	if (gcm.active && *room < length + gcm.tag + IV_APPENDED) return CKR_BUFFER_TOO_SMALL;
	word r = ((dataFn)real->function[Encrypt])(session, in, length, out, room);
	if (r != 0 || !gcm.active) return r;
	memcpy(out + *room, gcm.iv, IV_APPENDED);
	*room += IV_APPENDED;
	return length + gcm.aad > GCM_LIMIT ? CKR_DATA_LEN_RANGE : 0;
}

static word decryptInit(word session, mechanism *m, word key) {
	begin(m);
#ifdef ONLY_12_BYTE_IVS
	if (gcm.active && ((gcmParameters *)m->parameter)->ivLength != 12) return CKR_MECHANISM_PARAM_INVALID;
#endif
	return ((initFn)real->function[DecryptInit])(session, m, key);
}

static word decryptData(word session, unsigned char *in, word length, unsigned char *out, word *room) {
	word r = ((dataFn)real->function[Decrypt])(session, in, length, out, room);
	return gcm.active && length - gcm.tag + gcm.aad > GCM_LIMIT ? CKR_DATA_LEN_RANGE : r;
}

word C_GetFunctionList(list **out) {
	void *library = dlopen(REAL, RTLD_NOW | RTLD_LOCAL);
	word (*get)(list **) = library ? (word (*)(list **))dlsym(library, "C_GetFunctionList") : NULL;
	if (get == NULL || get(&real) != 0) return CKR_GENERAL_ERROR;
	own = *real;
	own.function[CreateObject] = createObject;
	own.function[WrapKey] = wrapKey;
	own.function[UnwrapKey] = unwrapKey;
	own.function[CloseSession] = closeSession;
	own.function[DestroyObject] = destroyObject;
	own.function[GenerateKey] = generateKey;
	own.function[GenerateKeyPair] = generateKeyPair;
	own.function[DeriveKey] = deriveKey;
	own.function[EncryptInit] = encryptInit;
	own.function[Encrypt] = encryptData;
	own.function[DecryptInit] = decryptInit;
	own.function[Decrypt] = decryptData;
	*out = &own;
	return 0;
}
