"""Runs a program under callgrind, and reads what it has counted."""

import re
import subprocess
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path

from rig.cluster import Failed

INSTRUCTIONS, ALLOCATIONS, COPIED_BYTES, SYSTEM_CALLS = "instructions", "allocations", "copied bytes", "system calls"
# These are counted separately, because they vary: with the history of the heap, and with races between threads.
ALLOCATOR_INSTRUCTIONS, WAITS = "instructions in mimalloc", "waits and wake-ups"
METRICS = (INSTRUCTIONS, ALLOCATIONS, COPIED_BYTES, SYSTEM_CALLS, ALLOCATOR_INSTRUCTIONS, WAITS)
COMMAND_SECONDS = 120
LOG = "valgrind.log"

# mov eax, SYS_prctl; mov edi, OPTION
PRCTL_GET_AUXV, PRCTL_INVALID = bytes.fromhex("b89d000000 bf56585541"), bytes.fromhex("b89d000000 bf00000000")
# Callgrind counts a `rep` instruction once for each byte. So memcpy and memmove always use one, and memset never.
TUNABLES = "GLIBC_TUNABLES=glibc.cpu.hwcaps=Prefer_FSRM:glibc.cpu.x86_rep_stosb_threshold=0x40000000"
COPY = re.compile(r"__mem(move|p?cpy)(_chk)?_erms")
# The other instructions of such a call. They vary with the order of its addresses, by two in either direction.
COPY_OVERHEAD = 10
ALLOCATE = re.compile(
    r"(__rustc::)?__rust_(re)?alloc(_zeroed)?|operator new.*|(m|c|re|aligned_)alloc|(posix_)?memalign"
    r"|mi_(w?(m|z|c|re)alloc|new)\w*"
)
ALLOCATOR = re.compile(rf"{ALLOCATE.pattern}|(__rustc::)?__rust_dealloc|operator delete.*|c?free|_?mi_.*")
# Recursion depths, symbol versions, and hashes that differ between builds.
DECORATION = re.compile(r"'\d+$|@.*|\[[0-9a-f]{8,16}\]| ?\(?\.llvm\.\d+\)?")
SYSTEM_CALL = re.compile(r"SYSCALL\[\d+,(\d+)\]\( *\d+\) (?:sys_)?(\w+)([^)\n]*)")
# A write of eight bytes is taken for one to an eventfd.
EVENTFD_WRITE = "write (eventfd)"
WAIT_CALLS = {"futex", "epoll_wait", "epoll_pwait", "sched_yield", EVENTFD_WRITE}
# These are system calls only under valgrind, which hides the vDSO.
VDSO = {"clock_gettime", "gettimeofday", "time", "getcpu"}
THREAD = re.compile(r"Thread (\d+): status = .*\(lwpid (\d+)\)")


@dataclass
class Counts:
    """The counts of each metric by function. An allocation or a copy belongs to the function that asks for it."""

    functions: dict[str, dict[str, float]] = field(default_factory=lambda: {metric: {} for metric in METRICS})

    def count(self, metric: str, function: str, amount: float) -> None:
        self.functions[metric][function] = self.functions[metric].get(function, 0) + amount

    def add(self, other: "Counts", factor: float = 1) -> None:
        for metric, functions in other.functions.items():
            for function, amount in functions.items():
                self.count(metric, function, factor * amount)

    def total(self, metric: str) -> float:
        return sum(self.functions[metric].values())


def prepare(binary: str, copy: Path) -> None:
    """Writes a copy of the binary that valgrind can run, without the line tables, which take long to load.

    rustix asks the kernel for the address of the vDSO, which valgrind has unmapped, and crashes:
    https://github.com/bytecodealliance/rustix/issues/1559. In the copy, that one call at startup fails as it does
    before Linux 6.4. rustix then reads /proc/self/auxv, which valgrind emulates.
    """
    done = subprocess.run(["objcopy", "--strip-debug", binary, copy], capture_output=True, text=True)
    if done.returncode != 0:
        raise Failed(f"cannot copy {binary}: {done.stderr.strip()}")
    copy.write_bytes(copy.read_bytes().replace(PRCTL_GET_AUXV, PRCTL_INVALID))


