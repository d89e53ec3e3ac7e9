import t from 'tap';
import { readFamily } from '../../../src/dataplane/host/io/egress-facts.ts';
import type { HostReader } from '../../../src/dataplane/host/io/kernel-items.ts';

const LINKS = [
  { index: 2, name: 'fake-nic', kind: '' },
  { index: 3, name: 'fake-bridge', kind: 'bridge' },
  { index: 4, name: 'fake-port', kind: '', master: 3 },
  { index: 5, name: 'fake-vrf', kind: 'vrf' },
  { index: 6, name: 'fake-vrf-port', kind: 'veth', master: 5 },
  { index: 7, name: 'fake-veth', kind: 'veth' },
].map((link) => ({ ...link, isUp: true }));

/** The default route names every link, and one that has just been deleted. This machine's own links are unknown. */
const kernel = {
  defaultRoute: () => ({ links: ['fake-deleted', ...LINKS.map(({ name }) => name)] }),
  link: async (name: string) => LINKS.find((link) => link.name === name),
  listing: async () => undefined,
  foreignRules: async () => [],
  rulePriorities: async () => undefined,
} as unknown as HostReader;

t.test('ports of a master, VRFs and deleted links are not uplinks', async (t) => {
  const { closedLinks } = await readFamily(kernel, true, [], [], true);
  t.strictSame(closedLinks, [
    { name: 'fake-nic', index: 2, isBridge: false },
    { name: 'fake-bridge', index: 3, isBridge: true },
    { name: 'fake-veth', index: 7, isBridge: false },
  ]);
});
