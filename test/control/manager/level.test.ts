import t from 'tap';
import { StateChecks } from '../../../src/control/manager/state-checks.ts';
import { inspectSnapshot } from '../../../src/control/store/index.ts';
import { levelOf, SUPPORTED_LEVEL } from '../../../src/model/feature-level.ts';
import type { NodeState } from '../../../src/model/swarm-model.ts';
import { until } from '../../support/until.ts';
import { networkSpec, nodeId, silent } from '../support.ts';
import { MANAGER_WAIT, type ManagerHost, World } from './managers.ts';

const WAIT_MS = 30_000;

/** Registers the node as an upgraded agent does. Nodes of a `World` state no level, like release 0.1. */
async function upgrade({ manager, id }: ManagerHost, state: NodeState = 'ready'): Promise<void> {
  const node = manager.node(id);
  if (node === undefined) throw new Error('no node');
  const description = { ...node.description, featureLevel: SUPPORTED_LEVEL };
  await manager.group.propose({
    kind: 'node_observe',
    nodeId: id,
    observation: { description, state },
  });
}

t.test('feature level', async (t) => {
  await World.run({ managers: 2, spec: { dispatcherHeartbeatMs: 600_000 } }, async (world) => {
    const { manager } = world;
    const other = world.hostAt(1);
    const worker = await world.worker();
    const schema = () =>
      inspectSnapshot(Buffer.concat([...manager.group.replica.store.capture()])).schema;

    await t.test('an older manager keeps new commands out of the log', async (t) => {
      await upgrade(world.first);
      t.strictSame(manager.levelObstacles(), [
        'manager worker runs 0.1.0, which supports level 1: upgrade it',
      ]);
      const { leader } = other.manager.group;
      for (const [command, message] of [
        [{ kind: 'state_check' }, /needs feature level 2/],
        [{ kind: 'transaction', commands: [{ kind: 'state_check' }] }, /needs feature level 2/],
        [{ kind: 'cluster_level', level: 2 }, /manager worker runs/],
        [{ kind: 'cluster_level', level: SUPPORTED_LEVEL + 1 }, /does not support/],
      ] as const)
        await t.rejects(leader.propose({ ...command, atMs: 1 }), message);
      t.equal(schema(), 3, '0.1 can read the snapshots');
    });

    await t.test('rises when all managers support it and run', async (t) => {
      await upgrade(other, 'down');
      t.strictSame(other.manager.levelObstacles(), ['manager worker is down: start or demote it']);
      await upgrade(other);
      await until(
        'the worker knows',
        { ...MANAGER_WAIT, timeoutMs: WAIT_MS },
        () => levelOf(worker.session.assignments()?.cluster) === SUPPORTED_LEVEL,
      );
      await until(
        'applied',
        { ...MANAGER_WAIT, timeoutMs: WAIT_MS },
        () => levelOf(manager.cluster()) === SUPPORTED_LEVEL,
      );
      t.strictSame(manager.levelObstacles(), []);
      t.equal(schema(), 14);
    });

    await t.test('an older node can then be a worker only', async (t) => {
      const node = manager.node(worker.identity.nodeId);
      if (node === undefined) throw new Error('no node');
      const message = /supports feature level 1, .* need level 12: upgrade it first/;
      await t.rejects(
        manager.updateNode(node.id, node.version, { ...node.spec, role: 'manager' }),
        message,
      );
      await t.rejects(world.joinAsManager(), message);
      await t.resolves(world.worker());
    });

    await t.test('managers report a different state after a snapshot', async (t) => {
      const check = () => manager.stats().stateCheck;
      await until(
        'the states are equal',
        { ...MANAGER_WAIT, timeoutMs: WAIT_MS },
        () => check()?.equal.length === 1,
      );
      Object.assign(await other.manager.createNetwork(networkSpec('mesh')), { vni: 1 });
      await world.settled();
      await world.leader.manager.group.replica.raft.snapshot();
      await until(
        'the states differ',
        { ...MANAGER_WAIT, timeoutMs: WAIT_MS },
        () => check()?.equal.length === 0,
      );
      t.strictSame(check()?.different, [{ node: other.id, tables: ['network'] }]);
      t.equal(world.logged(/state differs between managers/)[0]?.level, 'error');
    });
  });
});

t.test('states are compared by contents, at the same position only', async (t) => {
  const compare = async (rows: object, index = 7) => {
    const config = { log: silent, waitApplied: async () => {} };
    const other = new StateChecks({ ...config, ask: async () => [] });
    const { signal } = new AbortController();
    const own = new StateChecks({
      ...config,
      ask: async (request) => [{ nodeId: nodeId(2), result: await other.answer(request, signal) }],
    });
    await other.check(index, { version: 1, rows });
    await own.check(7, {
      version: 1,
      rows: { node: Object.entries({ a: { x: 1, y: [1, 2] }, b: {} }) } as object,
    });
    return own.result?.equal.length === 1 ? 'equal' : own.result?.different[0]?.tables;
  };
  const node = Object.entries({ b: {}, a: { y: [1, 2], x: 1 } });
  t.equal(await compare({ node, later: [] }), 'equal');
  t.strictSame(await compare({ node: Object.entries({ a: { x: 1, y: [2, 1] }, b: {} }) }), [
    'node',
  ]);
  t.strictSame(await compare({ task: node }), ['node', 'task']);
  t.equal(await compare({ task: node }, 8), undefined);
});
