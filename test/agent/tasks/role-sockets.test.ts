import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { join } from 'node:path';
import t from 'tap';
import { RoleSockets } from '../../../src/agent/tasks/role-sockets.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { temporaryFolder } from '../../api/harness.ts';
import { taskObject } from '../../support/tasks.ts';

t.test('the connections of a task end with its socket', async (t) => {
  const accepted: Socket[] = [];
  const accept = (socket: Socket) => accepted.push(socket.end('hello'));
  const sockets = new RoleSockets(join(temporaryFolder(t), 'roles'), accept, silentLogger);
  const tasks = ['gone', 'kept'].map((id) => ({
    ...taskObject({ id, container: { mounts: [] } }),
    serviceLabels: { 'shoal.docker-socket': 'viewer' },
  }));
  sockets.update(tasks);
  t.teardown(() => sockets.update([]));
  for (const { id } of tasks) {
    const client = connect({ path: sockets.pathOf(id), allowHalfOpen: true });
    t.teardown(() => client.destroy());
    await once(client, 'data');
  }
  sockets.update(tasks.slice(1));
  t.strictSame(
    accepted.map((one) => one.destroyed),
    [true, false],
  );
});
