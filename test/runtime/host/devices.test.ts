import { join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../../src/base/io/package-root.ts';
import { newTaskId } from '../../conformance/runtime.ts';
import { must } from '../../e2e/support/process.ts';
import { makeTempDir } from '../../support/cleanup/index.ts';
import { skipUnless } from '../../support/prerequisites.ts';

/** Replaces /dev in a private mount namespace, because a failure of this test deletes device files. */
const WITH_PRIVATE_DEV = `
  mount -t tmpfs -o mode=755 copy "$0"
  for name in null zero full random urandom tty; do cp -a /dev/$name "$0"; done
  mkdir "$0/shm"; touch "$0/private-copy"; ln -s /proc/self/fd "$0/fd"
  mount --move "$0" /dev
  exec "$@"`;

const options = { skip: skipUnless('root', 'native') };
t.test('a root task cannot delete or replace /dev/null', options, async (t) => {
  const output = await must([
    ...['unshare', '--mount', '--propagation', 'private'],
    ...['sh', '-ec', WITH_PRIVATE_DEV, makeTempDir('shl-dev-')],
    process.execPath,
    join(packageRoot(), 'test/runtime/host/delete-devices.ts'),
    ...[makeTempDir('shl-devices-'), newTaskId()],
  ]);
  const [zeros, plugged, devices, links] = output.split('\n');
  t.equal(devices, 'full null plugged random tty urandom zero');
  t.equal(zeros, '3', 'the devices still work');
  t.equal(plugged, '/dev/plugged', 'the task sees a device that is added later');
  t.equal(links, 'fd link', 'and can still add entries for the host');
});
