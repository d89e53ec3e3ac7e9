import t from 'tap';
import { formatExposure } from '../../../src/features/exposure/cli.ts';
import { RETIRED_MAX, recordRepository } from '../../../src/features/exposure/manager.ts';
import { listExposedRemovals, reportExposure } from '../../../src/features/exposure/report.ts';
import type { SecretId } from '../../../src/model/swarm-model.ts';
import { MANAGER_WAIT, World } from '../../control/manager/managers.ts';
import { serviceSpec } from '../../control/store/core/commands.ts';
import { until } from '../../support/until.ts';

/** Adds a worker with a service that has a secret and a registry login, all called `name`. */
async function addWorker(world: World, name: string, target = name) {
  const { manager } = world.leader;
  const { identity, session } = await world.worker();
  const { nodeId } = identity;
  const secretId = (await manager.createSecret(
    { name, labels: {} },
    btoa(`secret ${name}`),
  )) as SecretId;
  const secrets = [
    { secretId, secretName: name, file: { name: target, uid: '0', gid: '0', mode: 0o400 } },
  ];
  const task = {
    container: { image: 'host', secrets },
    placement: { constraints: [`node.id==${nodeId}`] },
  };
  const encoded = btoa(JSON.stringify({ username: name, password: `hunter2 ${name}` }));
  const { id } = await manager.createService(serviceSpec(name, { task }), { encoded });
  await until(
    'the task is assigned',
    MANAGER_WAIT,
    () => session.assignments()?.tasks.length === 1,
  );
  const report = () => reportExposure(world.leader.manager, nodeId)[0]!;
  const list = () => report().items.map((one) => `${one.kind} ${one.name} ${one.state}`);
  return { nodeId, session, secretId, serviceId: id, report, list };
}

t.test("a node's record outlasts its tasks, its removal and the leader", async (t) => {
  await World.run({ managers: 3 }, async (world) => {
    await world.settled();
    const [a, b] = [await addWorker(world, 'a'), await addWorker(world, 'b', 'x;reboot')];
    const s3 = { accessKeyId: 'ID', secretAccessKey: 'hunter2' };
    await recordRepository(
      world.leader.manager.group,
      b.nodeId,
      { repository: 's3:localhost/b', password: 'hunter2', s3 },
      'id',
    );
    t.strictSame(a.list(), ['secret a current', 'registry a@docker.io current']);
    t.strictSame(
      b.report().items.map(({ kind }) => kind),
      ['secret', 'registry', 'storage', 'repository'],
    );
    t.notMatch(JSON.stringify(b.report()), 'hunter2');
    t.match(
      formatExposure(b.report()),
      "--secret-add 'source=b-new,target=x;reboot,uid=0,gid=0,mode=0400' b",
    );
    await world.leader.manager.removeService(a.serviceId);
    await world.leader.manager.removeNode(a.nodeId, true);
    await world.leader.closeManager();
    await world.settled();
    const { manager } = world.leader;
    await until(
      'its tasks are deleted',
      MANAGER_WAIT,
      () => manager.tasksOfService(a.serviceId).length === 0,
    );
    await until(
      'the removal is noted',
      MANAGER_WAIT,
      () => listExposedRemovals(manager).length === 1,
    );
    t.strictSame(a.list(), ['secret a current', 'registry a@docker.io retired']);
    t.ok(a.report().isComplete);
    await manager.removeSecret(a.secretId);
    t.equal(a.list()[0], 'secret a retired');
    await b.session.leave(5_000);
    await manager.removeNode(b.nodeId, false);
    t.ok(b.report().hasLeft);
    await until(
      'the departure is noted',
      MANAGER_WAIT,
      () => listExposedRemovals(manager).length > 0,
    );
    t.strictSame(
      listExposedRemovals(manager),
      [b.report().hostname],
      'one has nothing valid, and the other may have left without erasing its disk',
    );
    t.has(reportExposure(manager, world.first.id)[0]?.items, [
      { kind: 'manager', state: 'current' },
    ]);
    t.throws(() => reportExposure(manager, 'no-such'), { code: 'SWARM_NOT_FOUND' });
  });
});

t.test('retired items are bounded, and never displace current ones', async (t) => {
  await World.run({}, async (world) => {
    const a = await addWorker(world, 'a');
    const add = Array.from({ length: RETIRED_MAX + 200 }, (_, n) => ({
      kind: 'secret' as const,
      key: `${n}`,
      name: `old${n}`,
      nodes: [a.nodeId],
    }));
    await world.manager.group.propose({ kind: 'exposure_record', add, drop: [] });
    await until(
      'the excess is dropped',
      { ...MANAGER_WAIT, pollMs: 200 },
      () => a.list().length === RETIRED_MAX + 2,
    );
    t.equal(a.list().filter((line) => line.endsWith('current')).length, 2);
  });
});

t.test("a new CA key leaves a former manager's other steps", async (t) => {
  const items = [{ kind: 'manager', name: '', state: 'retired', services: [] }];
  const text = formatExposure({ id: 'a', hostname: 'a', isComplete: true, items } as never);
  t.match(text, /CA key has been replaced.*https rotate.*replace all secrets/s);
  t.notMatch(text, /no longer uses|ca --rotate/);
});

t.test('a demoted manager has had every secret until then', async (t) => {
  await World.run({ managers: 2 }, async (world) => {
    await world.settled();
    const { manager } = world.leader;
    const { id } = world.hosts.find((host) => !host.isLeader)!;
    await manager.createSecret({ name: 'before', labels: {} }, 'eA==');
    const { version, spec } = manager.node(id)!;
    await manager.updateNode(id, version, { ...spec, role: 'worker' });
    await until('it has left Raft', MANAGER_WAIT, () => !manager.node(id)?.manager);
    await manager.createSecret({ name: 'after', labels: {} }, 'eQ==');
    t.strictSame(
      reportExposure(manager, id)[0]?.items.map(({ kind, name }) => name || kind),
      ['manager', 'before'],
    );
  });
});
