"""Generate the minimal executable that the container runtime calls to start the bundled interpreter.

A host may have no shell and no usable dynamic loader (Talos, Bottlerocket). This static ELF file of about 600
bytes needs only the kernel: it changes to the bundle's directory next to itself and executes the interpreter.
It is assembled by hand so that building the image needs no compiler.
"""

from __future__ import annotations

import json
import platform
import struct

_BASE = 0x400000  # where the kernel puts the file in memory
_HEADERS = 64 + 2 * 56  # of the file, and of its two segments

# Linux system call numbers on x86-64.
_WRITE, _EXECVE, _EXIT, _CHDIR, _READLINK = 1, 59, 60, 80, 89


def executable(directory: str, arguments: list[str]) -> bytes | None:
    """Return an executable that runs the command ``arguments`` in its sibling ``directory``. Paths are
    relative to that directory. Returns None on unsupported architectures.
    """
    if platform.machine() != "x86_64":
        return None
    return _file(*_program(directory, arguments))


def _program(directory: str, arguments: list[str]) -> tuple[bytes, bytes]:
    """Return the constant data, which follows the ELF headers, and the machine code, which follows
    the data.
    """
    failure = {
        "cniVersion": "0.3.0",
        "code": 5,  # IO failure
        "msg": f"The plugin cannot start what is in {directory} beside it. The container install-cni of the "
        "antrea-agent Pod writes both: replace that Pod",
    }
    message = json.dumps(failure).encode()
    constants = bytearray()

    def constant(value: bytes) -> int:
        """Append a constant and return its address."""
        constants.extend(value)
        return _BASE + _HEADERS + len(constants) - len(value)

    pointers = [constant(word.encode() + b"\0") for word in arguments]
    own_path, beside = constant(b"/proc/self/exe\0"), constant(directory.encode() + b"\0")
    text = constant(message)
    constants.extend(bytes(-(_HEADERS + len(constants)) % 8))
    argv = constant(struct.pack(f"<{len(pointers) + 1}Q", *pointers, 0))

    find = (
        _edi(own_path)
        + b"\x48\x8d\xb4\x24\x00\xf0\xff\xff"  # lea rsi, [rsp-4096]: unused stack takes the path
        + b"\xba\xff\x0f\x00\x00"  # mov edx, 4095
        + _call(_READLINK)
        + b"\x85\xc0"  # test eax, eax: its length, or an error
    )
    start = (
        b"\x48\x01\xf0"  # add rax, rsi
        + b"\x48\xff\xc8"  # back: dec rax
        + b"\x80\x38\x2f"  # cmp byte [rax], '/'
        + b"\x75\xf8"  # jne back
        + b"\xc6\x40\x01\x00"  # mov byte [rax+1], 0: what is left is the directory
        + b"\x48\x89\xf7"  # mov rdi, rsi
        + _call(_CHDIR)
        + _edi(beside)
        + _call(_CHDIR)
        + _edi(pointers[0])
        + _esi(argv)
        + b"\x48\x8b\x0c\x24"  # mov rcx, [rsp]: argc; the environment follows argv
        + b"\x48\x8d\x54\xcc\x10"  # lea rdx, [rsp+rcx*8+16]
        + _call(_EXECVE)  # returns only if it fails
    )
    fail = (
        _edi(1)
        + _esi(text)
        + b"\xba"
        + struct.pack("<I", len(message))  # mov edx, …
        + _call(_WRITE)
        + _edi(1)
        + _call(_EXIT)
    )
    return bytes(constants), find + b"\x7e" + bytes([len(start)]) + start + fail  # jle fail


def _edi(value: int) -> bytes:
    return b"\xbf" + struct.pack("<I", value)  # mov edi, …


def _esi(value: int) -> bytes:
    return b"\xbe" + struct.pack("<I", value)  # mov esi, …


def _call(number: int) -> bytes:
    return b"\xb8" + struct.pack("<I", number) + b"\x0f\x05"  # mov eax, …; syscall


def _file(constants: bytes, instructions: bytes) -> bytes:
    """Build an ELF executable with one read-execute segment and a non-executable stack."""
    size = _HEADERS + len(constants) + len(instructions)
    header = struct.pack(
        "<16sHHIQQQIHHHHHH",
        b"\x7fELF\x02\x01\x01", 2, 62, 1, _BASE + _HEADERS + len(constants), 64, 0, 0, 64, 56, 2, 0, 0, 0,
    )  # fmt: skip
    load = struct.pack("<IIQQQQQQ", 1, 5, 0, _BASE, _BASE, size, size, 4096)
    stack = struct.pack("<IIQQQQQQ", 0x6474E551, 6, 0, 0, 0, 0, 0, 16)
    return header + load + stack + constants + instructions
