import t from 'tap';
import { mergeTopics, SiteTopics } from '../../../src/agent/swarm/site-topics.ts';
import type { Records } from '../../../src/gossip/index.ts';
import { TOPIC_BYTES_MAX } from '../../../src/gossip/wire/record-delta.ts';

const service = (id: string, site: string | undefined, isOpen = true) => ({
  id,
  labels: site === undefined ? {} : { 'shoal.site': site },
  ports: isOpen ? [{}] : [],
});

function update(
  topics: SiteTopics,
  services: readonly object[],
  owned: readonly string[] = [],
): SiteTopics {
  topics.update({
    networks: [{ id: 'ingress', spec: { ingress: true } }],
    services,
    tasks: owned.map((serviceId) => ({ serviceId, networks: [{ networkId: 'ingress' }] })),
  } as never);
  return topics;
}

const topicAt = (site: string | undefined) =>
  update(new SiteTopics(), [service('web', site)]).topicOf('ingress', 'web');

t.test("only the ingress records of a site's tasks have a topic of their own", async (t) => {
  t.equal(topicAt('site=berlin'), topicAt('site=Berlin'));
  t.not(topicAt('site=berlin'), topicAt('site=paris'));
  t.ok(Buffer.byteLength(topicAt(`site=${'ü'.repeat(127)}`)) <= TOPIC_BYTES_MAX);
  t.equal(topicAt(undefined), 'ingress');
  const topics = update(new SiteTopics(), [service('web', 'site=berlin')]);
  t.equal(topics.topicOf('other', 'web'), 'other');
  t.equal(topics.topicOf('ingress', undefined), 'ingress', "the node's own endpoint");
});

t.test('a node needs the topics of its open ports and of its tasks', async (t) => {
  const berlin = topicAt('site=berlin');
  const closed = [service('web', 'site=berlin', false)];
  t.strictSame(update(new SiteTopics(), [service('web', 'site=berlin')]).needed, [berlin]);
  t.strictSame(update(new SiteTopics(), closed).needed, []);
  const topics = update(new SiteTopics(), closed, ['web']);
  t.strictSame(topics.needed, [berlin], 'the node has left the site');
  t.equal(update(topics, [], ['web']).topicOf('ingress', 'web'), berlin, 'a removed service');
  t.equal(
    update(topics, [service('web', undefined)], ['web']).topicOf('ingress', 'web'),
    'ingress',
  );
});

t.test('readers see the topics of a network as one', async (t) => {
  const value = new Uint8Array();
  const logs: Record<string, string[] | undefined> = { net: ['host', 'moving'], other: ['x'] };
  let notify = (_topic: string, _owners: readonly string[]) => {};
  const records = mergeTopics({
    topics: () => ['net', 'net/site', 'other'],
    entriesOf: (topic: string) => (logs[topic] ?? []).map((key) => [key, value]),
    version: (topic: string) => logs[topic] && { epoch: 1, seq: 1 },
    mayReceive: () => true,
    onChange: (listener: typeof notify) => {
      notify = listener;
    },
  } as unknown as Records);
  t.strictSame(records.topics(), ['net', 'other']);
  t.equal(records.version('net', 'a'), undefined, 'a restarted agent keeps its inherited records');
  logs['net/site'] = ['moving', 'task'];
  t.ok(records.version('net', 'a'));
  t.strictSame(
    records.entriesOf('net', 'a').map(([key]) => key),
    ['host', 'moving', 'task'],
  );
  const changed: string[] = [];
  records.onChange((topic) => changed.push(topic));
  notify('net/site', ['a']);
  t.strictSame(changed, ['net']);
});
