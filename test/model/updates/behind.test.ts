import t from 'tap';
import type { TaskObject } from '../../../src/model/service-model.ts';
import type { NodeId, TaskId } from '../../../src/model/swarm-model.ts';
import { describeBehind, listBehind } from '../../../src/model/updates/behind.ts';
import { pluginsWith } from '../../control/orchestrate/objects.ts';
import {
  avoiding,
  buildState,
  DOWN,
  GLOBAL,
  JOB,
  PAUSED,
  type Sketch,
  task,
} from '../../control/orchestrate/sketches.ts';
import { statusOf } from '../../control/support.ts';

function list(sketch: Sketch): string[] {
  const { services, tasks, nodes } = buildState(sketch);
  const nodeOf = ({ nodeId }: TaskObject) => nodeId && nodes.get(nodeId);
  return listBehind([...services.values()][0]!, [...tasks.values()], nodeOf).map(
    ({ node, slot, reason, detail }) => [`${node}.${slot}`, reason, detail].join(' ').trim(),
  );
}

const OLD = 'old@a running outdated';
const successor = (text: string, stage: 'prepare' | 'switch', message?: string) =>
  task(text, {
    switchover: {
      from: 'old' as TaskId,
      nodeId: 'a' as NodeId,
      order: 'stop-first',
      stage,
      monitorMs: 5000,
    },
    ...(message && { status: { state: 'preparing', atMs: 0, message } }),
  });
const skipping = (specVersion: number) => task(OLD, { skips: { specVersion, evidence: 'exit 1' } });
const suspended = task(OLD, {
  status: { state: 'accepted', atMs: 0, message: '', suspensions: 1 },
});
const paused = { updateStatus: statusOf('paused') };

t.test('each outdated replica has its reason', async (t) => {
  for (const [sketch, expected] of [
    [{ tasks: [OLD] }, 'a.1 waiting'],
    [{ tasks: [OLD], service: paused }, 'a.1 waiting the update is paused'],
    [{ tasks: ['old@a ready>ready outdated'] }, 'a.1 waiting'],
    [{ tasks: [OLD, successor('new@b preparing>ready', 'prepare', '3 MB')] }, 'a.1 preparing 3 MB'],
    [{ tasks: [OLD, successor('new@a ready>ready', 'prepare')] }, 'a.1 waiting'],
    [{ tasks: [OLD, successor('new@a starting', 'switch')] }, 'a.1 switching'],
    [{ tasks: [OLD, task('new pending', { error: 'no node' })] }, 'a.1 waiting no node'],
    [{ tasks: [skipping(2), 'new@a failed>shutdown'] }, 'a.1 rolled-back exit 1'],
    [{ tasks: [suspended, 'new@a failed>shutdown'] }, 'a.1 waiting'],
    [{ tasks: [skipping(1)] }, 'a.1 waiting'],
    [{ tasks: [OLD], nodes: { a: DOWN } }, 'a.1 offline'],
    [{ tasks: [suspended], nodes: { a: DOWN } }, 'a.1 offline'],
    [{ ...GLOBAL, tasks: ['old@a orphaned>shutdown outdated'], nodes: { a: DOWN } }, 'a.0 offline'],
    [{ ...GLOBAL, tasks: [OLD], nodes: { a: PAUSED } }, 'a.0 node-paused'],
    [{ ...GLOBAL, tasks: [OLD], nodes: { a: { plugins: pluginsWith('host') } } }, 'a.0 no-engine'],
  ] as [Sketch, string][])
    t.strictSame(list(sketch), [expected]);
});

t.test('a replica that runs the current version, or nothing, is not listed', async (t) => {
  const scaled = task('old@a running', { specVersion: 1 });
  const placed = task('old@a running', { specVersion: 1, spec: { container: { image: 'web' } } });
  for (const sketch of [
    { tasks: [scaled] },
    { tasks: [placed], ...avoiding('b') },
    { tasks: [OLD, 'new@a running'] },
    { tasks: [OLD, 'new@b running'], nodes: { a: DOWN, b: {} } },
    { tasks: [suspended, successor('new@a starting', 'switch')] },
    { tasks: ['old@a running>remove outdated'] },
    { tasks: ['old@a complete>shutdown outdated'] },
    { tasks: [OLD], ...JOB },
  ] as Sketch[])
    t.strictSame(list(sketch), []);
  t.strictSame(list({ tasks: [placed], ...avoiding('a') }), ['a.1 waiting']);
});

t.test('200 nodes fit on one line, with what needs a person first', async (t) => {
  const offline = Array.from({ length: 200 }, (_, at) => ({
    node: `shop${at}`,
    reason: 'offline' as const,
  }));
  t.equal(
    describeBehind([
      ...offline,
      { node: 'a', reason: 'preparing', detail: '1 MB' },
      { node: 'b', reason: 'preparing', detail: '2 MB' },
      { node: 'c', reason: 'rolled-back', detail: 'exit 1' },
    ]),
    'outdated on c (rolled back: exit 1), and on a, b (preparing; a: 1 MB), and on shop0, shop1, shop2 and 197 more (offline)',
  );
  t.equal(describeBehind([]), '');
});
