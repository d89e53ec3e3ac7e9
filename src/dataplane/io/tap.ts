import { closeSync } from 'node:fs';
import { assert } from '../../base/assert.ts';
import { inNetnsOrHere } from './netns.ts';
import {
  calls,
  check,
  configured,
  encodeIfreq,
  IFNAMSIZ,
  int32,
  isErrno,
  O_CLOEXEC,
  O_NONBLOCK,
  O_RDWR,
} from './sys.ts';

// linux/if_tun.h
const TUNSETIFF = 0x4004_54ca;
const TUNSETPERSIST = 0x4004_54cb;
const TUNSETOWNER = 0x4004_54cc;
const TUNSETOFFLOAD = 0x4004_54d0;
const TUNSETVNETHDRSZ = 0x4004_54d8;
const TUNSETIFINDEX = 0x4004_54da;

const IFF_TUN = 0x0001;
const IFF_TAP = 0x0002;
const IFF_NO_PI = 0x1000;
const IFF_VNET_HDR = 0x4000;

const TUN_F_CSUM = 0x01;
const TUN_F_TSO4 = 0x02;
const TUN_F_TSO6 = 0x04;
const TUN_F_USO4 = 0x20;
const TUN_F_USO6 = 0x40;

/** Size of the virtio-net header before every frame, virtio 1.2 §5.1.6, without `num_buffers`. */
export const VNET_HEADER_BYTES = 10;

export interface TapOptions {
  /** Namespace file; `undefined`: the caller's own namespace. */
  readonly netns?: string | undefined;
  /** Interface name, 1 to 15 bytes. */
  readonly name: string;
  /** Interface index of a new TAP. Default: the kernel chooses it. */
  readonly index?: number | undefined;
  /** Receive super-frames (TSO, USO) and partial checksums from the kernel. */
  readonly offloads: boolean;
  /** Keep the TAP when its descriptor is closed, as during a restart of the agent. */
  readonly persist: boolean;
}

/**
 * Creates a TAP device in a namespace, or opens an existing persistent one. Every frame has a
 * virtio-net header of `VNET_HEADER_BYTES`.
 *
 * @returns A non-blocking file descriptor, owned by the caller.
 * @throws SysError NETNS_NOT_FOUND, NETNS_INVALID; SYS_CALL_FAILED with `EBUSY` (in use by another
 *   process), `EINVAL` (the link exists and is no TAP with these options), `EPERM`, `ENOENT` (no tun
 *   driver).
 */
export function openTap(options: TapOptions): number {
  const nameBytes = Buffer.byteLength(options.name);
  assert(nameBytes > 0 && nameBytes < IFNAMSIZ, 'the interface name fits ifreq');
  const configure = (fd: number) => {
    check(calls().ioctlPointer(fd, TUNSETVNETHDRSZ, int32(VNET_HEADER_BYTES)), 'TUNSETVNETHDRSZ');
    setOffloads(fd, options.offloads);
    setTapPersistence(fd, options.persist);
  };
  return inNetnsOrHere(options.netns, () => openDevice(options, IFF_TAP | IFF_VNET_HDR, configure));
}

function openDevice(
  { name, index }: Pick<TapOptions, 'name' | 'index'>,
  flags: number,
  configure: (fd: number) => void,
): number {
  const c = calls();
  const path = '/dev/net/tun';
  const opened = check(c.open(path, O_RDWR | O_NONBLOCK | O_CLOEXEC), `open ${path}`);
  return configured(opened, (fd) => {
    if (index !== undefined)
      check(c.ioctlPointer(fd, TUNSETIFINDEX, int32(index)), 'TUNSETIFINDEX');
    check(c.ioctlPointer(fd, TUNSETIFF, encodeIfreq(name, flags | IFF_NO_PI)), `TUNSETIFF ${name}`);
    configure(fd);
  });
}

/** Creates a TAP, or a TUN for `ip`, without offloads or virtio-net headers. It ends with the descriptor. */
export function openPlainTap(name: string, framing: 'ethernet' | 'ip'): number {
  return openDevice({ name }, framing === 'ip' ? IFF_TUN : IFF_TAP, () => {});
}

/** Creates a persistent TAP for a hypervisor. It belongs to root, because any user can open a TAP without an owner. */
export function createGuestTap(name: string): void {
  const configure = (fd: number) => {
    check(calls().ioctlValue(fd, TUNSETOWNER, 0), 'TUNSETOWNER');
    setTapPersistence(fd, true);
  };
  closeSync(openDevice({ name }, IFF_TAP | IFF_VNET_HDR, configure));
}

function setOffloads(fd: number, offloads: boolean): void {
  const set = (flags: number) =>
    check(calls().ioctlValue(fd, TUNSETOFFLOAD, offloads ? flags : 0), 'TUNSETOFFLOAD');
  const tcp = TUN_F_CSUM | TUN_F_TSO4 | TUN_F_TSO6;
  try {
    set(tcp | TUN_F_USO4 | TUN_F_USO6);
  } catch (error) {
    // USO on TAP devices requires Linux 6.2.
    if (!isErrno(error, 'EINVAL')) throw error;
    set(tcp);
  }
}

/** Sets whether the TAP remains when its last descriptor is closed. */
export function setTapPersistence(fd: number, persist: boolean): void {
  check(calls().ioctlValue(fd, TUNSETPERSIST, persist ? 1 : 0), 'TUNSETPERSIST');
}
