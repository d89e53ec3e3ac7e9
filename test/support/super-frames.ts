import { fc } from './properties.ts';

export const VNET_BYTES = 10;
export const VXLAN_BYTES = 8;
export const TCP = 6;
export const UDP = 17;
export const FIN = 0x01;
export const PSH = 0x08;
export const ACK = 0x10;
export const CWR = 0x80;

/** Reference implementation of RFC 1071. */
export function naiveSum(bytes: Uint8Array, seed = 0): number {
  let sum = seed;
  for (let i = 0; i < bytes.length; i += 2) {
    sum += (bytes[i]! << 8) | (bytes[i + 1] ?? 0);
    if (sum > 0xffff) sum = (sum & 0xffff) + 1;
  }
  return sum;
}

export interface Frame {
  readonly ipv6: boolean;
  readonly tagged: boolean;
  readonly protocol: typeof TCP | typeof UDP;
  readonly options: number;
  readonly flags: number;
  readonly id: number;
  readonly sequence: number;
  readonly gsoSize: number;
  readonly payload: Uint8Array;
}

export const frames = fc.record({
  ipv6: fc.boolean(),
  tagged: fc.boolean(),
  protocol: fc.constantFrom<typeof TCP | typeof UDP>(TCP, UDP),
  options: fc.constantFrom(0, 12, 40),
  flags: fc.constantFrom(ACK, ACK | PSH, ACK | PSH | FIN, ACK | CWR),
  id: fc.nat(0xffff),
  sequence: fc.nat(0xffff_ffff),
  gsoSize: fc.integer({ min: 8, max: 1460 }),
  payload: fc.integer({ min: 1, max: 20_000 }).chain((length) =>
    fc.nat(0xffff_ffff).map((seed) => {
      let state = seed | 1;
      return Uint8Array.from({ length }, () => {
        state = (Math.imul(state, 1664525) + 1013904223) >>> 0;
        return state >>> 24;
      });
    }),
  ),
});

export const l3Of = (frame: { readonly tagged: boolean }) => (frame.tagged ? 18 : 14);

export function pseudoSum(packet: Buffer, ipv6: boolean, protocol: number, length: number): number {
  const addresses = ipv6 ? packet.subarray(8, 40) : packet.subarray(12, 20);
  return naiveSum(Buffer.from([0, protocol, length >> 8, length & 0xff]), naiveSum(addresses));
}

/** A super-frame with virtio-net header, as the kernel writes it to a TAP. */
export function superFrame(frame: Frame): Buffer {
  const l4Header = frame.protocol === TCP ? 20 + frame.options : 8;
  const ethernet = Buffer.alloc(l3Of(frame));
  ethernet.set([2, 0, 0, 0, 0, 2, 2, 0, 0, 0, 0, 1]);
  if (frame.tagged) ethernet.writeUInt32BE(0x8100_0007, 12);
  ethernet.writeUInt16BE(frame.ipv6 ? 0x86dd : 0x0800, ethernet.length - 2);

  const l4Bytes = l4Header + frame.payload.length;
  const ip = Buffer.alloc(frame.ipv6 ? 40 : 20);
  if (frame.ipv6) {
    ip.writeUInt32BE(0x6001_2345, 0);
    ip.writeUInt16BE(l4Bytes, 4);
    ip.set([frame.protocol, 64], 6);
    for (let i = 8; i < 40; i += 1) ip[i] = i * 7;
  } else {
    ip.set([0x45, 0], 0);
    ip.writeUInt16BE(20 + l4Bytes, 2);
    ip.writeUInt16BE(frame.id, 4);
    ip.writeUInt16BE(0x4000, 6);
    ip.set([64, frame.protocol, 0, 0, 10, 0, 0, 1, 10, 0, 0, 2], 8);
    ip.writeUInt16BE(~naiveSum(ip) & 0xffff, 10);
  }

  const l4 = Buffer.alloc(l4Header);
  l4.writeUInt16BE(40_000, 0);
  l4.writeUInt16BE(5201, 2);
  const pseudo = pseudoSum(ip, frame.ipv6, frame.protocol, l4Bytes);
  if (frame.protocol === TCP) {
    l4.writeUInt32BE(frame.sequence, 4);
    l4.writeUInt32BE(0xdead_beef, 8);
    l4[12] = (l4Header / 4) << 4;
    l4[13] = frame.flags;
    l4.writeUInt16BE(500, 14);
    for (let i = 20; i < l4Header; i += 1) l4[i] = i;
    l4.writeUInt16BE(pseudo, 16);
  } else {
    l4.writeUInt16BE(l4Bytes, 4);
    l4.writeUInt16BE(pseudo, 6);
  }

  const vnet = Buffer.alloc(VNET_BYTES);
  vnet[0] = 1;
  const isSuper = frame.payload.length > frame.gsoSize;
  if (isSuper) vnet[1] = frame.protocol === UDP ? 5 : frame.ipv6 ? 4 : 1;
  vnet.writeUInt16LE(ethernet.length + ip.length + l4Header, 2);
  vnet.writeUInt16LE(isSuper ? frame.gsoSize : 0, 4);
  vnet.writeUInt16LE(ethernet.length + ip.length, 6);
  vnet.writeUInt16LE(frame.protocol === TCP ? 16 : 6, 8);
  return Buffer.concat([vnet, ethernet, ip, l4, frame.payload]);
}
