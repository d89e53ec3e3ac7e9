/**
 * Shoal uses some private members of its libraries and of Node, which the type checker cannot see. Each test here fails
 * if an update renames such a member or changes its meaning, even where Shoal would carry on without an error.
 */
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { connect, Socket } from 'node:net';
import { connect as connectSecurely } from 'node:tls';
import type { Stream } from '@libp2p/interface';
import t, { type Test } from 'tap';
import { Composer, Parser } from 'yaml';
import { z } from 'zod';
import { openTcp } from '../src/api/io/tcp.ts';
import { withMemberNames } from '../src/api/wire/member-names.ts';
import { setSourceChooser } from '../src/base/io/peer-sockets.ts';
import { loadTcpCalls } from '../src/base/io/tcp-calls.ts';
import { createAuthority } from '../src/control/identity/index.ts';
import {
  createLibp2pNode,
  dialAddress,
  listenPort,
  startNode,
} from '../src/gossip/io/libp2p-node.ts';
import { socketOf } from '../src/gossip/io/libp2p-workarounds.ts';
import { issueIdentity } from './control/identity/world.ts';
import { nodeId } from './control/support.ts';
import { seedOf } from './gossip/io/planes.ts';
import { SILENT } from './support/storage-model.ts';
import { until } from './support/until.ts';

const host = '127.0.0.1';
const { get, set } = Reflect;
const methodsOf = (owner: object) => owner as Record<string, (...args: unknown[]) => unknown>;

async function openPair(t: Test) {
  const open = async (id: string) => {
    const node = await createLibp2pNode({
      seed: seedOf(id),
      bindAddress: host,
      port: 0,
      admits: () => true,
    });
    await startNode(node, 0);
    t.teardown(() => node.stop());
    return node;
  };
  const [a, b] = [await open('a'), await open('b')];
  const connection = await a.dial(await dialAddress(host, listenPort(b), `${b.peerId}`));
  return { a, b, connection };
}

t.test('libp2p and its TCP transport: `_connect`, `server` and `maConn.socket`', async (t) => {
  const asked = new Set<string>();
  setSourceChooser((address) => void asked.add(address));
  t.teardown(() => setSourceChooser(undefined));
  const { a, b, connection } = await openPair(t);
  t.ok(asked.has(host), "Shoal's own function dials");
  t.type(socketOf(connection), Socket);
  t.equal(socketOf(connection)?.remotePort, listenPort(b));
  t.strictSame(
    await a.peerStore.all(),
    [],
    'the replaced methods are all that write the peer store',
  );

  const idle = Array.from({ length: 129 }, () =>
    connect(listenPort(b), host)
      .on('error', () => {})
      .resume(),
  );
  await until(() => idle.some(({ destroyed }) => destroyed));
  t.equal(idle.filter(({ destroyed }) => destroyed).length, 1, 'the server has the accept guard');
  for (const socket of idle) socket.destroy();
});

t.test("yamux: `_newStream`, and a stream's state and window", async (t) => {
  const { b, connection } = await openPair(t);
  const { promise, resolve } = Promise.withResolvers<Stream>();
  await b.handle('/test/1', resolve);
  const stream = await connection.newStream('/test/1');
  const sender: Stream = await promise;
  t.ok(Object.hasOwn(stream, 'sendWindowUpdate'), 'new streams are wrapped');
  t.equal(get(stream, 'state'), 3, 'the number of the established state');
  const initialBytes: number = get(stream, 'recvWindow');
  t.ok(get(stream, 'recvWindowCapacity') < initialBytes, 'a small frame gets no window update');

  // yamux doubles the window if it is used up within a few round trips.
  set(stream, 'getRTT', () => 1e9);
  set(stream, 'maxStreamWindowSize', initialBytes + 1);
  let receivedBytes = 0;
  stream.addEventListener('message', ({ data }) => {
    receivedBytes += data.byteLength;
  });
  sender.send(new Uint8Array(3 * initialBytes));
  await until(() => receivedBytes === 3 * initialBytes);
  t.equal(get(stream, 'recvWindow'), initialBytes + 1, 'the window grows only to its limit');
});

