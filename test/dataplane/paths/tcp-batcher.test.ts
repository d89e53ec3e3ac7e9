import t from 'tap';
import { splitFrames } from '../../../src/base/frames.ts';
import { TcpBatcher } from '../../../src/dataplane/paths/core/tcp-batcher.ts';

function open() {
  const sent: string[] = [];
  const sizes: number[] = [];
  const batcher = new TcpBatcher((peer, frames) => {
    sent.push(`${peer}:${splitFrames(frames).join('')}`);
    sizes.push(frames.length);
  });
  const add = (peer: string, text: string) => {
    const isAccepted = batcher.add(peer, Buffer.from(text));
    batcher.flushIfDue();
    return isAccepted;
  };
  const endWindow = () => {
    for (const bytes of sizes.splice(0)) batcher.acknowledge(bytes);
  };
  return { sent, add, endWindow };
}

t.test('only packets that follow another are batched, in order and per peer', async (t) => {
  const { sent, add, endWindow } = open();
  for (const [i, peer] of [...'aaba'].entries()) add(peer, String(i));
  t.strictSame(sent, ['a:0']);
  endWindow();
  t.strictSame(sent.splice(0), ['a:0', 'a:13', 'b:2']);

  endWindow();
  add('b', '4');
  t.strictSame(sent, ['b:4']);
  add('b', 'x'.repeat(128 * 1024));
  t.equal(sent.length, 2, 'a full batch does not wait');
});

t.test('drops packets only while the main thread is 2 MiB behind', async (t) => {
  const { add, endWindow } = open();
  const accepted = Array.from({ length: 40 }, () => add('a', 'x'.repeat(64 * 1024)));
  t.equal(accepted.indexOf(false), 32);
  endWindow();
  t.ok(add('a', 'x'));
});
