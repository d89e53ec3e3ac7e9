import { join } from 'node:path';
import t from 'tap';
import { awaitStart } from '../../../../src/features/backup/restore/cli/await-start.ts';
import { makeTempDir } from '../../../support/cleanup/index.ts';

const socketPath = join(makeTempDir('shoal-restore-'), 's');
const SERVICE = {
  ID: 'db',
  Spec: {
    Name: 'db',
    Mode: { Replicated: { Replicas: 2 } },
    TaskTemplate: { ContainerSpec: {} },
    UpdateConfig: { Monitor: 1e6 },
  },
  UpdateStatus: { State: 'paused', Message: 'an earlier update has failed' },
};

/** Each look gets the next history of replica 1, oldest task first. Replica 2 never runs. */
function judge(looks: readonly string[], isPatient = false) {
  const queue = [...looks];
  const toTasks = (history: string, Slot: number) =>
    history.split(' ').map((State, at) => ({
      ID: `${Slot}-${at}`,
      ServiceID: 'db',
      Slot,
      CreatedAt: new Date(at * 1000).toISOString(),
      DesiredState: State === 'failed' ? 'shutdown' : 'running',
      Spec: {},
      Status: { State, ...(State === 'failed' && { Err: 'task: non-zero exit (1)' }) },
    }));
  const get = async (path: string) =>
    path.startsWith('/services')
      ? SERVICE
      : [
          ...toTasks((queue.length > 1 ? queue.shift() : queue[0]) ?? '', 1),
          ...toTasks('pending', 2),
        ];
  const client = { socketPath, get, find: get };
  return awaitStart(client as never, { service: 'db', slot: 1, nodeId: 'a' }, isPatient);
}

const LOOP = 'failed failed failed ready';

t.test('one sighting of a running task is no success', async (t) => {
  await t.rejects(
    judge(['ready', 'ready', 'running', LOOP]),
    /db\.1 was restored, but is not running: db keeps failing.*non-zero exit/,
  );
});

t.test('earlier crashes, an earlier update and other replicas do not count', async (t) => {
  const once = 'failed failed failed failed';
  await t.resolves(judge([LOOP, LOOP, `${once} ready`, `${once} running`]));
});

t.test('in a rebuild, a replica may crash until the services that it needs are up', async (t) => {
  const looks = ['ready', 'ready', LOOP, LOOP, 'failed failed failed running'];
  await t.rejects(judge(looks), /keeps failing/);
  await t.resolves(judge(looks, true));
});
