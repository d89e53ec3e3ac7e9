import { closeSync, writeSync } from 'node:fs';
import { constants } from 'node:os';
import { assert } from '../../base/assert.ts';
import { AgentError, errorCode } from '../../base/error.ts';
import { libcFunction, readErrno } from '../../base/io/ffi.ts';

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
 * libc functions through the FFI. `ioctl` is variadic; on all Linux ABIs supported by Node variadic integers and
 * pointers are passed like named parameters.
 */
function loadCalls() {
  return {
    open: libcFunction('open', 'int', ['str', 'int']),
    setns: libcFunction('setns', 'int', ['int', 'int']),
    unshare: libcFunction('unshare', 'int', ['int']),
    ioctlPointer: libcFunction('ioctl', 'int', ['int', 'ulong', 'void *']),
    ioctlValue: libcFunction('ioctl', 'int', ['int', 'ulong', 'long']),
    socket: libcFunction('socket', 'int', ['int', 'int', 'int']),
    setsockopt: libcFunction('setsockopt', 'int', ['int', 'int', 'int', 'void *', 'uint']),
    bind: libcFunction('bind', 'int', ['int', 'void *', 'uint']),
    getsockname: libcFunction('getsockname', 'int', ['int', 'void *', 'void *']),
    getpeername: libcFunction('getpeername', 'int', ['int', 'void *', 'void *']),
    getsockopt: libcFunction('getsockopt', 'int', ['int', 'int', 'int', 'void *', 'void *']),
    connect: libcFunction('connect', 'int', ['int', 'void *', 'uint']),
    send: libcFunction('send', 'long', ['int', 'void *', 'size_t', 'int']),
    sendto: libcFunction('sendto', 'long', ['int', 'void *', 'size_t', 'int', 'void *', 'uint']),
    recv: libcFunction('recv', 'long', ['int', 'void *', 'size_t', 'int']),
    read: libcFunction('read', 'long', ['int', 'void *', 'size_t']),
    write: libcFunction('write', 'long', ['int', 'void *', 'size_t']),
    getpagesize: libcFunction('getpagesize', 'int', []),
    mmap: libcFunction('mmap', 'intptr_t', ['void *', 'size_t', 'int', 'int', 'int', 'long']),
    munmap: libcFunction('munmap', 'int', ['intptr_t', 'size_t']),
    recvfrom: libcFunction('recvfrom', 'long', [
      'int',
      'void *',
      'size_t',
      'int',
      'void *',
      'void *',
    ]),
    syscall: libcFunction('syscall', 'long', ['long', 'long', 'void *', 'long']),
    listen: libcFunction('listen', 'int', ['int', 'int']),
    fcntl: libcFunction('fcntl', 'int', ['int', 'int', 'long']),
    flock: libcFunction('flock', 'int', ['int', 'int']),
    pipe2: libcFunction('pipe2', 'int', ['void *', 'int']),
    waitpid: libcFunction('waitpid', 'int', ['int', 'void *', 'int']),
    memfdCreate: libcFunction('memfd_create', 'int', ['str', 'uint']),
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
  throw errnoError(readErrno(), call);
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
