import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { createServer } from 'node:http';
import t, { type Test } from 'tap';
import { openLog } from '../../../src/agent/host/log.ts';
import type { ReadTaskLog } from '../../../src/agent/peers/local-logs.ts';
import {
  encodeLogFrames,
  HEARTBEAT_FRAME,
  logFrameReader,
} from '../../../src/agent/peers/log-frames.ts';
import type { NodeLogItem } from '../../../src/agent/peers/log-merge.ts';
import { PeerClient } from '../../../src/agent/peers/peer-client.ts';
import { PEER_JSON_BYTES_MAX } from '../../../src/agent/peers/peer-protocol.ts';
import { PeerServer, type PeerServerOptions } from '../../../src/agent/peers/peer-server.ts';
import { LOG_STREAMS_MAX } from '../../../src/api/io/logs.ts';
import { chunks } from '../../../src/base/collections.ts';
import { type LogRange, type LogRecord, RuntimeError } from '../../../src/runtime/index.ts';
import { Planes } from '../../gossip/io/planes.ts';
import { itemsOf } from '../../support/blocks.ts';
import { fuzzRuns } from '../../support/fuzz.ts';
import { fc } from '../../support/properties.ts';

let tunnelCount = 0;
const never = new AbortController().signal;
const QUERY: LogRange = { stdout: true, stderr: true, follow: false };
const FOLLOW: LogRange = { ...QUERY, follow: true };
const log = openLog({ logLevel: 'silent' } as never);

const record = (text: string, atNs = 1n): LogRecord => ({
  stream: 'stdout',
  atNs,
  data: Buffer.from(text),
});

/** Nodes `a`, which is a manager, and `b`. */
async function twoNodes(
  t: Test,
  readLog: ReadTaskLog = async function* () {},
  confirm: PeerServerOptions['confirm'] = async () => [],
) {
  const planes = new Planes();
  t.teardown(() => planes.close());
  await planes.add('a', 'b');
  planes.setMembers();
  const managers = new Set(['a']);
  const open = (self: string) => {
    const { tunnels, clientTunnels } = planes.get(self);
    const server = new PeerServer({
      gossip: {
        onTunnel: (handler) => {
          clientTunnels.onTunnel(handler);
          return tunnels.onTunnel(handler);
        },
      },
      isManager: (id) => managers.has(id),
      managers: () => [{ address: `known-to-${self}`, port: 2377 }],
      readLog,
      confirm,
      log,
    });
    const client = new PeerClient({
      gossip: {
        openTunnel: (member, signal) => {
          tunnelCount += 1;
          return tunnels.open(member, signal);
        },
        openClientTunnel: (member, signal) => clientTunnels.open(member, signal),
      },
      self,
      readLog,
    });
    t.teardown(() => {
      client.close();
      server.close();
    });
    return client;
  };
  return { a: open('a'), b: open('b'), managers, planes };
}

async function linesOf(client: PeerClient, node: string, tasks: string[], query = QUERY) {
  const lines: string[] = [];
  for await (const item of itemsOf(client.openLogs(never)(node, tasks, query))) {
    lines.push(
      'record' in item ? `${item.taskId}: ${item.record.data}` : `${item.taskId}! ${item.failed}`,
    );
  }
  return lines;
}

t.test('reads the same logs from another node as locally', async (t) => {
  const { a } = await twoNodes(t, async function* (id, query) {
    if (id === 'bad') throw new Error('no such log');
    yield [record(`tail ${query.tail}`)];
    for (let i = 0; i < 500; i++) yield [record(`${i} ${'x'.repeat(2_000)}`, BigInt(i))];
  });
  const [own, other] = [
    await linesOf(a, 'a', ['t1', 'bad'], { ...QUERY, tail: 7 }),
    await linesOf(a, 'b', ['t1', 'bad'], { ...QUERY, tail: 7 }),
  ];
  t.equal(other.length, 502);
  t.strictSame([...other].sort(), [...own].sort());
  t.ok(other.includes('bad! no such log'));
  const numbers = other.flatMap((line) => /^t1: (\d+) x/.exec(line)?.[1] ?? []);
  t.strictSame(
    numbers,
    numbers.map((_, i) => String(i)),
    'in order',
  );
});

async function* greetAndIdle(...[id, , signal]: Parameters<ReadTaskLog>) {
  yield [record(`hello ${id}`)];
  await new Promise((resolve) => signal.addEventListener('abort', resolve));
}

async function readFirst(blocks: AsyncIterable<readonly NodeLogItem[]>): Promise<string> {
  const { value } = await itemsOf(blocks)[Symbol.asyncIterator]().next();
  return value && 'record' in value ? String(value.record.data) : '';
}

