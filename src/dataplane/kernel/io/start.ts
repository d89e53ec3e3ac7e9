import { createHash } from 'node:crypto';
import { closeSync } from 'node:fs';
import type { Server } from 'node:net';
import {
  duplicate,
  filterProgramId,
  findLink,
  isErrno,
  type Netlink,
  portTaken,
  withNetlink,
} from '../../io/index.ts';
import { BYTECODE } from '../wire/bytecode.ts';
import { indexKey } from '../wire/layout.ts';
import {
  attachAndBringUp,
  BALANCER_NAME,
  DEVICE_NAME,
  ensureVxlanDevice,
  lockKernelPath,
  openBalancer,
  removeDevices,
} from './devices.ts';
import { Programs } from './programs.ts';

/** Descriptors of an earlier process: `Programs.loaded`, and `UPCALL_TAP` if it still has that open. */
export type Inherited = Readonly<Record<string, number>>;

export const UPCALL_TAP = 'upcall TAP';

export interface Started {
  readonly lock: Server;
  readonly programs: Programs;
  /** The programs send their upcalls on this TAP. */
  readonly balancer: { readonly fd: number; readonly index: number };
  readonly settings: { readonly owner: number; readonly device: number; readonly udp_port: number };
}

export interface StartOptions {
  readonly nodeId: string;
  readonly udpPort: number;
  readonly flowsMax: number;
  /** They are copied. */
  readonly inherited: Inherited;
}

/**
 * Loads the programs and raises the vxlan device. The device of an earlier process of this node is adopted with its maps.
 *
 * @throws With a reason for users; SwarmError SWARM_PORT_TAKEN.
 */
export async function start(options: StartOptions): Promise<Started> {
  const { nodeId, udpPort, inherited } = options;
  const lock = await lockKernelPath();
  if (lock === undefined) throw new Error('another agent in this network namespace uses it');
  const owner = createHash('sha256').update(`${nodeId} ${udpPort}`).digest().readUInt32LE();
  let programs: Programs | undefined;
  let fd: number | undefined;
  try {
    return await withNetlink(undefined, async (netlink) => {
      programs = await load(netlink, owner, options);
      const device = await ensureVxlanDevice(netlink, udpPort, programs.fds.from_device);
      const upcallFd = inherited[UPCALL_TAP];
      fd = upcallFd === undefined ? openBalancer() : duplicate(upcallFd);
      const index = await attachAndBringUp(netlink, BALANCER_NAME, programs.fds.from_balancer);
      return {
        lock,
        programs,
        balancer: { fd, index },
        settings: { owner, device, udp_port: udpPort },
      };
    });
  } catch (error) {
    if (fd !== undefined) closeSync(fd);
    programs?.close();
    lock.close();
    throw isErrno(error, 'EADDRINUSE') ? portTaken(udpPort, error) : error;
  }
}

async function load(
  netlink: Netlink,
  owner: number,
  { udpPort, flowsMax, inherited }: StartOptions,
): Promise<Programs> {
  const device = await findLink(netlink, DEVICE_NAME);
  const predecessor = device && (await filterProgramId(netlink, device.index));
  const programs = new Programs(predecessor, inherited, BYTECODE, flowsMax);
  // The owner is the first field of the settings, and is 0 in new maps.
  const earlierOwner = programs.maps.settings.get(indexKey(0))?.readUInt32LE() || owner;
  if (device === undefined || (earlierOwner === owner && device.udpPort === udpPort))
    return programs;
  // Endpoints of another swarm must not reach networks that have their VNIs.
  programs.close();
  await removeDevices(netlink);
  return new Programs(undefined, {}, BYTECODE, flowsMax);
}
