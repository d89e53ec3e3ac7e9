import { closeSync, openSync, readdirSync } from 'node:fs';
import t from 'tap';
import { silentLogger } from '../../src/base/logger.ts';
import { Standby } from '../../src/data-process/standby.ts';
import { until } from '../support/until.ts';

t.test('a standby that could not start is tried again, unless it is dismissed', async (t) => {
  const folder = t.testdir();
  const fd = openSync('/dev/null', 'r');
  const options = { journal: [fd, fd], programs: {}, nextStart: 1, log: silentLogger } as const;
  // The kernel refuses to execute a program with such a long variable (E2BIG).
  process.env['TOO_LONG'] = 'x'.repeat(4 << 20);
  const all = ['dismissed', 'kept'].map(
    (name) => new Standby({ ...options, socketStem: `${folder}/${name}` }),
  );
  delete process.env['TOO_LONG'];
  t.teardown(() => {
    for (const standby of all) standby.dismiss();
    closeSync(fd);
  });
  t.strictSame(readdirSync(folder), []);
  all[0]?.dismiss();
  await until(() => readdirSync(folder).length > 0);
  t.match(readdirSync(folder).join(), /^kept[^,]*\.standby$/);
});