t.test('a follower reads tasks that start later over its one tunnel', async (t) => {
  const { a, planes } = await twoNodes(t, greetAndIdle);
  const follower = new AbortController();
  t.teardown(() => follower.abort());
  const read = a.openLogs(follower.signal);
  const ids = Array.from({ length: 200 }, (_, i) => `t${i}`);
  const lines: string[] = [];
  for (const id of ids) lines.push(await readFirst(read('b', [id], FOLLOW)));
  t.strictSame(
    lines,
    ids.map((id) => `hello ${id}`),
  );
  t.equal(planes.get('a').stats().tunnels, 1);
});

t.test('a followed batch arrives whole and ends, also after an earlier one', async (t) => {
  const { a } = await twoNodes(t, async function* () {
    for (let i = 0; i < 20; i++) yield [record(`${i} ${'x'.repeat(100_000)}`, BigInt(i))];
  });
  const expected = await linesOf(a, 'a', ['t1']);
  for (const _ of [1, 2]) t.ok((await linesOf(a, 'b', ['t1'], FOLLOW)).join() === expected.join());
});

t.test("followers take no tunnel from the agents' own requests", async (t) => {
  const { a } = await twoNodes(t, greetAndIdle);
  const followers = new AbortController();
  t.teardown(() => followers.abort());
  for (let i = 0; i < LOG_STREAMS_MAX; i++)
    await readFirst(a.openLogs(followers.signal)('b', ['t1'], FOLLOW));
  t.strictSame(await a.managers('b', never), [{ address: 'known-to-b', port: 2377 }]);
});

t.test('follows a node that has only the route for one batch', async (t) => {
  const { a, planes } = await twoNodes(t);
  const previous = createServer(({ url }, response) => {
    if (url !== '/logs') return void response.writeHead(404).end();
    const failed = 'this node has no log of task t2';
    const block = [
      { taskId: 't1', record: record('old') },
      { taskId: 't2', failed },
    ];
    response.end(
      encodeLogFrames(
        block,
        new Map([
          ['t1', 0],
          ['t2', 1],
        ]),
      ),
    );
  });
  planes.get('b').clientTunnels.onTunnel((tunnel) => previous.emit('connection', tunnel));
  const items = await Array.fromAsync(itemsOf(a.openLogs(never)('b', ['t1', 't2'], FOLLOW)));
  t.match(items, [{ record: { data: Buffer.from('old') } }, { taskId: 't2', isAbsent: true }]);
});

t.test('tells a log that does not exist from one that cannot be read', async (t) => {
  const { a } = await twoNodes(t, (id) => {
    const code = id === 'pruned' ? 'RUNTIME_NOT_FOUND' : 'RUNTIME_UNAVAILABLE';
    throw new RuntimeError({ code }, 'no');
  });
  t.strictSame(await Array.fromAsync(itemsOf(a.openLogs(never)('b', ['pruned', 'hung'], QUERY))), [
    { taskId: 'pruned', failed: 'no', isAbsent: true },
    { taskId: 'hung', failed: 'no' },
  ]);
});

t.test('tells any member the managers that it knows', async (t) => {
  const { a, b } = await twoNodes(t);
  t.strictSame(await b.managers('a', never), [{ address: 'known-to-a', port: 2377 }]);
  t.strictSame(await a.managers('b', never), [{ address: 'known-to-b', port: 2377 }]);
});

t.test('rejects workers and unknown routes', async (t) => {
  const { a, b, managers } = await twoNodes(t);
  await t.rejects(linesOf(b, 'a', ['t1']), /node a answered with status 403/);
  const status = async (client: PeerClient, node: string, path: string) => {
    const opened = (await client.open(node, 'GET', path, never)).end();
    const [response] = (await once(opened, 'response')) as [IncomingMessage];
    response.resume();
    return response.statusCode;
  };
  t.equal(await status(a, 'b', '/else'), 404);
  t.equal(await status(a, 'b', '/docker/containers/x/json'), 404, 'no Docker API');
  t.strictSame(await linesOf(a, 'b', ['t1']), []);
  managers.clear();
  await t.rejects(linesOf(a, 'b', ['t1']), /403/, 'checks the current role');
});

t.test('stops following on the other node when the reader stops', async (t) => {
  let end = () => {};
  const ended = new Promise<void>((resolve) => {
    end = resolve;
  });
  const { a } = await twoNodes(t, async function* (_id, _query, signal) {
    try {
      yield [record('first')];
      await new Promise((resolve) => signal.addEventListener('abort', resolve));
    } finally {
      end();
    }
  });
  for await (const item of itemsOf(a.openLogs(never)('b', ['t1'], FOLLOW))) {
    t.match(item, { taskId: 't1' });
    break;
  }
  await ended;
});

