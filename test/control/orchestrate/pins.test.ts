import assert from 'node:assert/strict';
import t from 'tap';
import { commandOf } from '../../../src/control/manager/orchestrate-store.ts';
import { isWanted } from '../../../src/control/orchestrate/core/task-state.ts';
import type { ServiceSpec } from '../../../src/model/service-model.ts';
import type { NodeId, ServiceId } from '../../../src/model/swarm-model.ts';
import { nodeOf } from './objects.ts';
import { VirtualSwarm } from './virtual-swarm.ts';

interface Options {
  readonly label?: string;
  readonly volumes?: readonly string[];
  readonly replicas?: number;
  readonly on?: string;
  readonly gigabytes?: number;
  readonly image?: string;
  readonly restart?: 'none';
}

const DATA = { volumes: ['data'] };
const DB = { ...DATA, label: 'pinned' };
const idOf = (name: string) => name.padEnd(25, '0') as ServiceId;

/** Has the nodes a and b with 8 GB each. A service whose name begins with `job` is one, and mounts read-only. */
class Swarm extends VirtualSwarm {
  constructor() {
    super();
    this.apply({ kind: 'node_create', node: nodeOf('b') });
  }

  deploy(name: string, options: Options): this {
    const { label, volumes = [], replicas = 1, on, gigabytes = 0, image = 'host' } = options;
    const readOnly = name.startsWith('job');
    const mounts = volumes.map((source) => ({
      type: 'volume' as const,
      source,
      target: `/${source}`,
      readOnly,
    }));
    const spec: ServiceSpec = {
      name,
      labels: label ? { 'shoal.volumes': label } : {},
      mode: readOnly
        ? { kind: 'replicated-job', maxConcurrent: 1, totalCompletions: 1 }
        : { kind: 'replicated', replicas },
      task: {
        container: { image, mounts },
        ...(options.restart && { restart: { condition: options.restart } }),
        placement: { constraints: on ? [`node.hostname==${on}`] : [] },
        resources: { reservations: { memoryBytes: gigabytes * 1e9 } },
      },
    };
    const id = idOf(name);
    const version = this.store.service(id)?.version;
    const refusal =
      version === undefined
        ? this.apply({ kind: 'service_create', id, spec })
        : this.apply({ kind: 'service_update', id, spec, version, authFrom: 'spec' });
    assert.equal(refusal, undefined);
    return this.settle();
  }

  crash(name: string): this {
    const status = { state: 'failed', atMs: this.nowMs, message: '' } as const;
    for (const { id } of [...this.store.tasksOfService(idOf(name))].filter(isWanted))
      this.apply(commandOf({ kind: 'task_status', id, status }));
    return this.settle();
  }

  settle(): this {
    for (let round = 0; round < 4; round++) {
      this.run(3_000);
      for (const task of [...this.store.tasks()]) this.follow(task);
    }
    return this;
  }

  /** Returns the node of the service's task, or why it has none. */
  locate(name: string): string | undefined {
    const task = [...this.store.tasksOfService(idOf(name))].findLast(isWanted);
    return task?.nodeId ?? task?.status.error;
  }
}

t.test('a job runs where its pinned volume is', async (t) => {
  const cases: Record<string, [Options, string]> = {
    'read-only': [DATA, 'a'],
    'with a further volume': [{ volumes: ['out', 'data'] }, 'a'],
    'another volume': [{ volumes: ['out'] }, 'b'],
    'another runtime': [{ ...DATA, image: 'alpine' }, 'b'],
    'the label free': [{ ...DATA, label: 'free' }, 'b'],
    'a constraint, as for a restore': [{ ...DATA, on: 'b' }, 'b'],
  };
  for (const [what, [job, node]] of Object.entries(cases)) {
    const swarm = new Swarm().deploy('db', { ...DB, on: 'a' }).deploy('job', job);
    t.equal(swarm.locate('job'), node, what);
    t.equal(swarm.store.pinsOf('job'), undefined);
  }
});

