// Succeeds if one of the libraries in the arguments is a libclang that can read the headers which RocksDB's bindings include.
#include <dlfcn.h>
#include <stddef.h>

int main(int count, char **paths) {
  const char *arguments[] = {"-xc", "-includestdbool.h", "-includestddef.h", "-includestdint.h"};
  for (int i = 1; i < count; i++) {
    void *library = dlopen(paths[i], RTLD_LAZY);
    if (!library) continue;
    void *(*create_index)(int, int) = dlsym(library, "clang_createIndex");
    void *(*parse)(void *, const char *, const char **, int, void *, unsigned, unsigned) = dlsym(library, "clang_parseTranslationUnit");
    unsigned (*count_diagnostics)(void *) = dlsym(library, "clang_getNumDiagnostics");
    if (!create_index || !parse || !count_diagnostics) continue;
    void *unit = parse(create_index(0, 1), "/dev/null", arguments, 4, NULL, 0, 0);
    if (unit && count_diagnostics(unit) == 0) return 0;
  }
  return 1;
}
