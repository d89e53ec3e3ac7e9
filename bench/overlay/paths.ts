import { addNetns, deleteNetns } from '../../test/support/netns.ts';
import { run } from '../../test/support/run.ts';
import { setBridgeNetfilter } from '../support/netfilter.ts';
import { loadNftRules } from '../support/policy-rules.ts';
import { type Gro, joinByVeth, setOffloads, type WireMode } from '../support/wire.ts';
import { addLanDevice, LAN } from './lan.ts';

/** A network path between an application on each of two hosts. */
export interface DataPath {
  readonly name: string;
  readonly title: string;
  /** The version of another program that carries the packets. */
  readonly version?: string;
  /** Network namespaces. */
  readonly client: string;
  readonly server: string;
  readonly serverAddress: string;
  /** The namespaces in which the path's own processes run: the client's host, the server's, and any others. */
  readonly hosts: readonly string[];
  setWire(mode: WireMode, gro: Gro): void;
  /** Rejects if the packets no longer take the route that the path is named after. */
  verify?(): Promise<void>;
  /** Attaches a further namespace at the server's host. */
  attach?(netns: string): Promise<unknown> | undefined;
  close(): Promise<void> | void;
}

/** Applications directly on the ends of the veth: the limit of the wire. */
export function bareVeth(prefix: string): DataPath {
  const [client, server] = [`${prefix}-bc`, `${prefix}-bs`];
  for (const name of [client, server]) addNetns(name);
  joinByVeth(
    { netns: client, device: 'eth0', address: '10.90.0.1/24' },
    { netns: server, device: 'eth0', address: '10.90.0.2/24' },
  );
  return {
    name: 'veth',
    title: 'bare veth',
    client,
    server,
    serverAddress: '10.90.0.2',
    hosts: [],
    setWire: (mode, gro) => {
      for (const name of [client, server]) setOffloads(name, 'eth0', mode, gro);
    },
    close: () => [client, server].forEach(deleteNetns),
  };
}

const KERNEL_VNI = '4097';
const OVERLAY_MTU = 1450;
const MACS = ['02:42:0a:5c:00:01', '02:42:0a:5c:00:02'] as const;

/** The kernel's vxlan device in Docker's topology: application, veth, bridge, vxlan, underlay. */
export function kernelVxlan(
  prefix: string,
): DataPath & { readonly clientHost: string; readonly serverHost: string } {
  const hosts = [`${prefix}-k1`, `${prefix}-k2`] as const;
  const apps = [`${prefix}-kc`, `${prefix}-ks`] as const;
  for (const name of [...hosts, ...apps]) addNetns(name);
  joinByVeth(
    { netns: hosts[0], device: 'eth0', address: '10.91.0.1/24' },
    { netns: hosts[1], device: 'eth0', address: '10.91.0.2/24' },
  );
  for (const i of [0, 1] as const) {
    const host = hosts[i];
    const local = `10.91.0.${i + 1}`;
    const remote = `10.91.0.${2 - i}`;
    run('ip', '-n', host, 'link', 'add', 'br0', 'type', 'bridge');
    setBridgeNetfilter(host, false);
    const vxlan = `id ${KERNEL_VNI} local ${local} dstport 4789 nolearning dev eth0`.split(' ');
    run('ip', '-n', host, 'link', 'add', 'vx0', 'type', 'vxlan', ...vxlan);
    run('ip', '-n', host, 'link', 'set', 'vx0', 'mtu', String(OVERLAY_MTU), 'master', 'br0', 'up');
    run('ip', '-n', host, 'link', 'set', 'br0', 'up');
    joinByVeth(
      { netns: apps[i], device: 'eth0', address: `10.92.0.${i + 1}/24`, mtu: OVERLAY_MTU },
      { netns: host, device: 'app0', mtu: OVERLAY_MTU },
    );
    run('ip', '-n', host, 'link', 'set', 'app0', 'master', 'br0');
    run('ip', '-n', apps[i], 'link', 'set', 'eth0', 'address', MACS[i]);
    run('bridge', '-n', host, 'fdb', 'append', MACS[1 - i] as string, 'dev', 'vx0', 'dst', remote);
    run('bridge', '-n', host, 'fdb', 'append', '00:00:00:00:00:00', 'dev', 'vx0', 'dst', remote);
  }
  let attached = 0;
  return {
    name: 'kernel',
    title: 'kernel vxlan, bridge and veth',
    clientHost: hosts[0],
    serverHost: hosts[1],
    client: apps[0],
    server: apps[1],
    serverAddress: '10.92.0.2',
    hosts: [],
    setWire: (mode, gro) => {
      for (const name of hosts) setOffloads(name, 'eth0', mode, gro);
    },
    attach: (netns) => {
      const device = `app${++attached}`;
      joinByVeth(
        { netns, device: 'bridged', mtu: OVERLAY_MTU },
        { netns: hosts[1], device, mtu: OVERLAY_MTU },
      );
      run('ip', '-n', hosts[1], 'link', 'set', device, 'master', 'br0');
      return undefined;
    },
    close: () => [...apps, ...hosts].forEach(deleteNetns),
  };
}

/** The same with `br_netfilter`, as on a host of Docker Swarm. */
export function dockerVxlan(prefix: string): ReturnType<typeof kernelVxlan> {
  const path = kernelVxlan(prefix);
  for (const host of [path.clientHost, path.serverHost]) setBridgeNetfilter(host, true);
  return { ...path, name: 'kernel-docker', title: 'kernel vxlan with br_netfilter' };
}

/** `kernelVxlan` with the rules of the paths `…-policy` in nftables. */
export function filteredVxlan(prefix: string, dir: string): ReturnType<typeof kernelVxlan> {
  const path = kernelVxlan(prefix);
  try {
    loadNftRules(path.server, '10.92.0.0/24', dir);
  } catch (error) {
    void path.close();
    throw error;
  }
  return { ...path, name: 'kernel-nft', title: 'kernel vxlan, 1,000 rules in nftables' };
}

/** The kernel's vxlan, whose second host routes from its bridge to a LAN, and masquerades once. */
export function routedVxlan(prefix: string): DataPath {
  const path = kernelVxlan(prefix);
  const [device, gateway] = [`${prefix}-lan`, '10.92.0.254'];
  const onGateway = (...argv: string[]) => run('ip', 'netns', 'exec', path.serverHost, ...argv);
  const close = () => {
    deleteNetns(device);
    return path.close();
  };
  try {
    const lan = addLanDevice(path.serverHost, device);
    // The bridge takes over the server's MAC, for which the client's host has a static FDB entry.
    onGateway('ip', 'link', 'del', 'app0');
    onGateway('ip', 'link', 'set', 'br0', 'address', MACS[1]);
    onGateway('ip', 'address', 'add', `${gateway}/24`, 'dev', 'br0');
    onGateway('sysctl', '-qew', 'net.ipv4.ip_forward=1');
    const chain = `type nat hook postrouting priority 100; oifname ${LAN.link} masquerade;`;
    onGateway('nft', `table ip gateway { chain postrouting { ${chain} }; }`);
    run('ip', '-n', path.client, 'route', 'add', LAN.prefix, 'via', gateway);
    return { ...path, ...lan, name: 'kernel-routed', title: 'kernel vxlan, masquerading', close };
  } catch (error) {
    void close();
    throw error;
  }
}
