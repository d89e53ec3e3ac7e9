import t from 'tap';
import type { RequestItem } from '../../../src/model/history.ts';
import { runAsRequest } from '../../../src/model/io/writing-request.ts';
import { until } from '../../support/until.ts';
import { MANAGER_WAIT, World } from './managers.ts';

const WAIT_MS = 60_000;
const actor = { by: 'ci\u202e', role: 'admin', via: 'certificate', on: 'a' } as const;
const exec: RequestItem = {
  atMs: 5,
  kind: 'exec',
  action: 'access',
  objectKind: 'request',
  id: '',
  name: 'web',
  ...actor,
};

t.test('the record outlasts an outage, and is logged once', { timeout: 180_000 }, async (t) => {
  await World.run({ managers: 2 }, async (world) => {
    await world.settled();
    const [leader, follower] = [world.leader, world.followers[0]!];
    const create = (name: string) => follower.manager.createConfig({ name, labels: {} }, 'eA==');
    const request = { actor, isRecorded: false };
    const { afterwards } = await runAsRequest(request, async () => {
      await create('asked');
      return { afterwards: new Promise(setImmediate).then(() => create('later')) };
    });
    await afterwards;
    t.ok(request.isRecorded);

    await leader.close();
    follower.manager.recordRequest(exec);
    await t.rejects(create('refused'));
    await leader.reopen();
    const findExecs = () => leader.manager.wholeHistory().filter(({ kind }) => kind === 'exec');
    await until(
      'the exec is in the history',
      { ...MANAGER_WAIT, timeoutMs: WAIT_MS },
      () => findExecs().length > 0,
    );

    await Promise.all(world.hosts.map((host) => host.close()));
    await Promise.all(world.hosts.map((host) => host.reopen()));
    await until(
      'a quorum',
      { ...MANAGER_WAIT, timeoutMs: WAIT_MS },
      async () => (await leader.manager.fresh()) === undefined,
    );
    t.match(findExecs(), { length: 1, 0: exec });
    const configs = leader.manager.wholeHistory().filter(({ kind }) => kind === 'config_create');
    t.match(configs, [actor, { name: 'later', by: 'shoal', role: undefined }]);
    const lines = world.logged(/config_create.*history entry recorded/);
    t.match(lines, { length: 1, 0: { level: 'info', line: '"by":"ci\\\\u202e"' } });
  });
});
