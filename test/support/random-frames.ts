import type { Prng } from '../../src/base/prng.ts';
import { arp, bytes, ethernet, icmpv6, ip6, ipv4, ipv6, solicitation, udp } from './frames.ts';

export interface Station {
  readonly mac: string;
  readonly ip: string;
  readonly ip6: string;
}

export const pick = <Item>(prng: Prng, items: readonly Item[]) =>
  items[prng.nextBelow(items.length)] as Item;

/** Flips a bit of the first bytes, or cuts the end off. */
export function damage(prng: Prng, frame: Buffer, headBytes: number, lengthMin: number): Buffer {
  if (prng.chance(0.3)) return frame.subarray(0, lengthMin + prng.nextBelow(headBytes));
  const copy = Buffer.from(frame);
  const at = prng.nextBelow(Math.min(headBytes, copy.length));
  copy.writeUInt8(copy.readUInt8(at) ^ (1 << prng.nextBelow(8)), at);
  return copy;
}

/** A frame for comparing the data paths: mostly valid; some spoofed, oversized for an MTU of 1450, or damaged. */
export function randomFrame(prng: Prng, from: Station, stations: readonly Station[]): Buffer {
  const claimed = () => (prng.chance(0.9) ? from : pick(prng, stations));
  const to = pick(prng, stations);
  const data = Buffer.alloc(
    pick(prng, [0, 1, 64, 700, 1402, 1403, 1422, 1423, 1430]),
    prng.nextBelow(256),
  );
  const datagram = udp(1 + prng.nextBelow(65_535), 9, data);
  const v4 = { source: claimed().ip, destination: to.ip, dontFragment: prng.chance(0.5) };
  const v6 = { source: claimed().ip6, destination: to.ip6 };
  const segment = Buffer.concat([bytes('1000 0009 00000001 00000001 5010 ffff 0000 0000'), data]);
  const [etherType, payload] = pick<[number, Buffer]>(prng, [
    [0x0800, ipv4({ ...v4, protocol: 17 }, datagram)],
    [0x0800, ipv4({ ...v4, protocol: 6 }, segment)],
    [0x0800, ipv4({ ...v4, protocol: 1 }, bytes('0303 fcfc 00000000'))],
    [
      0x0800,
      ipv4({ ...v4, protocol: 17, fragmentWord: pick(prng, [0x2000, 0x2010, 0x10]) }, datagram),
    ],
    [0x86dd, ipv6({ ...v6, next: 17 }, datagram)],
    [0x86dd, ipv6({ ...v6, next: 6 }, segment)],
    [0x86dd, ipv6({ ...v6, next: 44 }, Buffer.concat([bytes('1100 0001 00000007'), datagram]))],
    [
      0x86dd,
      solicitation(
        prng.chance(0.1) ? '::' : v6.source,
        to.ip6,
        prng.chance(0.8) ? from.mac : undefined,
      ),
    ],
    [
      0x86dd,
      icmpv6(
        { ...v6, hopLimit: 255 },
        Buffer.concat([bytes('8800 0000 60000000'), ip6(claimed().ip6)]),
      ),
    ],
    [0x0806, arp(pick(prng, [1, 1, 2]), { mac: claimed().mac, ip: v4.source }, to)],
    [0x8100, Buffer.concat([bytes('0005 0800'), ipv4({ ...v4, protocol: 17 }, datagram)])],
    [0x88b5, datagram],
  ]);
  const frame = ethernet(
    prng.chance(0.1) ? 'ff:ff:ff:ff:ff:ff' : to.mac,
    claimed().mac,
    etherType,
    payload,
  );
  return prng.chance(0.25) ? damage(prng, frame, 64, 20) : frame;
}
