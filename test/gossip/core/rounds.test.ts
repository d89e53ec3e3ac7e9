import t from 'tap';
import { Rounds, SILENT_MS } from '../../../src/gossip/core/rounds.js';

const IDS = ['a', 'b', 'c'];

function startNode(self: string): Rounds {
  const rounds = new Rounds(self, 0, { takesRounds: () => true, isConnected: () => true });
  const members = IDS.map((id) => [id, { id, address: id, port: 1, state: 'alive' }] as const);
  rounds.setMembers(new Map(members), 0);
  return rounds;
}

t.test('a silent node counts again after a restart, even if gossip has the deltas', async (t) => {
  const origin = startNode('a');
  const nodes = new Map([
    ['a', origin],
    ['b', startNode('b')],
  ]);
  let silent: readonly string[] = [];
  const step = (id: string, node: Rounds, nowMs: number) => {
    node.timeout(nowMs);
    const { sends, questions, results } = node.takeReady();
    for (const { question, facts } of questions) node.answer(question, facts, nowMs);
    for (const { member, message } of sends)
      if (message.kind !== 'digests') nodes.get(member)?.receive(id, message, nowMs);
    for (const result of results) if (id === 'a' && result.kind === 'silent') silent = result.ids;
  };
  const ask = (members: readonly string[], fromMs: number) => {
    const requests = members.map((member, request) => ({ member, request, facts: ['fact'] }));
    origin.start([], requests, fromMs);
    for (let nowMs = fromMs; nowMs < fromMs + 2 * SILENT_MS; nowMs += 10)
      for (const [id, node] of nodes) step(id, node, nowMs);
  };
  ask(['b', 'c'], 0);
  t.strictSame(silent, ['c']);
  // The new process has not read the requests that called its predecessor silent.
  nodes.set('c', startNode('c'));
  ask(['b'], 20_000);
  t.strictSame(silent, []);
});

t.test('a notice about one silent member finds no further one silent', async (t) => {
  const origin = startNode('a');
  const b = startNode('b');
  let silent: readonly string[] = [];
  let isAnswering = true;
  const requests = ['b', 'c'].map((member, request) => ({ member, request, facts: ['fact'] }));
  origin.start([], requests, 0);
  for (let nowMs = 0; nowMs < 10 * SILENT_MS; nowMs += 10) {
    origin.timeout(nowMs);
    const { sends, results } = origin.takeReady();
    for (const result of results) if (result.kind === 'silent') silent = result.ids;
    isAnswering &&= silent.length === 0;
    if (!isAnswering) continue;
    for (const { member, message } of sends)
      if (member === 'b' && message.kind !== 'digests') b.receive('a', message, nowMs);
    b.timeout(nowMs);
    const ready = b.takeReady();
    for (const { question, facts } of ready.questions) b.answer(question, facts, nowMs);
    for (const { message } of ready.sends)
      if (message.kind !== 'digests') origin.receive('b', message, nowMs);
  }
  t.strictSame(silent, ['c']);
});
