import t from 'tap';
import { chooseExternalLinks } from '../../../../src/dataplane/services/kernel/core/external-links.ts';

const link = (index: number, name: string, kind: string, master?: number) => ({
  index,
  name,
  kind,
  master,
  framing: kind === 'wireguard' ? 'ip' : 'ethernet',
  mac: undefined,
  mtuBytes: 1500,
});

t.test('Ethernet links with addresses are chosen, and the uplinks of such bridges', async (t) => {
  const addressed = [
    link(2, 'vmbr0', 'bridge'),
    link(3, 'bond1', 'bond'),
    link(4, 'wg0', 'wireguard'),
  ];
  const others = [
    link(10, 'enp1s0', '', 2),
    link(11, 'bond0', 'bond', 2),
    link(12, 'eth0', 'veth', 2),
    link(13, 'tap100i0', 'tun', 2),
    link(14, 'veth1a2b', 'veth', 2),
    link(15, 'enp2s0', '', 3),
    link(16, 'vmbr1', 'bridge'),
    link(17, 'enp3s0', '', 16),
  ];
  const chosen = chooseExternalLinks(addressed, [...addressed, ...others]);
  t.strictSame(Object.fromEntries(Array.from(chosen, ([index, { name }]) => [index, name])), {
    2: 'vmbr0',
    3: 'bond1',
    10: 'vmbr0',
    11: 'vmbr0',
    12: 'vmbr0',
  });
});
