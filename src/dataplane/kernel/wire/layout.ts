/** Keys and values of the maps: the twin of ../bpf/layout.h, which describes the fields. */

/** Part of each map's name. Increase it when a layout or a meaning changes: other versions are not adopted. */
export const LAYOUT_VERSION = 1;

export const CONSTANTS = {
  SETTING_BYPASS: 1,
  SETTING_DECAP_IPV6: 2,
  SETTING_DECAP_GSO: 4,
  SETTING_HANDOVER: 8,
  IS_LOCAL: 1,
  IS_ON_HOST: 2,
  IS_TRUSTED: 4,
  IS_INGRESS: 8,
  SEND_DIRECT: 16,
  SEND_BY_DEVICE: 32,
  SOURCE_PORT_MIN: 0xf000,
} as const;

export const FIELD_BYTES = {
  u16: 2,
  u32: 4,
  u64: 8,
  be16: 2,
  be32: 4,
  mac: 6,
  address: 16,
} as const;
type FieldType = keyof typeof FIELD_BYTES;

/** No struct has padding. */
export const STRUCTS = {
  address: { words: 'address' },
  mac: { words: 'mac' },
  settings: {
    owner: 'u32',
    device: 'u32',
    checked: 'u64',
    udp_port: 'be16',
    agent_port4: 'u16',
    agent_port6: 'u16',
    flags: 'u16',
  },
  port: { vni: 'u32', veth: 'u32', tap: 'u32', mtu: 'u32', mac: 'mac', flags: 'u16' },
  endpoint_key: { vni: 'u32', mac: 'mac', zero: 'u16' },
  endpoint: {
    ifindex: 'u32',
    mtu: 'u32',
    vtep: 'address',
    source: 'be32',
    next_hop: 'be32',
    udp_port: 'be16',
    flags: 'u16',
  },
  neighbor_key: { vni: 'u32', address: 'address' },
  vip_pair: { vni: 'u32', backend: 'be32', client: 'be32' },
  counters: {
    tx_frames: 'u64',
    tx_bytes: 'u64',
    tx_datagrams: 'u64',
    rx_frames: 'u64',
    rx_bytes: 'u64',
    rx_datagrams: 'u64',
    local_frames: 'u64',
    local_bytes: 'u64',
    arp_replies: 'u64',
    advertisements: 'u64',
    punts: 'u64',
    drops: 'u64',
  },
  fragment: { packet: 'u32', hash: 'u32' },
} as const satisfies Record<string, Record<string, FieldType>>;

type Structs = typeof STRUCTS;

/** Addresses are four words; MACs are 48-bit numbers. */
export type Fields<Name extends keyof Structs> = {
  readonly [Field in keyof Structs[Name]]: Structs[Name][Field] extends 'address'
    ? readonly number[]
    : number;
};

export function sizeOf(name: keyof Structs): number {
  return Object.values<FieldType>(STRUCTS[name]).reduce((sum, type) => sum + FIELD_BYTES[type], 0);
}

/** Missing fields are zero. */
export function encode<Name extends Exclude<keyof Structs, 'counters'>>(
  name: Name,
  fields: Partial<Fields<Name>>,
): Buffer {
  const bytes = Buffer.alloc(sizeOf(name));
  let at = 0;
  for (const [field, type] of Object.entries<FieldType>(STRUCTS[name])) {
    const value = (fields as Record<string, number | readonly number[]>)[field] ?? [];
    if (typeof value !== 'number')
      for (const [i, word] of value.entries()) bytes.writeInt32BE(word | 0, at + i * 4);
    else if (type === 'be32') bytes.writeInt32BE(value | 0, at);
    else if (type === 'be16' || type === 'mac') bytes.writeUIntBE(value, at, FIELD_BYTES[type]);
    else bytes.writeUIntLE(value, at, FIELD_BYTES[type]);
    at += FIELD_BYTES[type];
  }
  return bytes;
}

/** The key of an array, or an interface index. */
export const indexKey = (index: number): Buffer => Buffer.from(Uint32Array.of(index).buffer);

/** The value in maps that are sets. */
export const PRESENT = Buffer.of(1);

export type KernelCounters = Fields<'counters'>;

/** Sums over all CPUs. @param baseline Subtracted. */
export function decodeCounters(perCpu: Buffer, baseline?: KernelCounters): KernelCounters {
  const names = Object.keys(STRUCTS.counters) as (keyof KernelCounters)[];
  const sums = names.map((name, i) => {
    let sum = 0;
    for (let at = i * 8; at < perCpu.length; at += names.length * 8)
      sum += Number(perCpu.readBigUInt64LE(at));
    return [name, sum - (baseline?.[name] ?? 0)];
  });
  return Object.fromEntries(sums);
}

export interface MapShape {
  readonly type: 'hash' | 'array' | 'per-cpu' | 'sockets';
  readonly keyBytes: number;
  readonly valueBytes: number;
  readonly entriesMax: number;
}

const shape = (
  type: MapShape['type'],
  keyBytes: number,
  valueBytes: number,
  entriesMax: number,
): MapShape => ({ type, keyBytes, valueBytes, entriesMax });

/** The sizes follow the limits of the packet thread's tables. */
export const MAPS = {
  settings: shape('array', 4, sizeOf('settings'), 1),
  ports: shape('hash', 4, sizeOf('port'), 8192),
  endpoints: shape('hash', sizeOf('endpoint_key'), sizeOf('endpoint'), 65_536),
  neighbors: shape('hash', sizeOf('neighbor_key'), sizeOf('mac'), 131_072),
  /** This node's underlay addresses. */
  addresses: shape('hash', sizeOf('address'), 1, 1024),
  /** Interfaces that have a receive program. */
  underlays: shape('hash', 4, 1, 8192),
  vip_pairs: shape('hash', sizeOf('vip_pair'), 1, 65_536),
  /** The packet thread's sockets: IPv4, IPv6. */
  sockets: shape('sockets', 4, 4, 2),
  counters: shape('per-cpu', 4, sizeOf('counters'), 1),
  fragments: shape('per-cpu', 4, sizeOf('fragment'), 1),
} as const;

export type MapName = keyof typeof MAPS;
