import t from 'tap';
import { checkOutsideSubnet } from '../../../src/agent/host/preflight.ts';

const link = (cidr: string) => [
  { cidr, address: '', netmask: '', family: 'IPv4', mac: '', internal: false } as const,
];
const LINKS = { eth0: link('192.168.1.9/24'), 'shoal-out': link('10.77.0.1/24') };

t.test(
  "a subnet that overlaps a link of the host is refused, but not the bridge's own",
  async (t) => {
    for (const subnet of ['192.168.1.0/24', '192.168.1.128/25', '192.168.0.0/16'])
      t.throws(() => checkOutsideSubnet(subnet, LINKS), /overlaps 192.168.1.9\/24 on eth0: choose/);
    for (const subnet of [undefined, '10.77.0.0/24', '192.168.2.0/24'])
      t.doesNotThrow(() => checkOutsideSubnet(subnet, LINKS));
  },
);
