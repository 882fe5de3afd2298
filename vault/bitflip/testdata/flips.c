// A PKCS #11 module in front of another one (REAL), which changes single bits as the files in the folder CONTROL say:
//
//   wrap, sign  "BIT": the next result of C_WrapKey or C_Sign has that bit changed, and the file is removed
//   twin        "BIT LABEL": each key that is created with the label gets a twin whose value has that bit changed
//   swap        while it exists, the twins are used in place of their keys
#include <dlfcn.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

typedef unsigned long word;
typedef word (*fn)(word, word, word, word, word, word, word, word);
typedef struct { unsigned char version[2]; fn function[68]; } list;
typedef struct { word type; void *value; word length; } attribute;

enum { CreateObject = 20, SignInit = 42, Sign = 43, WrapKey = 60, UnwrapKey = 61, CKA_LABEL = 3, CKA_VALUE = 0x11, TWINS = 8 };

static list own, *real;
static struct { word key, twin; } twins[TWINS];
static unsigned made;

static int readOrder(const char *path, word *bit, char label[64]) {
	FILE *file = fopen(path, "r");
	if (!file) return 0;
	int fields = fscanf(file, "%lu %63s", bit, label);
	fclose(file);
	return fields > 0;
}

static void flip(unsigned char *bytes, word length, word bit) { bytes[bit / 8 % length] ^= 1 << bit % 8; }

static word flipResult(const char *path, word answer, word out, word length) {
	word bit;
	char unused[64];
	if (answer == 0 && out && readOrder(path, &bit, unused) && unlink(path) == 0) flip((unsigned char *)out, *(word *)length, bit);
	return answer;
}

static word swapped(word key) {
	if (access(CONTROL "/swap", F_OK) == 0)
		for (int i = 0; i < TWINS; i++)
			if (twins[i].key == key) return twins[i].twin;
	return key;
}

#define HOOK(name) static word name(word a, word b, word c, word d, word e, word f, word g, word h)
#define PASS(call) real->function[call](a, b, c, d, e, f, g, h)

HOOK(createObject) {
	word answer = PASS(CreateObject), bit;
	char label[64] = "";
	if (answer != 0 || !readOrder(CONTROL "/twin", &bit, label)) return answer;
	attribute *value = NULL;
	int labelled = 0;
	for (attribute *at = (attribute *)b; at < (attribute *)b + c; at++) {
		if (at->type == CKA_VALUE) value = at;
		if (at->type == CKA_LABEL) labelled = at->length == strlen(label) && memcmp(at->value, label, at->length) == 0;
	}
	if (!labelled || !value) return answer;
	int slot = made++ % TWINS;
	twins[slot].key = *(word *)d;
	d = (word)&twins[slot].twin;
	flip(value->value, value->length, bit);
	answer = PASS(CreateObject);
	flip(value->value, value->length, bit);
	return answer;
}

HOOK(signInit) { c = swapped(c); return PASS(SignInit); }
HOOK(sign) { return flipResult(CONTROL "/sign", PASS(Sign), d, e); }
HOOK(wrapKey) { c = swapped(c); return flipResult(CONTROL "/wrap", PASS(WrapKey), e, f); }
HOOK(unwrapKey) { c = swapped(c); return PASS(UnwrapKey); }

word C_GetFunctionList(list **out) {
	void *library = dlopen(REAL, RTLD_NOW | RTLD_LOCAL);
	word (*get)(list **) = library ? (word (*)(list **))dlsym(library, "C_GetFunctionList") : NULL;
	if (!get || get(&real) != 0) return 0x5;
	own = *real;
	own.function[CreateObject] = createObject;
	own.function[SignInit] = signInit;
	own.function[Sign] = sign;
	own.function[WrapKey] = wrapKey;
	own.function[UnwrapKey] = unwrapKey;
	*out = &own;
	return 0;
}
