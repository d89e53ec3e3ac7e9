import { readFileSync } from 'node:fs';
import type { Notice } from '../index.js';
import { createNotice } from './host-notices.js';

const FULL_SHARE = 0.95;

interface KernelTable {
  readonly text: string;
  readonly sysctl: string;
  count(read: (path: string) => string): number;
}

/** The statistics have a line for each processor, and each begins with the size of the whole table, in hexadecimal. */
const neighbours = (family: 'ipv4' | 'ipv6', statistics: string): KernelTable => ({
  text: `the host's table of ${family === 'ipv4' ? 'IPv4' : 'IPv6'} neighbours is full, so the kernel drops packets to further hosts on its links`,
  sysctl: `net.${family}.neigh.default.gc_thresh3`,
  count: (read) => Number.parseInt(read(`net/stat/${statistics}`).split('\n')[1] ?? '', 16),
});

const TABLES: readonly KernelTable[] = [
  {
    text: "the host's conntrack table is full, so the kernel drops new connections",
    sysctl: 'net.netfilter.nf_conntrack_max',
    count: (read) => Number(read('sys/net/netfilter/nf_conntrack_count')),
  },
  neighbours('ipv4', 'arp_cache'),
  neighbours('ipv6', 'ndisc_cache'),
];

const readProc = (path: string) => readFileSync(`/proc/${path}`, 'latin1');

/** Reports the tables of the kernel that are at their limit. @param read Reads a file below `/proc`. */
export function checkKernelTables(read = readProc): Notice[] {
  return TABLES.flatMap(({ text, sysctl, count }) => {
    try {
      const max = Number(read(`sys/${sysctl.replaceAll('.', '/')}`));
      if (!(max > 0 && count(read) >= FULL_SHARE * max)) return [];
      const remedy = `run 'sysctl -w ${sysctl}=${2 * max}' on that node, and make that permanent`;
      return createNotice('table_full', text, remedy);
    } catch {
      // The host has no such table, or shows it only in its first network namespace.
      return [];
    }
  });
}
