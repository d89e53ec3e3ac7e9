import t from 'tap';
import type { CommandBody } from '../../../../src/control/store/core/command.ts';
import { listData } from '../../../../src/model/pins.ts';
import type { Mount, ServiceSpec, TaskState } from '../../../../src/model/service-model.ts';
import { exactly } from '../../../support/exactly.ts';
import { Bench, node, nodeId } from '../../support.ts';
import { serviceId, serviceSpec, taskId } from './commands.ts';

const volume = (source: string, more: Partial<Mount> = {}): Mount => ({
  type: 'volume',
  source,
  target: `/${source}`,
  ...more,
});
const withMounts = (mounts: readonly Mount[], more: Partial<ServiceSpec['task']> = {}) =>
  serviceSpec('db', { task: { container: { image: 'host', mounts }, ...more } });
const status = (state: TaskState) => ({ state, atMs: 1, message: state });

/** Returns a swarm whose replica db.1 runs on node 1. */
function begin() {
  const bench = new Bench();
  for (const n of [1, 2]) bench.do({ kind: 'node_create', node: node(nodeId(n), 'worker') });
  const spec = { ...withMounts([volume('data')]), labels: { 'shoal.volumes': 'pinned' } };
  bench.do({ kind: 'service_create', id: serviceId(1), spec });
  const specVersion = bench.state.version;
  const assign = (n: number, on: number) =>
    bench.do({
      kind: 'task_create',
      task: {
        id: taskId(n),
        serviceId: serviceId(1),
        slot: 1,
        nodeId: nodeId(on),
        specVersion,
        desiredState: 'running',
        status: status('assigned'),
      },
    });
  const report = (n: number, state: TaskState) =>
    bench.do({ kind: 'task_status', reports: [{ taskId: taskId(n), status: status(state) }] });
  assign(1, 1);
  report(1, 'running');
  return { bench, assign, report, pin: () => bench.state.row('pin', 'db')?.pins[0] };
}
const release = { kind: 'volume_pin', service: 'db', slot: 1 } as const;
const moveTo = (n: number, copiedVersion = 0): CommandBody => ({
  ...release,
  nodeId: nodeId(n),
  copiedVersion,
});

t.test('the first assignment pins a replica, and one to another node has no effect', async (t) => {
  const { bench, assign, pin } = begin();
  t.match(pin(), { slot: 1, nodeId: nodeId(1), data: exactly([/^data$/]) });
  assign(2, 2);
  bench.do({ kind: 'task_assign', id: taskId(2), nodeId: nodeId(2), status: status('assigned') });
  t.equal(bench.state.row('task', taskId(2))?.nodeId, undefined);
  t.equal(pin()?.nodeId, nodeId(1));
});

t.test('a running replica is released only when its node is down', async (t) => {
  const { bench, pin } = begin();
  t.throws(() => bench.do(release), /db\.1 is running/);
  bench.do({ kind: 'node_observe', nodeId: nodeId(1), observation: { state: 'down' } });
  t.throws(() => bench.do(moveTo(2, pin()?.version)), /db\.1 is running/, 'a copy would be old');
  bench.do(release);
  t.equal(pin(), undefined);
  t.equal(bench.state.row('task', taskId(1))?.desiredState, 'shutdown');
});

t.test('a move is refused if a task has run during the copy', async (t) => {
  const { bench, assign, report, pin } = begin();
  report(1, 'shutdown');
  const before = pin()?.version;
  assign(2, 1);
  report(2, 'shutdown');
  t.throws(() => bench.do(moveTo(2, before)), /started or released while its data was copied/);
  bench.do(moveTo(2, pin()?.version));
  assign(3, 2);
  t.match(pin(), { nodeId: nodeId(2), movedFrom: nodeId(1) }, 'the source is still needed');
  report(3, 'running');
  t.equal(pin()?.movedFrom, undefined);
});

t.test('only mounts with data of one node count', async (t) => {
  const mounts = [
    volume('data-{{.Task.Slot}}'),
    volume('of-{{.Node.Hostname}}', { readOnly: true }),
    volume(''),
    volume('nfs', { volume: { driver: { options: { type: 'nfs' } } } }),
    volume('plugin', { volume: { driver: { name: 'rexray' } } }),
    ...['/srv/db', '/run/docker.sock', '/dev/null'].map((path) => volume(path, { type: 'bind' })),
    volume('/etc/app', { type: 'bind', readOnly: true }),
  ];
  t.strictSame(listData(withMounts(mounts), 2), ['/srv/db', 'data-2', 'of-{{.Node.Hostname}}']);
});
