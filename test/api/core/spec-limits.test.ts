import t from 'tap';
import { checkServiceSpec } from '../../../src/api/core/service-spec.ts';
import type { TaskSpec } from '../../../src/model/service-model.ts';
import { serviceSpec } from '../../control/store/core/commands.ts';

const container = (more: object) => ({ container: { image: 'host', ...more } });
const placed = (placement: object) => ({ ...container({}), placement });
const path = (chars: number) => '/'.padEnd(chars, 'a');

/** A task spec of a given size, the largest size, and the refusal above it. */
const LIMITS: readonly (readonly [(size: number) => TaskSpec, number, RegExp])[] = [
  [(n) => container({ dir: path(n) }), 4_096, /a path can have at most 4096/],
  [(n) => container({ mounts: [{ source: path(n), target: '/a' }] }), 4_096, /a path/],
  [(n) => container({ mounts: [{ target: path(n) }] }), 4_096, /a path/],
  [(n) => container({ configs: [{ file: { name: path(n) } }] }), 4_096, /a path/],
  [(n) => placed({ spreadOver: Array(n).fill('node.labels.a') }), 64, /at most 64 placement/],
  [(n) => placed({ constraints: Array(n).fill('node.hostname!=*') }), 512, /limit is 8192/],
];

t.test('refuses text that would cost the agents more than linear time', async (t) => {
  for (const [taskOf, max, message] of LIMITS) {
    t.doesNotThrow(() => checkServiceSpec(serviceSpec('web', { task: taskOf(max) })));
    t.throws(() => checkServiceSpec(serviceSpec('web', { task: taskOf(max + 1) })), message);
  }
});

t.test('refuses a cluster mount, unless an older release has stored one', async (t) => {
  const mounting = (type: string) =>
    serviceSpec('web', { task: container({ mounts: [{ type, source: 'v', target: '/v' }] }) });
  for (const stored of [undefined, mounting('volume')])
    t.throws(() => checkServiceSpec(mounting('cluster'), stored), /at \/v: cluster volumes/);
  t.doesNotThrow(() => checkServiceSpec(mounting('cluster'), mounting('cluster')));
});
