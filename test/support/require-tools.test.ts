import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { whyMissing } from './require-tools.ts';

t.test('names missing tools and their packages in one sentence', async (t) => {
  const path = process.env['PATH'];
  const dir = t.testdir({});
  process.env['PATH'] = dir;
  t.teardown(() => {
    process.env['PATH'] = path;
  });
  writeFileSync(join(dir, 'ip'), '', { mode: 0o755 });
  writeFileSync(join(dir, 'cc'), '', { mode: 0o644 });

  t.equal(whyMissing(['ip']), undefined);
  t.equal(whyMissing(['ip', 'ethtool']), 'ethtool is missing: install ethtool');
  t.equal(whyMissing(['cc']), 'cc is missing: install gcc', 'a file that is not executable');
  t.equal(
    whyMissing(['bridge', 'ss', 'iperf3']),
    'bridge, ss, iperf3 are missing: install iproute2 iperf3',
    'a package is named once',
  );
  const optional = { tools: ['haproxy'], hint: 'select other proxies' } as const;
  t.equal(
    whyMissing(['ip'], optional),
    'haproxy is missing: install haproxy, or select other proxies',
  );
  t.equal(
    whyMissing(['nsenter'], optional),
    'nsenter, haproxy are missing: install util-linux haproxy',
    'no hint if a required tool is missing too',
  );
});
