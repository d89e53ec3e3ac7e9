import { closeSync } from 'node:fs';
import { release } from 'node:os';
import type { Test } from 'tap';
import { filterProgramId, getLink, withNetlink } from '../../src/dataplane/io/index.ts';
import { createMap } from '../../src/dataplane/kernel/io/bpf.ts';
import { Programs } from '../../src/dataplane/kernel/io/programs.ts';
import { encode, indexKey, MAPS } from '../../src/dataplane/kernel/wire/layout.ts';

/** Why this machine cannot run the kernel path, for tap's `skip`. A rejected program is a failure, not a reason. */
export function skipWithoutBpf(): string | false {
  const [major = 0, minor = 0] = release().split('.').map(Number);
  if (major * 100 + minor < 517) return 'the kernel path needs Linux 5.17';
  try {
    closeSync(createMap('test', MAPS.sockets));
    return false;
  } catch (error) {
    return `the kernel path needs eBPF (${(error as Error).message})`;
  }
}

/** An eBPF instruction (RFC 9669 §3.1). */
export function instruction(opcode: number, { to = 0, from = 0, offset = 0, value = 0 } = {}) {
  const bytes = Buffer.of(opcode, (from << 4) | to, 0, 0, 0, 0, 0, 0);
  bytes.writeInt16LE(offset, 2);
  bytes.writeInt32LE(value, 4);
  return bytes;
}

export const OPCODES = {
  add: 0x07,
  set: 0xb7,
  set64: 0x18,
  atomicAdd: 0xdb,
  jump: 0x05,
  copy: 0xbf,
  load32: 0x61,
  store32: 0x62,
  store64: 0x7a,
  skipUnlessEqual: 0x55,
  call: 0x85,
  exit: 0x95,
} as const;

const SKB_SET_TUNNEL_KEY = 21;

/**
 * Prepends instructions that give each packet tunnel metadata, as the vxlan device does.
 *
 * @param sender An IPv4 address. It is written as `local_ipv4` (Linux 5.19), and a receiver reads it as `remote_ipv4`.
 */
export function withTunnelKey(code: Buffer, { vni = 0, sender = 0, flags = 0 }): Buffer {
  return Buffer.concat([
    ...[-8, -16, -24, -32, -40, -48].map((offset) =>
      instruction(OPCODES.store64, { to: 10, offset }),
    ),
    instruction(OPCODES.store32, { to: 10, offset: -48, value: vni }),
    instruction(OPCODES.store32, { to: 10, offset: -20, value: sender }),
    instruction(OPCODES.copy, { to: 6, from: 1 }),
    instruction(OPCODES.copy, { to: 2, from: 10 }),
    instruction(OPCODES.add, { to: 2, value: -48 }),
    instruction(OPCODES.set, { to: 3, value: sender === 0 ? 28 : 44 }),
    instruction(OPCODES.set, { to: 4, value: flags }),
    instruction(OPCODES.call, { value: SKB_SET_TUNNEL_KEY }),
    instruction(OPCODES.copy, { to: 1, from: 6 }),
    code,
  ]);
}

async function adoptPrograms(netns: string): Promise<Programs> {
  const id = await withNetlink(netns, async (netlink) =>
    filterProgramId(netlink, (await getLink(netlink, 'shoal-vxlan')).index),
  );
  return new Programs(id);
}

/** Makes the kernel path in a namespace fail at its next new endpoint. @returns A function that makes room again. */
export async function fillEndpoints(netns: string): Promise<() => void> {
  const programs = await adoptPrograms(netns);
  const { endpoints } = programs.maps;
  const keyOf = (mac: number) => encode('endpoint_key', { mac });
  let count = 0;
  try {
    for (; ; count++) endpoints.set(keyOf(count), encode('endpoint', {}));
  } catch {
    // The map is full.
  }
  return () => {
    while (count > 0) endpoints.delete(keyOf(--count));
    programs.close();
  };
}

/**
 * Makes the programs in a namespace work as on a kernel without the flags for decapsulation, until the test ends.
 *
 * @returns A function that does it again: the agent rewrites its settings now and then.
 */
export async function clearDecapsulationFlags(t: Test, netns: string): Promise<() => void> {
  const programs = await adoptPrograms(netns);
  const { settings } = programs.maps;
  const original = settings.get(indexKey(0)) as Buffer;
  t.teardown(() => {
    settings.set(indexKey(0), original);
    programs.close();
  });
  // The flags are the last field.
  const clear = () => settings.set(indexKey(0), Buffer.from(original).fill(0, original.length - 2));
  clear();
  return clear;
}