t.test('gossipsub: its peers, heartbeat, backoff and `floodPublish`', async (t) => {
  const { a, b, connection } = await openPair(t);
  const { gossip } = a.services;
  for (const node of [a, b]) node.services.gossip.subscribe('topic');
  await t.resolves(
    until(() => gossip.getSubscribers('topic').length === 1),
    'onPeerConnected',
  );
  t.equal(get(gossip, 'isStarted').call(gossip), true);
  t.equal(get(gossip, 'opts').heartbeatInterval, 1_000);
  const heartbeats = t.capture(methodsOf(gossip), 'heartbeat', get(gossip, 'heartbeat'));
  get(gossip, 'runHeartbeat').call(gossip);
  t.equal(heartbeats().length, 1);

  await until(() => get(gossip, 'mesh').get('topic').size === 1);
  t.equal(get(gossip, 'backoff').size, 0);
  gossip.unsubscribe('topic');
  await t.resolves(
    until(() => get(gossip, 'backoff').size === 1),
    'a pruned peer is in backoff',
  );

  // Without a subscription, a message that is not flooded needs a fanout.
  for (const floodPublish of [true, false]) {
    const message = ['topic', Buffer.from(`${floodPublish}`), { floodPublish }];
    const { recipients } = await Reflect.apply(gossip.publish, gossip, message);
    t.equal(recipients.length, 1);
    t.equal(get(gossip, 'fanout').has('topic'), !floodPublish);
  }
  const removals = t.capture(methodsOf(gossip), 'removePeer', get(gossip, 'removePeer'));
  get(gossip, 'onPeerDisconnected').call(gossip, connection.remotePeer);
  t.equal(removals().length, 1);
});

t.test("noise: the bundle's stand-in computes what the WebAssembly packages do", async (t) => {
  const load = (path: string) => import(new URL(path, import.meta.url).href);
  const crypto = '../node_modules/@libp2p/noise/dist/src/crypto/index.js';
  const [shim, { asCrypto }] = [
    await load('../scripts/noise-without-wasm.mjs'),
    await load(crypto),
  ];
  const [key, nonce, text, ad] = [32, 12, 50, 7].map((bytes) => Buffer.alloc(bytes, bytes));
  const bytesOf = (list: { subarray(): Uint8Array }) => Buffer.from(list.subarray());
  const cipher = new shim.ChaCha20Poly1305(shim.newInstance());
  const sealed = bytesOf(cipher.seal(key, nonce, text, ad));
  t.strictSame(sealed, bytesOf(asCrypto.chaCha20Poly1305Encrypt(text, nonce, ad, key)));
  t.strictSame(bytesOf(cipher.open(key, nonce, sealed, ad)), text);
  t.strictSame(bytesOf(shim.digest(sealed)), createHash('sha256').update(sealed).digest());
  t.strictSame(
    readFileSync(new URL(crypto, import.meta.url), 'utf8').match(/@chainsafe\/[\w-]+/g),
    ['@chainsafe/as-chacha20poly1305', '@chainsafe/as-sha256'],
  );
});

t.test("yaml: errors pass through the composer's `onError`", async (t) => {
  const composer = new Composer();
  const calls = t.capture(methodsOf(composer), 'onError');
  const [document] = composer.compose(new Parser().parse('a: "\\q"\nb: !unknown 1'));
  t.strictSame(
    (calls.args() as unknown[][]).map(([, code, , isWarning]) => [code, isWarning]),
    [
      ['BAD_DQ_ESCAPE', undefined],
      ['TAG_RESOLVE_FAILED', true],
    ],
  );
  t.strictSame(document?.errors, []);
});

t.test('zod: `_zod.def` describes each kind of wrapper', async (t) => {
  const inner = z.object({ Name: z.string() }).transform((value) => value);
  const schema = z
    .record(z.string(), z.array(z.union([z.number(), inner])))
    .default({})
    .nullable()
    .optional();
  t.strictSame(withMemberNames(schema, { key: [{ name: 'x' }] }), { key: [{ Name: 'x' }] });
});

t.test("Node: a TLS socket's `_handle.fd` and `_parent`", async (t) => {
  const issue = async () =>
    issueIdentity(await createAuthority(Date.now()), nodeId('a'), 'manager');
  const [own, foreign] = [await issue(), await issue()];
  const rejected: string[] = [];
  const listener = await openTcp(
    () => {},
    { host, port: 0 },
    'tls',
    SILENT,
    (from) => rejected.push(from),
  );
  listener.useTls(own);
  t.teardown(() => listener.close());
  const dial = ({ keyPem: key, certPem: cert }: typeof own) =>
    connectSecurely({ host, port: listener.port, key, cert, rejectUnauthorized: false })
      .on('error', () => {})
      .resume();
  const socket = dial(own);
  await once(socket, 'secureConnect');
  t.ok((await loadTcpCalls()).readProgress(socket).ackedBytes > 100);
  dial(foreign);
  await until(() => rejected.length > 0);
  t.strictSame(rejected, [host]);
});
