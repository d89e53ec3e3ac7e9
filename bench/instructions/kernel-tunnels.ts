/** The kernel's own encrypting tunnels. They need modules that the host may lack, so they run in a guest. */
import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { outputOf, run } from '../../test/support/run.ts';
import { type DataPath, kernelVxlan } from '../overlay/paths.ts';

/** The first host has the address 1 in each subnet, and the second host 2. */
const ENDS = [
  [1, 2],
  [2, 1],
] as const;
const IPSEC_MTU = '1424';
const WIREGUARD_MTU = '1440';
const WIREGUARD_PORT = '51820';

const ip = (netns: string, command: string) => run('ip', '-n', netns, ...command.split(' '));

/** VXLAN in ESP as on Docker's encrypted overlays: transport mode, AES-128-GCM and an 8-byte tag. */
export function ipsecVxlan(prefix: string): DataPath {
  const path = kernelVxlan(prefix);
  const cipher = `aead rfc4106(gcm(aes)) 0x${randomBytes(20).toString('hex')} 64`;
  const flowOf = (from: number, to: number) => `src 10.91.0.${from} dst 10.91.0.${to}`;
  for (const [own, peer] of ENDS) {
    const host = own === 1 ? path.clientHost : path.serverHost;
    for (const [from, to] of ENDS)
      ip(host, `xfrm state add ${flowOf(from, to)} proto esp spi ${4096 + from} ${cipher}`);
    ip(host, `xfrm policy add ${flowOf(own, peer)} proto udp dport 4789 dir out tmpl proto esp`);
    ip(own === 1 ? path.client : path.server, `link set eth0 mtu ${IPSEC_MTU}`);
  }
  return {
    ...path,
    verify: async () => {
      if (!/oseq 0x0*[1-9a-f]/.test(ip(path.clientHost, 'xfrm state')))
        throw new Error('no packet was encrypted with ESP');
    },
  };
}

/** Each host routes its application's veth into WireGuard, without VXLAN or a bridge. */
export async function routedWireguard(prefix: string, dir: string): Promise<DataPath> {
  const path = kernelVxlan(prefix);
  const keys = ENDS.map(() => run('wg', 'genkey'));
  for (const [own, peer] of ENDS) {
    const [host, app] = own === 1 ? [path.clientHost, path.client] : [path.serverHost, path.server];
    const onHost = (...argv: string[]) => run('ip', 'netns', 'exec', host, ...argv);
    const keyFile = join(dir, `${host}.key`);
    writeFileSync(keyFile, keys[own - 1] ?? '', { mode: 0o600 });
    for (const link of ['vx0', 'br0']) ip(host, `link del ${link}`);
    ip(host, `link add wg0 mtu ${WIREGUARD_MTU} up type wireguard`);
    onHost(
      ...['wg', 'set', 'wg0', 'listen-port', WIREGUARD_PORT, 'private-key', keyFile],
      ...['peer', await outputOf(['wg', 'pubkey'], { input: keys[peer - 1] ?? '' })],
      ...['allowed-ips', `10.92.0.${peer}`, 'endpoint', `10.91.0.${peer}:${WIREGUARD_PORT}`],
    );
    onHost('sysctl', '-qw', 'net.ipv4.ip_forward=1');
    ip(host, 'address add 10.92.0.254/24 dev app0');
    ip(host, `route add 10.92.0.${peer} dev wg0`);
    ip(app, `link set eth0 mtu ${WIREGUARD_MTU}`);
    ip(app, `route add 10.92.0.${peer} via 10.92.0.254`);
  }
  return path;
}
