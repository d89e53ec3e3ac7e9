import { closeSync, writeSync } from 'node:fs';
import { constants } from 'node:os';
import koffi from 'koffi';
import { assert } from '../../base/assert.ts';
import { AgentError, errorCode } from '../../base/error.ts';

export type SysErrorDetail =
  /** `errno` is the name (`EBUSY`), or the number if it has none. */
  | { readonly code: 'SYS_CALL_FAILED'; readonly call: string; readonly errno: string }
  | { readonly code: 'NETNS_NOT_FOUND'; readonly path: string }
  /** The path exists but is not a network namespace. */
  | { readonly code: 'NETNS_INVALID'; readonly path: string }
  /**
   * A change of links, routes or firewall rules failed. `output` is the tool's error output, and `missingTool` names what
   * to install if the tool was not found.
   */
  | { readonly code: 'LINK_CHANGE_FAILED'; readonly output: string; readonly missingTool?: string };

/** A failed system call, network namespace lookup, or change to links, routes or firewall rules. */
export class SysError extends AgentError<SysErrorDetail> {}

const ERRNO_NAMES = new Map(
  Object.entries(constants.errno).map(([name, number]) => [number, name] as const),
);

/**
 * libc functions through the FFI. `koffi.load(null)` searches the process itself, whose libc (glibc or
 * musl) is loaded. `ioctl` is variadic; on all Linux ABIs supported by Node variadic integers and
 * pointers are passed like named parameters.
 */
function loadCalls() {
  const libc = koffi.load(null);
  return {
    open: libc.func('open', 'int', ['str', 'int']),
    setns: libc.func('setns', 'int', ['int', 'int']),
    unshare: libc.func('unshare', 'int', ['int']),
    ioctlPointer: libc.func('ioctl', 'int', ['int', 'ulong', 'void *']),
    ioctlValue: libc.func('ioctl', 'int', ['int', 'ulong', 'long']),
    socket: libc.func('socket', 'int', ['int', 'int', 'int']),
    setsockopt: libc.func('setsockopt', 'int', ['int', 'int', 'int', 'void *', 'uint']),
    bind: libc.func('bind', 'int', ['int', 'void *', 'uint']),
    getsockname: libc.func('getsockname', 'int', ['int', 'void *', 'void *']),
    getpeername: libc.func('getpeername', 'int', ['int', 'void *', 'void *']),
    getsockopt: libc.func('getsockopt', 'int', ['int', 'int', 'int', 'void *', 'void *']),
    connect: libc.func('connect', 'int', ['int', 'void *', 'uint']),
    send: libc.func('send', 'long', ['int', 'void *', 'size_t', 'int']),
    sendto: libc.func('sendto', 'long', ['int', 'void *', 'size_t', 'int', 'void *', 'uint']),
    recv: libc.func('recv', 'long', ['int', 'void *', 'size_t', 'int']),
    read: libc.func('read', 'long', ['int', 'void *', 'size_t']),
    write: libc.func('write', 'long', ['int', 'void *', 'size_t']),
    getpagesize: libc.func('getpagesize', 'int', []),
    mmap: libc.func('mmap', 'intptr_t', ['void *', 'size_t', 'int', 'int', 'int', 'long']),
    munmap: libc.func('munmap', 'int', ['intptr_t', 'size_t']),
    recvfrom: libc.func('recvfrom', 'long', ['int', 'void *', 'size_t', 'int', 'void *', 'void *']),
    syscall: libc.func('syscall', 'long', ['long', 'long', 'void *', 'long']),
    listen: libc.func('listen', 'int', ['int', 'int']),
    fcntl: libc.func('fcntl', 'int', ['int', 'int', 'long']),
    flock: libc.func('flock', 'int', ['int', 'int']),
    pipe2: libc.func('pipe2', 'int', ['void *', 'int']),
    waitpid: libc.func('waitpid', 'int', ['int', 'void *', 'int']),
    memfdCreate: libc.func('memfd_create', 'int', ['str', 'uint']),
  };
}

type Calls = ReturnType<typeof loadCalls>;

let loaded: Calls | undefined;

/** Loaded on first use, because most commands need none. */
export function calls(): Calls {
  loaded ??= loadCalls();
  return loaded;
}

/** Throws if `result` is -1. Must be called directly after the system call, because it reads `errno`. */
export function check(result: number, call: string): number {
  if (result !== -1) return result;
  throw errnoError(koffi.errno(), call);
}

/** @param explanation The kernel's own text, if it gave one. */
export function errnoError(number: number, call: string, explanation = ''): SysError {
  const errno = ERRNO_NAMES.get(number) ?? String(number);
  const message = `${call}: ${errno}${explanation === '' ? '' : ` (${explanation})`}`;
  return new SysError({ code: 'SYS_CALL_FAILED', call, errno }, message);
}

/** Returns whether `error` is a failed system call with one of these `errno` names. */
export function isErrno(error: unknown, ...errnos: readonly string[]): boolean {
  return (
    error instanceof SysError &&
    error.detail.code === 'SYS_CALL_FAILED' &&
    errnos.includes(error.detail.errno)
  );
}

/** Returns a new descriptor after `configure`, and closes it if that throws. */
export function configured(fd: number, configure: (fd: number) => void): number {
  try {
    configure(fd);
    return fd;
  } catch (error) {
    closeSync(fd);
    throw error;
  }
}

export const O_RDONLY = 0;
export const O_RDWR = 2;
export const O_NONBLOCK = 0o4000;
export const O_CLOEXEC = 0o2000000;

/** Size of an interface name with its terminating NUL. */
export const IFNAMSIZ = 16;
/** Size of `struct ifreq`: the name, then a union, of which only the flags are used here. */
const IFREQ_BYTES = 40;

export function encodeIfreq(name: string, flags = 0): Buffer {
  assert(Buffer.byteLength(name) < IFNAMSIZ, 'the interface name fits ifreq');
  const ifreq = Buffer.alloc(IFREQ_BYTES);
  ifreq.write(name, 0);
  ifreq.set(new Uint8Array(Uint16Array.of(flags).buffer), IFNAMSIZ);
  return ifreq;
}

/** An `int` to pass by pointer. */
export function int32(value: number): Int32Array {
  return Int32Array.of(value);
}

/** Wakes the thread that polls the eventfd. EAGAIN means that the counter is full, so it is awake. */
export function signalEventfd(fd: number): void {
  try {
    writeSync(fd, new Uint8Array(BigUint64Array.of(1n).buffer));
  } catch (error) {
    if (errorCode(error) !== 'EAGAIN') throw error;
  }
}