t.test('a job waits instead of running on an empty volume', async (t) => {
  const swarm = new Swarm().deploy('db', { ...DB, on: 'c' }).deploy('job', DATA);
  t.equal(swarm.locate('job'), 'waits for its data until service db has a node');
  t.equal(swarm.deploy('db', { ...DB, on: 'b' }).locate('job'), 'b');
  swarm.deploy('files', { ...DB, volumes: ['files'], on: 'a' });
  t.match(swarm.deploy('job2', { volumes: ['data', 'files'] }).locate('job2'), /spread over/);
  swarm.apply({ kind: 'node_observe', nodeId: 'b' as NodeId, observation: { state: 'down' } });
  t.match(swarm.deploy('job3', DATA).locate('job3'), /on node b, which is down/);
});

t.test('a new pinned service joins a job that was created first', async (t) => {
  const swarm = new Swarm().deploy('job', DATA).deploy('db', DB);
  t.equal(swarm.locate('db'), swarm.locate('job'));
});

const LARGE = { on: 'a', gigabytes: 5 };
const crowdDb = () => new Swarm().deploy('db', { ...DB, ...LARGE }).deploy('other', LARGE);
const stopDb = () =>
  new Swarm().deploy('db', { ...DB, ...LARGE }).deploy('db', { ...DB, ...LARGE, replicas: 0 });

t.test('a pinned replica keeps its reservation while it is restarted or updated', async (t) => {
  const swarm = crowdDb();
  t.equal(swarm.crash('db').locate('db'), 'a');
  swarm.elect();
  t.equal(
    swarm.deploy('small', { on: 'a', gigabytes: 3 }).locate('small'),
    'a',
    'the rest is free',
  );
  t.equal(swarm.deploy('db', { ...DB, ...LARGE, gigabytes: 4 }).locate('db'), 'a');
  t.match(swarm.locate('other'), /insufficient resources/);
});

t.test('a stopped replica keeps its reservation if other tasks fit elsewhere', async (t) => {
  const swarm = stopDb().deploy('small', { on: 'b' }).deploy('other', { gigabytes: 5 });
  t.equal(swarm.locate('other'), 'b');
  t.equal(swarm.deploy('db', { ...DB, ...LARGE }).locate('db'), 'a');
});

t.test('a hold blocks nothing needlessly', async (t) => {
  const ends: Record<string, (swarm: Swarm) => unknown> = {
    'it is scaled to zero': (swarm) => swarm.deploy('db', { ...DB, ...LARGE, replicas: 0 }),
    'it is not restarted': (swarm) =>
      swarm.deploy('db', { ...DB, ...LARGE, restart: 'none' }).crash('db'),
    'the service is removed': (swarm) => swarm.apply({ kind: 'service_remove', id: idOf('db') }),
    'it reserves nothing': (swarm) => swarm.deploy('db', DB),
  };
  for (const [what, end] of Object.entries(ends)) {
    const swarm = crowdDb();
    end(swarm);
    t.equal(swarm.settle().locate('other'), 'a', what);
  }
  for (const [what, db] of Object.entries({
    'it could never fit': { ...DB, gigabytes: 9 },
    'it may not run there': { ...DB, ...LARGE, on: 'b' },
  }))
    t.equal(stopDb().deploy('db', db).deploy('other', LARGE).locate('other'), 'a', what);
  t.equal(
    stopDb()
      .deploy('db16', { ...DB, ...LARGE, volumes: ['new'] })
      .locate('db16'),
    'a',
    'a pinned successor',
  );
  t.equal(
    stopDb()
      .deploy('job', { ...DATA, ...LARGE })
      .locate('job'),
    'a',
    'a job on its data',
  );
  t.equal(
    stopDb()
      .deploy('pg', { ...DB, ...LARGE })
      .locate('pg'),
    'a',
    'a renamed service',
  );
});
