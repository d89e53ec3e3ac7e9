import t from 'tap';
import type { CommandBody } from '../../../../src/control/store/core/command.ts';
import { apply } from '../../../../src/control/store/core/decide.ts';
import { describeStack } from '../../../../src/control/store/core/decide-release.ts';
import { State } from '../../../../src/control/store/core/state.ts';
import {
  DEPLOY_LOCK_LEASE_MS,
  type DeployLockRef,
  describeChange,
  describeOutcome,
  type ReleaseResult,
} from '../../../../src/model/releases.ts';
import {
  NAMESPACE_LABEL,
  type ServiceObject,
  type ServiceSpec,
  type UpdateState,
} from '../../../../src/model/service-model.ts';
import { clusterCreate, statusOf } from '../../support.ts';
import { serviceId, serviceSpec } from './commands.ts';

function createStore() {
  const state = new State();
  const clock = { nowMs: 0 };
  const run = (body: CommandBody) => apply(state, { ...body, atMs: clock.nowMs });
  run(clusterCreate());
  const row = (n: number) => state.row('service', serviceId(n));
  const put = (n: number, image: string, turn?: DeployLockRef, more: Partial<ServiceSpec> = {}) => {
    const labels = { [NAMESPACE_LABEL]: 'shop' };
    const spec = serviceSpec(`s${n}`, { labels, task: { container: { image } }, ...more });
    const common = { id: serviceId(n), spec, ...(turn && { turn }) };
    const version = row(n)?.version;
    if (version === undefined) run({ kind: 'service_create', ...common });
    else run({ kind: 'service_update', ...common, version, authFrom: 'spec' });
  };
  const history = () => describeStack(state, 'shop', clock.nowMs);
  const take = (id: string, version = history().version) => {
    const turn = { stack: 'shop', id };
    run({ kind: 'stack_turn', turn, action: 'take', version, origin: { kind: 'deploy', by: id } });
    return turn;
  };
  const end = (turn: DeployLockRef, result: ReleaseResult = { outcome: 'deployed' }) =>
    run({ kind: 'stack_turn', turn, action: 'end', result });
  const report = (n: number, update: UpdateState, more = {}) =>
    run({
      kind: update === 'rollback_started' ? 'service_rollback' : 'service_status',
      id: serviceId(n),
      specVersion: row(n)?.specVersion ?? 0,
      updateStatus: statusOf(update, { message: 'why', ...more }),
    });
  const lines = () =>
    history().releases.map(
      (one) =>
        `${one.number} ${describeOutcome(one)}: ${one.changes.map(describeChange).join('; ')}`,
    );
  return { state, clock, run, row, put, history, take, end, report, lines };
}

t.test('a turn makes one release, which names settings and no values', async (t) => {
  const { put, take, end, lines, history } = createStore();
  const first = take('a');
  put(1, 'web:1', first);
  put(2, 'db:1', first);
  t.strictSame(lines(), ['1 in progress: s1: added; s2: added']);
  end(first, { outcome: 'succeeded' });
  end(take('nothing'));
  const second = take('b');
  put(1, '', second, { task: { container: { image: 'web:2', env: ['KEY=hunter2'] } } });
  put(2, 'db:1', second);
  end(second);
  t.strictSame(lines(), [
    '1 succeeded: s1: added; s2: added',
    '2 deployed: s1: image, environment',
  ]);
  t.strictSame(history().releases[1]?.images, { s1: 'web:2', s2: 'db:1' });
  t.notMatch(JSON.stringify(history()), 'hunter2');
});

t.test('a turn excludes others until it expires, and then its writes are refused', async (t) => {
  const { clock, put, take, end, lines, history } = createStore();
  const first = take('a');
  put(1, 'web:1', first);
  clock.nowMs = DEPLOY_LOCK_LEASE_MS - 1;
  t.throws(() => take('b'), { code: 'SWARM_OUT_OF_SEQUENCE' });
  clock.nowMs = -DEPLOY_LOCK_LEASE_MS;
  t.equal(history().turn, undefined, 'a clock that goes back does not prolong it');
  clock.nowMs = DEPLOY_LOCK_LEASE_MS;
  const { version } = history();
  put(2, 'db:1', first);
  t.throws(() => take('b', version), { code: 'SWARM_OUT_OF_SEQUENCE' }, 'its plan is outdated');
  take('b');
  for (const write of [() => put(1, 'web:2', first), () => put(3, 'x', first), () => end(first)])
    t.throws(write, /has lost its turn/);
  t.strictSame(lines(), ['1 interrupted: s1: added; s2: added']);
});

t.test('other commands make releases too, but not by scaling', async (t) => {
  const { clock, put, lines } = createStore();
  put(1, 'web:1');
  put(2, 'db:1');
  put(1, 'web:2');
  clock.nowMs += 60_000;
  put(1, 'web:2', undefined, { mode: { kind: 'replicated', replicas: 9 } });
  put(2, 'db:1');
  put(2, 'db:2');
  t.strictSame(lines(), [
    '1 deployed: s1: added; s2: added',
    '2 deployed: s1: image',
    '3 deployed: s2: image',
  ]);
});

