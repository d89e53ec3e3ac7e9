import t from 'tap';
import { checkKernelTables } from '../../../../src/health/problems/node/kernel-tables.ts';

/** These are the first columns of Linux 6.18, on two processors. */
const statistics = (entries: string) =>
  `entries  allocs   destroys\n${entries} 00008c07 00009b1b\n${entries} 000088cf 00006ffc\n`;

function remediesFor(files: Record<string, string>): string[] {
  const read = (path: string) => {
    if (files[path] === undefined) throw new Error('ENOENT');
    return files[path];
  };
  return checkKernelTables(read).map(({ remedy }) => /'(.*)'/.exec(remedy)?.[1] ?? '');
}

t.test('names the sysctl of each table that is nearly full', async (t) => {
  const limits = {
    'sys/net/netfilter/nf_conntrack_max': '1000\n',
    'sys/net/ipv4/neigh/default/gc_thresh3': '1024\n',
    'sys/net/ipv6/neigh/default/gc_thresh3': '2048\n',
  };
  const withCounts = (flows: number, arp: string, ndisc: string) =>
    remediesFor({
      ...limits,
      'sys/net/netfilter/nf_conntrack_count': `${flows}\n`,
      'net/stat/arp_cache': statistics(arp),
      'net/stat/ndisc_cache': statistics(ndisc),
    });
  t.strictSame(withCounts(949, '000003cc', '00000400'), []);
  t.strictSame(withCounts(950, '000003cd', '00000800'), [
    'sysctl -w net.netfilter.nf_conntrack_max=2000',
    'sysctl -w net.ipv4.neigh.default.gc_thresh3=2048',
    'sysctl -w net.ipv6.neigh.default.gc_thresh3=4096',
  ]);
  t.strictSame(remediesFor(limits), [], 'the host has no such tables');
});
