/** Other encrypting tunnels in user space. Applications run on the hosts themselves, which saves these paths a veth. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { addNetns, deleteNetns } from '../../test/support/netns.ts';
import type { Tool } from '../../test/support/require-tools.ts';
import { outputOf, type Running, run, startIn, tryRun } from '../../test/support/run.ts';
import { until } from '../../test/support/until.ts';
import { versionOf } from '../support/report.ts';
import { joinByVeth, setOffloads } from '../support/wire.ts';
import type { DataPath } from './paths.ts';

/** WireGuard's default; an encrypted network of Shoal has 1,422. */
const MTU_BYTES = 1420;
const PORT = 51_820;
const START_MS = 15_000;
const LIFETIME_MS = 6 * 3_600_000;

interface End {
  readonly netns: string;
  /** The name is unique on the machine, because wireguard-go names its control socket after it. */
  readonly device: string;
  readonly underlay: string;
  readonly address: string;
}

type Start = (end: End, ...argv: string[]) => void;

interface Vpn {
  readonly tools: readonly Tool[];
  version(): string;
  connect(ends: readonly [End, End], dir: string, start: Start): Promise<void>;
}

const peerOf = (ends: readonly [End, End], end: End) => (end === ends[0] ? ends[1] : ends[0]);

async function connectWireguard(ends: readonly [End, End], dir: string, start: Start) {
  const publicKeys = new Map<End, string>();
  for (const end of ends) {
    const key = run('wg', 'genkey');
    writeFileSync(join(dir, end.device), key, { mode: 0o600 });
    publicKeys.set(end, await outputOf(['wg', 'pubkey'], { input: key }));
    start(end, 'wireguard-go', '--foreground', end.device);
  }
  for (const end of ends) {
    const { netns, device, address } = end;
    const peer = peerOf(ends, end);
    const settings = [
      ...['listen-port', String(PORT), 'private-key', join(dir, device)],
      ...['peer', publicKeys.get(peer) ?? '', 'allowed-ips', peer.address],
      ...['endpoint', `${peer.underlay}:${PORT}`],
    ];
    // `wg` deletes a socket that exists but does not listen yet.
    await until('wireguard-go listens', { timeoutMs: START_MS, pollMs: 50 }, () =>
      run('ip', 'netns', 'exec', netns, 'ss', '-xl').includes(`/${device}.sock`),
    );
    await until('wireguard-go takes its settings', { timeoutMs: START_MS, pollMs: 50 }, () =>
      tryRun('ip', 'netns', 'exec', netns, 'wg', 'set', device, ...settings),
    );
    run('ip', '-n', netns, 'address', 'add', `${address}/24`, 'dev', device);
    run('ip', '-n', netns, 'link', 'set', device, 'mtu', String(MTU_BYTES), 'up');
  }
}

async function connectNebula(ends: readonly [End, End], dir: string, start: Start) {
  const [ca, caKey] = [join(dir, 'ca.crt'), join(dir, 'ca.key')];
  run('nebula-cert', 'ca', '-name', 'bench', '-out-crt', ca, '-out-key', caKey);
  for (const end of ends) {
    const [cert, key, file] = ['crt', 'key', 'yml'].map((ending) =>
      join(dir, `${end.device}.${ending}`),
    ) as [string, string, string];
    run(
      'nebula-cert',
      ...['sign', '-ca-crt', ca, '-ca-key', caKey, '-name', end.device],
      ...['-ip', `${end.address}/24`, '-out-crt', cert, '-out-key', key],
    );
    const peer = peerOf(ends, end);
    const everything = [{ port: 'any', proto: 'any', host: 'any' }];
    const config = {
      pki: { ca, cert, key },
      static_host_map: { [peer.address]: [`${peer.underlay}:${PORT}`] },
      // The buffers have the size that nebula's example suggests.
      listen: { host: end.underlay, port: PORT, read_buffer: 10 << 20, write_buffer: 10 << 20 },
      tun: { dev: end.device, mtu: MTU_BYTES },
      firewall: { inbound: everything, outbound: everything },
      logging: { level: 'error' },
    };
    writeFileSync(file, JSON.stringify(config));
    start(end, 'nebula', '-config', file);
  }
}

