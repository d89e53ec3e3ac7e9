import { duplexPair } from 'node:stream';
import t from 'tap';
import { NotLeader } from '../../../src/control/forward/io/local-calls.ts';
import { ForwardServer } from '../../../src/control/forward/io/server.ts';
import {
  FORWARD_BYTES_MAX,
  type ProposeOutcome,
  parseForwardRequest,
  parseForwardResponse,
} from '../../../src/control/forward/wire/messages.ts';
import { encodeControlFrame } from '../../../src/control/wire/frame.ts';
import { SwarmError } from '../../../src/model/swarm-error.ts';
import { fc } from '../../support/properties.ts';
import { until } from '../../support/until.ts';
import { silent } from '../support.ts';
import { echo, FORWARD_WAIT, ME, OTHER, Pair } from './support.ts';

const FUZZ_FACTOR = Number(process.env['FUZZ_FACTOR'] ?? 1);
const COMMAND = { kind: 'network_remove', ref: 'x', atMs: 1 };
const SOON = { timeoutMs: 5_000 };

/** A `propose` whose outcomes are set by the test. */
function stalled() {
  const requests: { dedupe: string; command: unknown; answer: (o: ProposeOutcome) => void }[] = [];
  return {
    requests,
    propose: (dedupe: string, command: unknown) =>
      new Promise<ProposeOutcome>((answer) => requests.push({ dedupe, command, answer })),
  };
}

t.test('each outcome is transmitted unchanged', async (t) => {
  const outcomes: ProposeOutcome[] = [
    { kind: 'done', id: 'abc', index: 12 },
    { kind: 'refused', refusal: { detail: { code: 'SWARM_OUT_OF_SEQUENCE' }, message: 'm' } },
    { kind: 'not_leader' },
    { kind: 'not_leader', leader: { nodeId: OTHER, address: { address: 'fd00::1', port: 2377 } } },
    { kind: 'busy', reason: 'the disk is full' },
    { kind: 'unknown' },
  ];
  const left = [...outcomes];
  const pair = new Pair(async () => left.shift() as ProposeOutcome);
  for (const outcome of outcomes) {
    const { request: _, ...seen } = (await pair.client.propose('d', COMMAND, SOON)) as {
      request?: number;
    };
    t.strictSame(seen, outcome);
  }
  t.equal(pair.dials, 1, 'one connection');
  pair.close();
});

t.test('requests are pipelined; responses arrive in any order', async (t) => {
  const server = stalled();
  const pair = new Pair(server.propose);
  const answers = Array.from({ length: 300 }, (_, n) =>
    pair.client.propose(`d${n}`, { ...COMMAND, ref: `r${n}` }, SOON),
  );
  await until('all requests arrive', FORWARD_WAIT, () => server.requests.length === 300);
  t.strictSame(server.requests[17]?.command, { ...COMMAND, ref: 'r17' });
  t.strictSame(
    server.requests.map(({ dedupe }) => dedupe),
    answers.map((_, n) => `d${n}`),
    'in order',
  );
  for (const { dedupe, answer } of server.requests.toReversed())
    answer({ kind: 'done', id: dedupe, index: 1 });
  const ids = (await Promise.all(answers)).map((answer) => 'id' in answer && answer.id);
  t.strictSame(
    ids,
    answers.map((_, n) => `d${n}`),
  );
  t.equal(pair.client.stats().outstanding, 0);
  pair.close();
});

t.test('unanswered requests are limited; further ones are queued', async (t) => {
  const server = stalled();
  const pair = new Pair(server.propose);
  const answers = Array.from({ length: 1_500 }, (_, n) =>
    pair.client.propose(`d${n}`, COMMAND, SOON),
  );
  await until('the limit is reached', FORWARD_WAIT, () => server.requests.length === 1_024);
  t.match(pair.client.stats(), { outstanding: 1_024, waiting: 476 });
  for (const { answer } of server.requests.splice(0, 100)) answer({ kind: 'unknown' });
  await until('queued requests follow', FORWARD_WAIT, () => server.requests.length === 1_024);
  await until('all requests are answered', FORWARD_WAIT, () => {
    for (const { answer } of server.requests.splice(0)) answer({ kind: 'unknown' });
    return pair.client.stats().waiting === 0 && pair.client.stats().outstanding === 0;
  });
  await Promise.all(answers);
  pair.close();
});