t.test('a failed update fails each release with its spec, and a retry is a change', async (t) => {
  const { clock, row, put, take, end, report, lines, history } = createStore();
  put(1, 'good');
  const turn = take('a');
  put(1, 'bad', turn);
  clock.nowMs += 60_000;
  put(2, 'db:1');
  report(1, 'rollback_started');
  end(turn);
  t.match(history().releases[1], { outcome: 'rolled-back', cause: 's1: why' });
  clock.nowMs += 60_000;
  put(1, 'bad');
  report(1, 'paused');
  put(1, 'bad');
  report(1, 'updating');
  t.strictSame(lines().slice(1), [
    '2 rolled back: s1: image',
    '3 rolled back: s2: added',
    '4 failed: s1: image',
    '5 in progress: s1: retried',
  ]);
  t.equal(row(1)?.previousSpec?.task.container.image, 'good');
});

t.test('a pause for a node fails no release, but a failure during it does', async (t) => {
  const { clock, put, report, lines } = createStore();
  put(1, 'v1');
  clock.nowMs += 60_000;
  put(1, 'v2');
  report(1, 'paused', { awaitedNodes: ['edge'] });
  t.equal(lines().at(-1), '2 in progress: s1: image');
  report(1, 'paused');
  t.equal(lines().at(-1), '2 failed: s1: image');
});

t.test('releases are bounded in number and size, and go with the last service', async (t) => {
  const { state, run, put, take, history } = createStore();
  for (let n = 1; n <= 12; n++) put(1, `web:${n}`);
  t.match(history().releases, { length: 10, 0: { number: 3 } });
  const env = [`A=${'x'.repeat(60_000)}`];
  for (const image of ['a', 'b', 'c'])
    for (let n = 1; n <= 30; n++) put(n, '', undefined, { task: { container: { image, env } } });
  t.equal(history().releases.length, 2);
  t.ok((state.row('stack', 'shop')?.chars ?? Infinity) <= 4 << 20);

  const turn = take('a');
  for (let n = 1; n <= 30; n++) run({ kind: 'service_remove', id: serviceId(n), turn });
  put(31, 'next', turn);
  t.ok(history().releases.length > 1, 'a deployment may replace all services');
  run({ kind: 'service_remove', id: serviceId(31) });
  t.equal(state.size('stack'), 0);
  t.throws(() => put(32, 'late', turn), /has lost its turn/);
});

t.test('a release that nobody has seen working is no good one', async (t) => {
  const { put, take, end, report, history } = createStore();
  const more = { update: { parallelism: 1, failureAction: 'rollback' } } as const;
  const deploy = (image: string, result: ReleaseResult, update: UpdateState) => {
    const turn = take(image);
    put(1, image, turn, more);
    report(1, update);
    end(turn, result);
  };
  deploy('good', { outcome: 'succeeded' }, 'completed');
  deploy('unserved', { outcome: 'unconfirmed', cause: 'timeout' }, 'completed');
  deploy('overtaken', { outcome: 'deployed' }, 'updating');
  deploy('finished', { outcome: 'deployed' }, 'completed');
  deploy('undone', { outcome: 'unconfirmed', cause: 'timeout' }, 'rollback_started');
  t.strictSame(
    history().releases.map(({ outcome }) => outcome),
    ['succeeded', 'unconfirmed', 'unconfirmed', 'deployed', 'rolled-back'],
  );
});

t.test('failed deployments do not evict the last good release', async (t) => {
  const { put, report, history } = createStore();
  put(1, 'good');
  for (let n = 2; n <= 13; n++) {
    put(1, `bad:${n}`);
    report(1, 'rollback_started');
  }
  t.strictSame(
    history().releases.map(({ number }) => number),
    [1, 5, 6, 7, 8, 9, 10, 11, 12, 13],
  );
});

t.test('an automatic rollback skips a spec whose update was overtaken', async (t) => {
  for (const [failureAction, update, restored] of [
    ['rollback', 'updating', 'v1'],
    ['rollback', 'paused', 'v1'],
    ['rollback', 'completed', 'v2'],
    ['pause', 'updating', 'v2'],
  ] as const) {
    const { run, row, put, report, lines } = createStore();
    const more = { update: { parallelism: 1, failureAction } };
    put(1, 'v0', undefined, more);
    for (const image of ['v1', 'v2', 'v3']) {
      const { id, version, spec } = row(1) as ServiceObject;
      const next = { ...spec, task: { container: { image } } };
      run({
        kind: 'service_update',
        id,
        version,
        spec: next,
        authFrom: 'spec',
        registryAuth: image,
      });
      if (image !== 'v3') report(1, image === 'v1' ? 'completed' : update);
    }
    report(1, 'rollback_started');
    t.match(row(1), { spec: { task: { container: { image: restored } } }, registryAuth: restored });
    t.equal(lines()[2]?.includes('deployed'), restored === 'v2', 'release of v2');
  }
});

t.test('the turn of a stack that never got a service leaves no row', async (t) => {
  const { state, clock, run, take, end } = createStore();
  const origin = { kind: 'deploy', by: 'killed' } as const;
  run({
    kind: 'stack_turn',
    turn: { stack: 'other', id: 'a' },
    action: 'take',
    version: 0,
    origin,
  });
  clock.nowMs = DEPLOY_LOCK_LEASE_MS;
  end(take('b'));
  t.equal(state.size('stack'), 0);
});

t.test('a stack keeps the dependencies of its last file', async (t) => {
  const { state, run, put, take, end } = createStore();
  const turn = { stack: 'shop', id: 'a' };
  const dependsOn = [['shop_web', 'shop_db']] as const;
  const plain = {
    kind: 'stack_turn',
    turn,
    action: 'take',
    version: 0,
    origin: { kind: 'deploy' },
  } as const;
  run({ ...plain, dependsOn });
  put(1, 'web:1', turn);
  end(turn);
  end(take('b'));
  t.strictSame(state.row('stack', 'shop')?.dependsOn, dependsOn);
});
