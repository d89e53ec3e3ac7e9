import { run } from '../../test/support/run.ts';

/**
 * How the veth between two hosts treats large packets.
 *
 * `wire`: segmentation offloads off at both ends, so each datagram crosses as one frame, as on a NIC without tunnel
 * offload. `pass-through`: super-frames of 64 KiB cross whole, which favours a path that never segments.
 */
export type WireMode = 'wire' | 'pass-through';

/** Receive aggregation: NIC drivers have it on, a veth has it off by default. */
export type Gro = 'on' | 'off';

/** @throws Error if the kernel cannot set one of the offloads. */
export function setOffloads(netns: string, device: string, mode: WireMode, gro: Gro): void {
  const value = mode === 'wire' ? 'off' : 'on';
  const features = ['tso', value, 'gso', value, 'tx-udp-segmentation', value, 'gro', gro];
  run('nsenter', `--net=/run/netns/${netns}`, '--', 'ethtool', '-K', device, ...features);
}

interface VethEnd {
  readonly netns: string;
  readonly device: string;
  readonly address?: string;
  readonly mtu?: number;
}

/** Creates a veth between two namespaces and brings both ends up. */
export function joinByVeth(a: VethEnd, b: VethEnd): void {
  const peer = ['peer', 'name', b.device, 'netns', b.netns];
  run('ip', 'link', 'add', a.device, 'netns', a.netns, 'type', 'veth', ...peer);
  for (const { netns, device, mtu, address } of [a, b]) {
    if (mtu !== undefined) run('ip', '-n', netns, 'link', 'set', device, 'mtu', String(mtu));
    if (address !== undefined) run('ip', '-n', netns, 'address', 'add', address, 'dev', device);
    run('ip', '-n', netns, 'link', 'set', device, 'up');
  }
}
