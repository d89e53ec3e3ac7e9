import { setTimeout as delay } from 'node:timers/promises';
import t from 'tap';
import { EnvelopeBatcher } from '../../src/data-process/envelope-batcher.js';
import { until } from '../support/until.js';

t.test('only packets that follow another are batched, in order and per peer', async (t) => {
  const sent: string[] = [];
  const batcher = new EnvelopeBatcher((peer, bytes) => sent.push(`${peer}:${bytes}`));
  for (const [i, peer] of [...'aaba'].entries()) batcher.add(peer, Buffer.from(String(i)));
  t.strictSame(sent, ['a:0']);
  await until('the window ends', 60_000, () => sent.length > 1);
  t.strictSame(sent.splice(0), ['a:0', 'a:13', 'b:2']);

  // Timers fire in order, so the empty window has ended after this one.
  await delay(20);
  batcher.add('b', Buffer.from('4'));
  t.strictSame(sent, ['b:4']);
  batcher.add('b', Buffer.alloc(128 * 1024));
  t.equal(sent.length, 2, 'a full batch does not wait');
});
