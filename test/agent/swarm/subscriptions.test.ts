import { setImmediate } from 'node:timers/promises';
import t, { type Test } from 'tap';
import { Subscriptions } from '../../../src/agent/swarm/subscriptions.ts';
import { until } from '../../support/until.ts';

function open(t: Test, lingerMs: number) {
  const task = (networkId: string, desiredState: string) => ({
    desiredState,
    networks: [{ networkId }],
  });
  const node = {
    networks: ['ingress', 'attached', 'allocated', 'task', 'ended', 'other'].map((id) => ({
      id,
      spec: { ingress: id === 'ingress' },
    })),
    attachments: [{ networkId: 'allocated' }],
    tasks: [task('task', 'running'), task('ended', 'shutdown')],
    needed: [] as string[],
    topics: new Set<string>(),
    received: new Set<string>(),
    calls: [] as string[],
  };
  const subscriptions = new Subscriptions({
    records: {
      topics: () => [...node.topics],
      subscribe: (topic) => node.topics.add(topic),
      unsubscribe: (topic) => node.topics.delete(topic),
      version: (_topic, owner) => (node.received.has(owner) ? { epoch: 1, seq: 0 } : undefined),
      sync: (owner) => node.calls.push(`sync ${owner}`),
    },
    assignments: () => node as never,
    siteTopics: node,
    attachments: { list: () => [{ saved: { networkId: 'attached' } } as never] },
    acknowledgements: {
      peersOn: () => ['b', 'c'],
      published: async (topics) => node.calls.push(`published ${topics}`) > 0,
    },
    onExpired: () => node.calls.push('expired'),
    lingerMs,
  });
  t.teardown(() => subscriptions.close());
  subscriptions.update();
  return { node, subscriptions };
}

t.test('subscribes to the networks that the node takes part in', async (t) => {
  const { node, subscriptions } = open(t, 5);
  t.strictSame([...node.topics], ['ingress', 'attached', 'allocated', 'task']);
  node.tasks = [];
  node.attachments = [];
  node.networks = node.networks.filter(({ id }) => id !== 'allocated');
  subscriptions.update();
  t.strictSame(
    [...node.topics],
    ['ingress', 'attached', 'task'],
    'only a removed network ends at once',
  );
  await until(() => node.calls.includes('expired'));
  t.strictSame([...node.topics], ['ingress', 'attached']);
});

t.test("a site's topic lingers like that of a network", async (t) => {
  const { node, subscriptions } = open(t, 5);
  for (const needed of [['ingress/site'], []]) {
    node.needed = needed;
    subscriptions.update();
    t.ok(node.topics.has('ingress/site'));
  }
  await until(() => node.calls.includes('expired'));
  t.notOk(node.topics.has('ingress/site'));
});

t.test('waits once for the records of all nodes on a network', async (t) => {
  const { node, subscriptions } = open(t, 60_000);
  node.received.add('b');
  const joined = subscriptions.joined(['task']).then(() => node.calls.push('joined'));
  await setImmediate();
  t.strictSame([...new Set(node.calls.splice(0))], ['sync c', 'published task']);
  node.received.add('c');
  await joined;
  await subscriptions.joined(['task']);
  t.strictSame(node.calls, ['joined']);
});
