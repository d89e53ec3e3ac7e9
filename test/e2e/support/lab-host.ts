import type { Lab } from '../../../src/lab/lab.ts';
import { setSysctl } from '../../support/sysctl.ts';
import { Netns } from './netns.ts';
import { must, type Teardown } from './process.ts';

/** Adds a host on the lab's underlay that is not a node. */
export async function addLabHost(t: Teardown, lab: Lab, cidrs: readonly string[]): Promise<Netns> {
  const host = await Netns.make(t);
  const [node] = lab.nodes;
  const wire = (node?.netns ?? '').replace(/node1$/, 'wire');
  // Deleting the host's namespace deletes both ends.
  const port = `p-${host.name.slice(-8)}`;
  const peer = ['type', 'veth', 'peer', 'name', 'eth0', 'netns', host.name];
  await must(['ip', '-n', wire, 'link', 'add', port, ...peer]);
  await must(['ip', '-n', wire, 'link', 'set', port, 'master', 'br0', 'up']);
  await host.must(['ip', 'link', 'set', 'lo', 'up']);
  await host.must(['ip', 'link', 'set', 'eth0', 'up']);
  // A proxy cannot keep a client's port that one of its node's own sockets has, so the range avoids theirs.
  setSysctl(host.path, 'net.ipv4.ip_local_port_range', '10000 19999');
  for (const cidr of cidrs) {
    const flags = cidr.includes(':') ? ['nodad'] : [];
    await host.must(['ip', 'addr', 'add', cidr, 'dev', 'eth0', ...flags]);
  }
  return host;
}
