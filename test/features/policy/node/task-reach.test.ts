import t from 'tap';
import { Rows } from '../../../../src/data-process/rows.ts';
import { TaskReach } from '../../../../src/features/policy/node/task-reach.ts';
import type { Labels } from '../../../../src/model/swarm-model.ts';

const NETNS = '/proc/self/ns/net';
const skip = process.platform !== 'linux' && 'needs Linux';

/** Starts an agent that runs the task `t1` of the service `api`. */
function open(labels: Labels | undefined, inherited = new Rows()) {
  const rows = new Rows();
  const node = {
    cluster: {},
    services: labels === undefined ? [] : [{ id: 's1', labels }],
    tasks: [{ id: 't1', serviceId: 's1', serviceName: 'api', serviceLabels: {} }],
    error: undefined as string | undefined,
  };
  const reach = new TaskReach({
    data: {
      rows,
      inherited,
      set: (table, key, row) => void rows.apply({ table, key, row } as never),
      call: async () => node.error as never,
    },
    apply: async () => {},
    assignments: () => node as never,
  });
  return { node, reach, rows, targets: () => rows.of('reach').get('t1')?.rules };
}

t.test('a task follows its label, and outlasts its service and its agent', { skip }, async (t) => {
  const { node, reach, rows, targets } = open({});
  reach.add('t1', NETNS);
  t.equal(targets(), undefined);
  node.services = [{ id: 's1', labels: { 'shoal.reach': 'host' } }];
  reach.update();
  t.strictSame(targets(), [{ target: 'host' }]);
  node.services = [];
  reach.update();
  t.strictSame(targets(), [{ target: 'host' }], 'the service is removed');

  const next = open({ 'shoal.reach': 'none' }, rows);
  t.strictSame(next.targets(), [{ target: 'host' }], 'before the task is adopted');
  next.reach.update();
  t.strictSame(next.targets(), []);
  next.reach.remove('t1');
  t.equal(next.targets(), undefined);
});

t.test('a task does not start if its rules cannot be enforced', { skip }, async (t) => {
  for (const mode of ['enforce', 'audit']) {
    const { node, reach } = open({ 'shoal.reach': 'none', 'shoal.policy': mode });
    reach.add('t1', NETNS);
    await t.resolves(reach.confirm('t1'));
    node.error = 'nft is not installed';
    if (mode === 'audit') await t.resolves(reach.confirm('t1'));
    else await t.rejects(reach.confirm('t1'), /needs nftables.*nft is not installed/);
  }
});
