import { fileURLToPath } from 'node:url';
import t from 'tap';
import { must } from '../e2e/support/process.ts';
import { skipWithoutBpf } from '../support/bpf.ts';

t.test(
  'diverts IPv4 and IPv6 on links with and without Ethernet, after a garbage collection',
  { skip: skipWithoutBpf() },
  async (t) => {
    const host = fileURLToPath(new URL('./diverter-host.ts', import.meta.url));
    const argv = ['unshare', '--net', process.execPath, '--expose-gc', ...process.execArgv, host];
    const result = JSON.parse(await must(argv, { timeoutMs: 120_000 }));
    t.strictSame(result.duplicated, [16, 8]);
    t.strictSame(result.partitioned, [0, 8]);
    t.strictSame(result.expired, [8, 8], 'a filter without its injector passes all packets');
    t.strictSame(result.filters, [true, false], 'and can be removed');
    t.strictSame(
      result.answers,
      ['none', [], 'none', []],
      'the side channel answers requests for its node',
    );
    t.strictSame(result.handled, ['end']);
  },
);
