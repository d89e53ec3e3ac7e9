import t from 'tap';
import { inside } from '../../support/netns-fixture.js';
import {
  ask,
  askBriefly,
  configure,
  makeTask,
  serve,
  cannotMakeTask as skip,
} from '../../support/task-namespace.js';

const PEERS = [
  ['10.11.0.2', '10.11.0.5'],
  ['198.51.100.7', '10.11.0.5'],
  ['fd00:11::2', 'fd00:11::5'],
  ['2001:db8::7', 'fd00:11::5'],
] as const;
const requestsTo = (port: number) =>
  PEERS.flatMap(([from, to]) => ['tcp', 'udp'].map((kind) => `${kind} ${from} ${to} ${port}`));
const SERVED = PEERS.flatMap(([from]) => [from, from]);
const SILENT = SERVED.map(() => '-');

t.test('the ingress link carries published ports and nothing else', { skip }, async (t) => {
  const { task, ingress, overlay, publish } = await makeTask(t);
  await publish({ tcp: [80], udp: [80] });
  t.strictSame(ask(ingress, ...requestsTo(80)), SERVED, 'published ports');
  t.strictSame(askBriefly(ingress, ...requestsTo(81)), SILENT, 'other ports');
  for (const [from, to] of PEERS)
    t.strictSame(ask(ingress, `udp ${from} ${to} 80 5000`), [from], 'fragments');
  for (const [from, to] of [PEERS[0], PEERS[2]])
    t.strictSame(ask(ingress, `udp ${from} ${to} 80 second`), [from], 'a second port');
  t.strictSame(ask(overlay, 'tcp 10.0.1.77 10.0.1.5 81'), ['10.0.1.77'], 'other links');
  t.strictSame(ask(task, 'tcp 10.11.0.5 10.11.0.5 81'), ['10.11.0.5'], 'active checks');

  configure(ingress, 'route add 10.0.1.5 via 10.11.0.5');
  t.strictSame(askBriefly(ingress, 'tcp 10.11.0.2 10.0.1.5 80'), ['-'], 'other addresses');

  await serve(t, ingress);
  const outwards = [PEERS[0], PEERS[2]].flatMap(([node, own]) =>
    ['tcp', 'udp'].map((kind) => `${kind} ${own} ${node} 81`),
  );
  t.strictSame(askBriefly(task, ...outwards), ['-', '-', '-', '-'], 'flows that the task opens');
  t.strictSame(
    askBriefly(task, ...[PEERS[0], PEERS[2]].map(([node, own]) => `udp ${own}#80 ${node} 81`)),
    ['-', '-'],
    'also from its published port',
  );

  await publish({ tcp: [81], udp: [81] });
  t.strictSame(ask(ingress, ...requestsTo(81)), SERVED, 'a new port');
  t.strictSame(askBriefly(ingress, ...requestsTo(80)), SILENT, 'a removed port');

  await publish({ tcp: [8080], udp: [] });
  const chain =
    'chain in { type nat hook prerouting priority -100; tcp dport 8080 redirect to 81; }';
  inside(task.name, 'nft', `table ip own { ${chain}; }`);
  t.strictSame(ask(ingress, 'tcp 198.51.100.7 10.11.0.5 8080'), ['198.51.100.7'], 'a redirection');
});
