// Go's runtime takes its random numbers from ProcessPrng in this library, which Wine 8 lacks. Only the test's Wine prefix gets it.
#include <windows.h>
#include <ntsecapi.h>

__declspec(dllexport) BOOL WINAPI ProcessPrng(BYTE *buffer, SIZE_T length) { return RtlGenRandom(buffer, (ULONG)length); }