def wrap(command: list[str], folder: str, excluded: Iterable[str]) -> list[str]:
    """Returns a command that counts once it is sent `instrumentation on`, except within `excluded` functions."""
    return [
        "env", TUNABLES, "valgrind", "--quiet", "--tool=callgrind", "--instr-atstart=no", "--fair-sched=yes",
        "--separate-threads=yes", "--dump-line=no", f"--callgrind-out-file={folder}/callgrind",
        *(f"--toggle-collect={function}" for function in excluded), "--collect-atstart=yes",
        # --collect-systime books a call that blocks on whichever thread ran last.
        "--trace-syscalls=yes", f"--log-file={folder}/{LOG}", f"--vgdb-prefix={folder}/vgdb", *command,
    ]


def send(pid: int, folder: str, command: str) -> str:
    """Executes a monitor command, and returns its output."""
    vgdb = ["vgdb", f"--vgdb-prefix={folder}/vgdb", "--max-invoke-ms=0", f"--pid={pid}", *command.split()]
    done = subprocess.run(vgdb, capture_output=True, text=True, errors="replace", timeout=COMMAND_SECONDS)
    if done.returncode != 0:
        raise Failed(f"vgdb {command} failed: {done.stderr.strip()}")
    return done.stdout


def thread_names(pid: int, folder: str) -> dict[int, str]:
    """Returns the name of each running thread by valgrind's number for it."""
    names = {}
    for number, task in THREAD.findall(send(pid, folder, "v.info scheduler")):
        try:
            names[int(number)] = Path(f"/proc/{pid}/task/{task}/comm").read_text().strip()
        except (FileNotFoundError, ProcessLookupError):
            continue
    return names


def parse_system_calls(log: str, ignored_file: str) -> Counter[tuple[int, str]]:
    """Counts the calls of each thread and name, except those from the opening of `ignored_file` to its closing."""
    calls: Counter[tuple[int, str]] = Counter()
    ignoring = set()
    for thread, name, arguments in SYSTEM_CALL.findall(log):
        if ignored_file in arguments:
            ignoring.add(thread)
        elif thread in ignoring:
            if name == "close":
                ignoring.remove(thread)
        elif name not in VDSO:
            calls[int(thread), EVENTFD_WRITE if name == "write" and arguments.endswith(", 8 ") else name] += 1
    return calls


def parse_profile(lines: Iterable[str]) -> Counts:
    """Reads the format of https://valgrind.org/docs/manual/cl-format.html."""
    counts = Counts()
    names: dict[str, str] = {}
    function = callee = ""
    calls: int | None = None

    def resolve(text: str) -> str:
        number, _, name = text.rstrip().partition(" ")
        if name:
            names[number] = DECORATION.sub("", name)
        return names[number]

    for line in lines:
        kind, _, rest = line.partition("=")
        if kind == "fn":
            function = resolve(rest)
        elif kind == "cfn":
            callee = resolve(rest)
        elif kind == "calls":
            calls = int(rest.split()[0])
        elif line[0] in "0123456789+-*":
            instructions = sum(map(int, line.split()[1:2]))
            if COPY.fullmatch(function):
                pass
            elif calls is None:
                metric = ALLOCATOR_INSTRUCTIONS if ALLOCATOR.fullmatch(function) else INSTRUCTIONS
                counts.count(metric, function, instructions)
            elif COPY.fullmatch(callee):
                counts.count(COPIED_BYTES, function, max(0, instructions - COPY_OVERHEAD * calls))
            elif ALLOCATE.fullmatch(callee) and not ALLOCATOR.fullmatch(function):
                counts.count(ALLOCATIONS, function, calls)
            calls = None
    return counts