t.test('large requests are limited by size; oversized ones are refused', async (t) => {
  const server = stalled();
  const pair = new Pair(server.propose);
  const large = { ...COMMAND, ref: 'x'.repeat(3 << 20) };
  const answers = [1, 2, 3, 4].map((n) => pair.client.propose(`d${n}`, large, SOON));
  await until('two requests arrive', FORWARD_WAIT, () => server.requests.length === 2);
  t.match(pair.client.stats(), { outstanding: 2, waiting: 2 });
  await until('all requests are answered', FORWARD_WAIT, () => {
    for (const { answer } of server.requests.splice(0)) answer({ kind: 'unknown' });
    return pair.client.stats().outstanding === 0;
  });
  t.ok((await Promise.all(answers)).every(({ kind }) => kind === 'unknown'));
  t.match(
    await pair.client.propose('d', { ...COMMAND, ref: 'x'.repeat(FORWARD_BYTES_MAX) }, SOON),
    { kind: 'refused', refusal: { detail: { code: 'SWARM_INVALID' } } },
  );
  pair.close();
});

t.test('a lost connection fails sent requests and keeps queued ones', async (t) => {
  const server = stalled();
  const pair = new Pair(server.propose);
  const sent = pair.client.propose('sent', COMMAND, SOON);
  await until('the request arrives', FORWARD_WAIT, () => server.requests.length === 1);
  pair.dialError = new Error('refused');
  pair.cut();
  t.match(await sent, { kind: 'unanswered', sent: true });
  const waits = pair.client.propose('waits', COMMAND, SOON);
  t.match(await pair.client.propose('late', COMMAND, { timeoutMs: 50 }), {
    kind: 'unanswered',
    sent: false,
  });
  await until('reconnects', FORWARD_WAIT, () => pair.dials >= 3);
  pair.dialError = undefined;
  await until('the queued request arrives', FORWARD_WAIT, () => server.requests.length === 2);
  t.equal(server.requests[1]?.dedupe, 'waits');
  server.requests[1]?.answer({ kind: 'unknown' });
  t.match(await waits, { kind: 'unknown' });
  pair.close();
});

t.test('a connection without pongs is closed; a slow response is awaited', async (t) => {
  const server = stalled();
  const pair = new Pair(server.propose, {}, 150);
  const slow = pair.client.propose('slow', COMMAND, SOON);
  await until('the request arrives', FORWARD_WAIT, () => server.requests.length === 1);
  // The response takes more than twice as long as a connection may be silent.
  await new Promise((resolve) => setTimeout(resolve, 400));
  server.requests[0]?.answer({ kind: 'unknown' });
  t.match(await slow, { kind: 'unknown' }, 'pings were answered');
  t.equal(pair.dials, 1);
  const frozen = pair.client.propose('frozen', COMMAND, SOON);
  for (const [, far] of pair.pipes) far.pause();
  t.match(await frozen, { kind: 'unanswered', sent: true });
  pair.close();
});

t.test('cancelled requests are dropped on both sides', async (t) => {
  const server = stalled();
  let aborted = false;
  const pair = new Pair(server.propose, {
    wait: (_params, _from, signal) =>
      new Promise((_, reject) => {
        signal.addEventListener('abort', () => {
          aborted = true;
          reject(new Error('aborted'));
        });
      }),
  });
  const cancel = new AbortController();
  const call = pair.client.call('wait', null, { ...SOON, signal: cancel.signal });
  const proposal = pair.client.propose('d', COMMAND, { ...SOON, signal: cancel.signal });
  await until('the request arrives', FORWARD_WAIT, () => server.requests.length === 1);
  cancel.abort();
  t.match(await call, { kind: 'unanswered', sent: true, reason: 'cancelled' });
  t.match(await proposal, { kind: 'unanswered', sent: true });
  await until('the method is aborted', FORWARD_WAIT, () => aborted);
  server.requests[0]?.answer({ kind: 'unknown' });
  t.match(await pair.client.propose('e', COMMAND, { timeoutMs: 20 }), { kind: 'unanswered' });
  t.match(pair.client.stats(), { outstanding: 0, waiting: 0, connected: true });
  t.match(await pair.client.propose('e', COMMAND, { ...SOON, signal: cancel.signal }), {
    sent: false,
  });
  pair.close();
  t.match(await pair.client.propose('e', COMMAND, SOON), { kind: 'unanswered', reason: 'closed' });
});

