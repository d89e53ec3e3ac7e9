import t from 'tap';
import { skipUnless } from '../support/prerequisites.ts';
import { selectApps } from './catalog.ts';
import { runApps } from './driver.ts';
import { listNeeds } from './images.ts';
import { listFailures } from './results.ts';

const apps = selectApps(['etcd', 'postgres']);
const skip = skipUnless(...listNeeds(apps));

t.test('etcd and PostgreSQL survive a drain, updates and a host restart', { skip }, async (t) => {
  const results = await runApps('shoal', apps, (line) => t.comment(line));
  t.strictSame(listFailures(results, apps, ['shoal']), []);
});
