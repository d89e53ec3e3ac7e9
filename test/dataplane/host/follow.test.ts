import { rmSync } from 'node:fs';
import { setImmediate } from 'node:timers/promises';
import t from 'tap';
import { silentLogger } from '../../../src/base/logger.ts';
import { type HostItem, HostState } from '../../../src/dataplane/host/index.ts';
import { makeTempDir } from '../../support/cleanup/index.ts';

/** Its link does not exist, so nothing is written to the kernel. */
const ITEM: HostItem = {
  kind: 'sysctl',
  link: 'no-such-link',
  isV6: false,
  name: 'forwarding',
  value: '1',
  hostLink: 2 ** 30,
};

t.test('an owner that declares again during a derivation', async (t) => {
  // It ends after the assertion, which follows the first reconciliation without a turn of the event loop.
  const slow = () => setImmediate([ITEM]);
  const cases: readonly (readonly [string, (host: HostState) => unknown, HostItem[]])[] = [
    ['keeps the derived items until the next ones', (host) => host.follow('a', [], slow), [ITEM]],
    ['does not get them after it has given them up', (host) => host.want('a', []), []],
  ];
  for (const [name, declare, expected] of cases) {
    const dataDir = makeTempDir('shoal-host-');
    t.teardown(() => rmSync(dataDir, { recursive: true }));
    const host = new HostState(dataDir, silentLogger);
    await host.follow('a', [], async () => {
      declare(host);
      return [ITEM];
    });
    t.strictSame(host.recorded('a'), expected, name);
    await host.close(false);
  }
});

t.test('a pause defers reconciliation until it is resumed or times out', async (t) => {
  const dataDir = makeTempDir('shoal-host-');
  t.teardown(() => rmSync(dataDir, { recursive: true }));
  const host = new HostState(dataDir, silentLogger);
  const resume = host.pause(3_600_000);
  const followed = host.follow('a', [], async () => [ITEM]);
  await setImmediate();
  t.strictSame(host.recorded('a'), []);
  resume();
  await followed;
  t.strictSame(host.recorded('a'), [ITEM]);

  host.pause(1);
  await host.follow('b', [], async () => [ITEM]);
  t.strictSame(host.recorded('b'), [ITEM]);
  await host.close(false);
});
