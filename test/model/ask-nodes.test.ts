import { setTimeout as delay } from 'node:timers/promises';
import t from 'tap';
import { askNodes } from '../../src/model/io/ask-nodes.ts';

const nodes = [
  { id: 'a', state: 'down' },
  { id: 'b', state: 'ready', isMetered: true },
  { id: 'c', state: 'ready' },
];

const answersOf = async (rules: Parameters<typeof askNodes>[2]) =>
  (await askNodes(nodes, async ({ id }) => id, rules)).map(({ answer }) => answer);

t.test('the rules skip nodes, but never the local one', async (t) => {
  t.strictSame(await answersOf({}), ['a', 'b', 'c']);
  t.strictSame(await answersOf({ skipsDown: true, skipsMetered: true }), ['down', 'metered', 'c']);
  t.strictSame(await answersOf({ self: 'a', skipsDown: true, withinMs: -1 }), [
    'a',
    'late',
    'late',
  ]);
});

t.test('at most 64 nodes are asked at once, and those that are down come last', async (t) => {
  const many = [...nodes, ...Array.from({ length: 100 }, (_, i) => ({ id: `n${i}` }))];
  const order: string[] = [];
  let [open, most] = [0, 0];
  await askNodes(many, async ({ id }) => {
    order.push(id);
    most = Math.max(most, ++open);
    await delay(0);
    open--;
  });
  t.strictSame([most, order.length, order.at(-1)], [64, 103, 'a']);
});