t.test('calls are dispatched by method name, with the caller', async (t) => {
  const pair = new Pair(echo, {
    add: async (params, from) => ({ sum: (params as number[]).reduce((a, b) => a + b), from }),
    nothing: async () => undefined,
    refuse: async () => {
      throw new SwarmError({ code: 'SWARM_NOT_FOUND', kind: 'node', ref: 'x' }, 'node x not found');
    },
    lead: async () => {
      throw new NotLeader({ nodeId: OTHER, address: { address: '10.0.0.1', port: 2377 } });
    },
    fail: async () => {
      throw new Error('internal');
    },
    big: async () => 'x'.repeat(FORWARD_BYTES_MAX),
  });
  const call = (method: string, params?: unknown) => pair.client.call(method, params, SOON);
  t.match(await call('add', [1, 2, 3]), { kind: 'result', result: { sum: 6, from: ME } });
  t.match(await call('nothing'), { kind: 'result', result: null });
  t.match(await call('refuse'), { kind: 'refused', refusal: { message: 'node x not found' } });
  t.match(await call('lead'), { kind: 'not_leader', leader: { nodeId: OTHER } });
  t.match(await call('fail'), { kind: 'busy', reason: 'internal' });
  t.match(await call('big'), { kind: 'busy', reason: 'the response is too large' });
  for (const absent of ['absent', 'toString', '__proto__'])
    t.match(await call(absent), {
      kind: 'refused',
      refusal: { detail: { code: 'SWARM_UNSUPPORTED' } },
    });
  pair.close();
});

t.test(
  'a new connection of a manager replaces the old one; invalid messages close it',
  async (t) => {
    const server = new ForwardServer({ log: silent, propose: echo, methods: {} });
    const connect = (from = ME) => {
      const [near, far] = duplexPair();
      let closed = false;
      far.on('close', () => {
        closed = true;
      });
      near.on('data', () => {});
      server.accept(far, from);
      return { near, closed: () => closed };
    };
    const first = connect();
    const second = connect();
    await until('the first is closed', FORWARD_WAIT, first.closed);
    t.notOk(second.closed());
    const other = connect(OTHER);
    const ask = encodeControlFrame({ kind: 'call', request: 1, method: 'x', params: null });
    for (const bytes of [
      encodeControlFrame({ kind: 'propose', request: -1, dedupe: 'd', command: {} }),
      encodeControlFrame(null),
      Buffer.from([0x7f, 0xff, 0xff, 0xff, 1]),
    ]) {
      const bad = connect();
      bad.near.write(ask);
      bad.near.write(bytes);
      await until('closed', FORWARD_WAIT, bad.closed);
    }
    t.notOk(other.closed());
    t.match(server.stats(), { connections: 1, refusedConnections: 2 });
    server.close();
    await until('all are closed', FORWARD_WAIT, other.closed);
  },
);

t.test('a duplicate request number closes the connection', async (t) => {
  const waiting = stalled();
  const server = new ForwardServer({ log: silent, propose: waiting.propose, methods: {} });
  const [near, far] = duplexPair();
  server.accept(far, ME);
  const frame = encodeControlFrame({ kind: 'propose', request: 1, dedupe: 'd', command: COMMAND });
  near.write(Buffer.concat([frame, frame]));
  await until('closed', FORWARD_WAIT, () => far.destroyed);
  t.equal(waiting.requests.length, 1);
});

t.test('messages are validated without exceptions', async (t) => {
  await fc.assert(
    fc.property(fc.oneof(fc.anything(), fc.jsonValue()), (value) => {
      parseForwardRequest(value);
      parseForwardResponse(value);
      return true;
    }),
    { numRuns: 300 * FUZZ_FACTOR },
  );
  t.equal(parseForwardRequest({ kind: 'propose', request: 1, dedupe: 'd', command: 5 }), undefined);
  t.equal(parseForwardResponse({ kind: 'done', request: 1, id: 'x', index: 1.5 }), undefined);
});

t.test('a request of a newer kind is refused, and the connection stays', async (t) => {
  const server = new ForwardServer({ log: silent, propose: echo, methods: {} });
  const [near, far] = duplexPair();
  let received = '';
  near.on('data', (chunk) => {
    received += Buffer.from(chunk);
  });
  server.accept(far, ME);
  for (const message of [{ kind: 'later' }, { kind: 'later', request: 4 }, { kind: 'ping' }])
    near.write(encodeControlFrame(message));
  await until('the ping is answered', FORWARD_WAIT, () => received.includes('pong'));
  t.match(received, /"refused","request":4,.*SWARM_UNSUPPORTED/);
  server.close();
});
