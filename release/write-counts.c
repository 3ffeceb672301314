// Linked only into the member that is trained for profile-guided optimisation (profile.sh).
//
// The compiler's runtime writes the counts in an exit handler, but a member ends with raise() or
// _exit(), which run none. The linker's option --wrap redirects both calls to this file.

int __llvm_profile_write_file(void);
int __real_raise(int signal);
_Noreturn void __real__exit(int code);

int __wrap_raise(int signal) {
    __llvm_profile_write_file();
    return __real_raise(signal);
}

_Noreturn void __wrap__exit(int code) {
    __llvm_profile_write_file();
    __real__exit(code);
}
