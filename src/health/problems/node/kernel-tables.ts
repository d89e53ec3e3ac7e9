import { readFileSync } from 'node:fs';
import type { DetectedProblem } from '../../../model/problem-codes.ts';
import { createProblem } from '../../../model/problem-texts.ts';

const FULL_SHARE = 0.95;

interface KernelTable {
  readonly table: 'conntrack' | 'IPv4' | 'IPv6';
  readonly sysctl: string;
  count(read: (path: string) => string): number;
}

/** The statistics have a line for each processor, and each begins with the size of the whole table, in hexadecimal. */
const neighbours = (table: 'IPv4' | 'IPv6', statistics: string): KernelTable => ({
  table,
  sysctl: `net.${table.toLowerCase()}.neigh.default.gc_thresh3`,
  count: (read) => Number.parseInt(read(`net/stat/${statistics}`).split('\n')[1] ?? '', 16),
});

const TABLES: readonly KernelTable[] = [
  {
    table: 'conntrack',
    sysctl: 'net.netfilter.nf_conntrack_max',
    count: (read) => Number(read('sys/net/netfilter/nf_conntrack_count')),
  },
  neighbours('IPv4', 'arp_cache'),
  neighbours('IPv6', 'ndisc_cache'),
];

const readProc = (path: string) => readFileSync(`/proc/${path}`, 'latin1');

/** Reports the tables of the kernel that are at their limit. @param read Reads a file below `/proc`. */
export function checkKernelTables(read = readProc): DetectedProblem[] {
  return TABLES.flatMap(({ table, sysctl, count }) => {
    try {
      const max = Number(read(`sys/${sysctl.replaceAll('.', '/')}`));
      if (!(max > 0 && count(read) >= FULL_SHARE * max)) return [];
      return createProblem('table_full/kernel', { table, sysctl, max });
    } catch {
      // The host has no such table, or shows it only in its first network namespace.
      return [];
    }
  });
}
