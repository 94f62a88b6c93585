/* Linked only into the instrumented binary. A node ends with _exit, which skips the handler that writes the counts. */
int __llvm_profile_write_file(void);
_Noreturn void __real__exit(int status);

_Noreturn void __wrap__exit(int status) {
    __real__exit(__llvm_profile_write_file() == 0 ? status : 1);
}