/** Runs `load/floor-tunnel.c` in Node. Its arguments are the project's folder, the library, and those of the tunnel. */
const FLOOR_PROGRAM = `
  const [root, library, device, local, remote] = process.argv.slice(1);
  const koffi = require(require.resolve('koffi', { paths: [root] }));
  const errno = koffi.load(library).func('int run_tunnel(str, str, str, int)')(device, local, remote, ${PORT});
  throw new Error('the tunnel did not start: errno ' + errno);`;
/** A super-frame and its header must fit into one UDP send. */
const FLOOR_GSO_BYTES = 63_000;

async function connectFloor(ends: readonly [End, End], dir: string, start: Start) {
  const [root, library] = [packageRoot(), join(dir, 'floor.so')];
  run('cc', '-O2', '-fPIC', '-shared', join(root, 'bench/load/floor-tunnel.c'), '-o', library);
  for (const end of ends) {
    const { netns, device, address, underlay } = end;
    const program = [process.execPath, '-e', FLOOR_PROGRAM, root, library];
    // Shoal's data process has this priority.
    start(end, 'nice', '-n', '-10', ...program, device, underlay, peerOf(ends, end).underlay);
    await until('the floor tunnel has its device', { timeoutMs: START_MS, pollMs: 50 }, () =>
      tryRun('ip', '-n', netns, 'address', 'add', `${address}/24`, 'dev', device),
    );
    const sizes = ['mtu', String(MTU_BYTES), 'gso_max_size', String(FLOOR_GSO_BYTES)];
    run('ip', '-n', netns, 'link', 'set', device, ...sizes, 'up');
  }
}

export const VPNS = {
  'wireguard-go': {
    tools: ['wireguard-go', 'wg', 'ping'],
    version: () => versionOf('wireguard-go', '--version'),
    connect: connectWireguard,
  },
  nebula: {
    tools: ['nebula', 'nebula-cert', 'ping'],
    version: () => versionOf('nebula', '-version'),
    connect: connectNebula,
  },
  floor: {
    tools: ['cc', 'ping'],
    version: () => `on OpenSSL ${process.versions.openssl}`,
    connect: connectFloor,
  },
} as const satisfies Readonly<Record<string, Vpn>>;
export type VpnName = keyof typeof VPNS;

export const isVpn = (name: string): name is VpnName => Object.hasOwn(VPNS, name);

export async function vpnPath(prefix: string, name: VpnName, parent: string): Promise<DataPath> {
  const endOf = (number: number): End => ({
    netns: `${prefix}-${number}`,
    device: `${prefix}-${number}`,
    underlay: `10.95.0.${number}`,
    address: `10.96.0.${number}`,
  });
  const [client, server] = [endOf(1), endOf(2)];
  const hosts = [client.netns, server.netns];
  const daemons: Running[] = [];
  const close = async () => {
    for (const { child } of daemons) child.kill('SIGTERM');
    await Promise.allSettled(daemons.map(({ done }) => done));
    hosts.forEach(deleteNetns);
  };
  let failure: Error | undefined;
  const start: Start = ({ netns }, ...argv) => {
    const daemon = startIn(netns, LIFETIME_MS, ...argv);
    daemon.done.catch((error: Error) => {
      failure ??= error;
    });
    daemons.push(daemon);
  };
  try {
    for (const name of hosts) addNetns(name);
    joinByVeth(
      { netns: client.netns, device: 'eth0', address: `${client.underlay}/24` },
      { netns: server.netns, device: 'eth0', address: `${server.underlay}/24` },
    );
    const dir = join(parent, prefix);
    mkdirSync(dir);
    await VPNS[name].connect([client, server], dir, start);
    const onClient = ['netns', 'exec', client.netns];
    await until(`${name} carries a ping`, { timeoutMs: START_MS, pollMs: 50 }, () =>
      tryRun('ip', ...onClient, 'ping', '-c1', '-W1', server.address),
    );
    const features = run('ip', ...onClient, 'ethtool', '-k', client.device);
    const offloads = /^tcp-segmentation-offload: on/m.test(features) ? 'with' : 'without';
    return {
      name,
      title: name,
      version: `${VPNS[name].version()} ${offloads} offloads`,
      client: client.netns,
      server: server.netns,
      serverAddress: server.address,
      hosts,
      setWire: (mode, gro) => {
        for (const netns of hosts) setOffloads(netns, 'eth0', mode, gro);
      },
      close,
    };
  } catch (error) {
    const cause = failure ?? error;
    await close();
    throw cause;
  }
}
