import { fileURLToPath } from 'node:url';
import t from 'tap';
import { must } from '../e2e/support/process.ts';
import { skipWithoutBpf } from '../support/bpf.ts';
import { skipUnless } from '../support/prerequisites.ts';

const HOST = fileURLToPath(new URL('./capture-host.ts', import.meta.url));
const SHAPED = { duplicated: 4, bytes: 300_000, partitioned: 0 };
const missing = skipUnless('root', 'ip', 'nsenter', 'nft');

t.jobs = 2;
for (const { name, flags, tables, skip } of [
  { name: 'nftables in a user namespace', flags: ['--map-root-user'], tables: 2, skip: missing },
  { name: 'eBPF as before Linux 6.6', flags: [], tables: 0, skip: missing || skipWithoutBpf() },
])
  t.test(`diverts both directions with ${name}`, { skip }, async (t) => {
    const node = [process.execPath, ...process.execArgv, HOST];
    const output = await must(['unshare', ...flags, '--net', '--mount', ...node], {
      timeoutMs: 180_000,
    });
    t.strictSame(JSON.parse(output), {
      outgoing: SHAPED,
      incoming: SHAPED,
      many: SHAPED,
      expired: 2,
      renewed: 0,
      tables,
    });
  });
