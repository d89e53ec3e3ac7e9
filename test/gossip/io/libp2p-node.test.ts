import { once } from 'node:events';
import t from 'tap';
import { paceHeartbeat } from '../../../src/gossip/io/heartbeat-pace.ts';
import {
  createLibp2pNode,
  dialAddress,
  listenPort,
  startNode,
} from '../../../src/gossip/io/libp2p-node.ts';
import { until } from '../../support/until.ts';
import { seedOf } from './planes.ts';

async function openNode(id: string) {
  const node = await createLibp2pNode({
    seed: seedOf(id),
    bindAddress: '127.0.0.1',
    port: 0,
    admits: () => true,
  });
  await startNode(node, 0);
  return node;
}

/** yamux measures the round-trip time some milliseconds after the connection opened. */
interface Muxed {
  readonly muxer: { readonly rtt: number; abort(error: Error): void };
}

t.test('a connection that closes while a stream opens does not end the process', async (t) => {
  const [a, b] = [await openNode('a'), await openNode('b')];
  t.teardown(() => Promise.all([a.stop(), b.stop()]));
  const address = await dialAddress('127.0.0.1', listenPort(b), b.peerId.toString());
  const connection = await a.dial(address);
  // Then yamux also increases the window of new streams, even if the connection has just closed.
  await t.resolves(until(() => (connection as unknown as Muxed).muxer.rtt >= 0));
  const opening = connection.newStream('/none/1');
  connection.abort(new Error('gone'));
  await t.rejects(opening, 'opening the stream fails');
});

t.test('streams that arrive with the end of the handshake are all served', async (t) => {
  const [a, b] = [await openNode('a'), await openNode('b')];
  t.teardown(() => Promise.all([a.stop(), b.stop()]));
  const count = 60;
  for (const node of [a, b]) await node.handle('/many/1', () => {}, { maxInboundStreams: count });
  const opened = [a, b].map(async (node) => {
    const [{ detail }] = await once(node, 'connection:open');
    const streams = Array.from({ length: count }, () => detail.newStream('/many/1'));
    return (await Promise.all(streams)).length;
  });
  await a.dial(await dialAddress('127.0.0.1', listenPort(b), b.peerId.toString()));
  t.strictSame(await Promise.all(opened), [count, count]);
});

t.test('a connection ends on both sides with its multiplexer', async (t) => {
  const [a, b] = [await openNode('a'), await openNode('b')];
  t.teardown(() => Promise.all([a.stop(), b.stop()]));
  const connection = await a.dial(
    await dialAddress('127.0.0.1', listenPort(b), b.peerId.toString()),
  );
  await until(() => b.getConnections().length === 1);
  (connection as unknown as Muxed).muxer.abort(new Error('too many early streams'));
  t.equal(connection.status, 'aborted');
  await t.resolves(until(() => a.getConnections().length + b.getConnections().length === 0));
});

t.test('the heartbeat slows down in silence, and returns with a subscriber', async (t) => {
  const [a, b] = [await openNode('a'), await openNode('b')];
  t.teardown(() => Promise.all([a.stop(), b.stop()]));
  const gossip = a.services.gossip as typeof a.services.gossip & {
    opts: { heartbeatInterval: number };
  };
  gossip.opts.heartbeatInterval = 10;
  paceHeartbeat(gossip);
  gossip.subscribe('topic');
  await a.dial(await dialAddress('127.0.0.1', listenPort(b), b.peerId.toString()));
  await t.resolves(until(() => gossip.opts.heartbeatInterval === 300));

  // Longer than the test: only a heartbeat out of turn can follow.
  gossip.opts.heartbeatInterval = 3_600_000;
  await once(gossip, 'gossipsub:heartbeat');
  b.services.gossip.subscribe('topic');
  await once(gossip, 'gossipsub:heartbeat');
  t.equal(gossip.opts.heartbeatInterval, 10);
});

t.test('gossipsub opens its stream again if the first attempt has failed', async (t) => {
  const [a, b] = [await openNode('a'), await openNode('b')];
  t.teardown(() => Promise.all([a.stop(), b.stop()]));
  for (const node of [a, b]) {
    node.services.gossip.subscribe('topic');
    node.addEventListener('connection:open', ({ detail }) => {
      const { newStream } = detail;
      detail.newStream = () => {
        detail.newStream = newStream;
        return Promise.reject(new Error('timed out'));
      };
    });
  }
  const connection = await a.dial(await dialAddress('127.0.0.1', listenPort(b), `${b.peerId}`));
  const subscribers = () =>
    [a, b].flatMap(({ services }) => services.gossip.getSubscribers('topic'));
  await t.resolves(until(() => subscribers().length === 2, 20_000));
  connection.abort(new Error('gone'));
  await t.resolves(until(() => subscribers().length === 0));
});