t.test('throws when the other node disconnects', async (t) => {
  const { a, planes } = await twoNodes(t, async function* (_id, _query, signal) {
    yield [record('first')];
    await new Promise((resolve) => signal.addEventListener('abort', resolve));
  });
  const lines = itemsOf(a.openLogs(never)('b', ['t1'], FOLLOW))[Symbol.asyncIterator]();
  t.match(await lines.next(), { done: false });
  const broken = t.rejects(lines.next());
  await planes.get('b').close();
  await broken;
});

t.test('decodes log frames from chunks of any size', async (t) => {
  const tasks = Array.from({ length: 0x1_0000 }, (_, index) => String(index));
  const taskId = fc.nat(0xffff).map(String);
  const item: fc.Arbitrary<NodeLogItem> = fc.oneof(
    fc.record({ taskId, failed: fc.string() }),
    fc.record({
      taskId,
      record: fc.record(
        {
          stream: fc.constantFrom('stdout' as const, 'stderr' as const),
          atNs: fc.bigInt(0n, 2n ** 63n),
          data: fc.uint8Array({ maxLength: 300 }).map((bytes) => Buffer.from(bytes)),
          attributes: fc.string({ minLength: 1 }),
        },
        { requiredKeys: ['stream', 'atNs', 'data'] },
      ),
    }),
  );
  await fc.assert(
    fc.property(fc.array(item), fc.integer({ min: 1, max: 50 }), (items, step) => {
      const indexes = new Map(items.map(({ taskId }) => [taskId, Number(taskId)]));
      const frames = chunks(items, 3).flatMap((block) => [
        HEARTBEAT_FRAME,
        encodeLogFrames(block, indexes),
      ]);
      const bytes = Buffer.concat(frames);
      const read = logFrameReader(tasks);
      const out: NodeLogItem[] = [];
      for (let at = 0; at < bytes.length; at += step)
        out.push(...(read(bytes.subarray(at, at + step)) ?? []));
      return t.same(out, items);
    }),
    { numRuns: fuzzRuns(60) },
  );
  await fc.assert(
    fc.property(fc.uint8Array(), (bytes) => void logFrameReader(tasks)(bytes)),
    { numRuns: fuzzRuns(200) },
  );
  t.equal(logFrameReader(tasks)(Buffer.from('ffffffff00', 'hex')), undefined, 'too large');
  t.equal(logFrameReader(tasks)(Buffer.from('0000000101', 'hex')), undefined, 'too short');
  const record = { stream: 'stderr', atNs: 5n, data: Buffer.from('a') } as const;
  const released = '0000000c 02 0003 0000000000000005 61'.replaceAll(' ', '');
  t.equal(
    encodeLogFrames([{ taskId: '3', record }], new Map([['3', 3]])).toString('hex'),
    released,
  );
  const huge = { taskId: '3', record: { ...record, data: Buffer.alloc(2 << 20) } };
  const block = encodeLogFrames([huge, { taskId: '3', record }], new Map([['3', 3]]));
  t.strictSame(
    logFrameReader(tasks)(block)?.map((item) => 'record' in item && item.record.data.length),
    [(1 << 20) - 15, 1],
    'a huge record is truncated, and the next one is intact',
  );
});

t.test('confirms facts to workers too', async (t) => {
  const { b, managers } = await twoNodes(t, undefined, async (peer, facts) =>
    facts.filter((fact) => fact === `known to ${peer}`),
  );
  t.notOk(managers.has('b'));
  t.strictSame(await b.confirm('a', ['known to b', 'known to c'], never), ['known to b']);
  const tooMany = Array.from({ length: 257 }, (_, i) => `${i}`);
  await t.rejects(b.confirm('a', tooMany, never), /answered with status 400/);
  const before = tunnelCount;
  for (let i = 0; i < 20; i++)
    t.strictSame(await b.confirm('a', ['known to b'], never), ['known to b']);
  t.ok(tunnelCount - before <= 2, 'requests share their tunnel');
  await t.rejects(b.confirm('unknown', [], never), /unreachable/);
});

t.test('rejects a response that is too large, and stays usable', async (t) => {
  const { b } = await twoNodes(t, undefined, async (_peer, facts) =>
    facts.length === 0 ? ['x'.repeat(PEER_JSON_BYTES_MAX)] : facts,
  );
  await t.rejects(b.confirm('a', [], never), /too large/);
  t.strictSame(await b.confirm('a', ['f'], never), ['f']);
});

t.test('an aborted request on a reused tunnel ends on the other node too', async (t) => {
  const asking = new AbortController();
  let ended: Promise<unknown> | undefined;
  const { b } = await twoNodes(t, undefined, async (_peer, facts, signal) => {
    if (facts.length > 0) return facts;
    ended = once(signal, 'abort');
    asking.abort();
    await ended;
    return [];
  });
  await b.confirm('a', ['f'], never);
  await t.rejects(b.confirm('a', [], asking.signal), /aborted/);
  t.ok(await ended);
  t.strictSame(await b.confirm('a', ['f'], never), ['f']);
});
