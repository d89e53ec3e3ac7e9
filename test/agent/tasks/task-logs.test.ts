import { EventEmitter, once } from 'node:events';
import { setImmediate } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import t from 'tap';
import type { LogBlock, NodeLogItem } from '../../../src/agent/peers/log-merge.ts';
import type { LogNode } from '../../../src/agent/tasks/missing-logs.ts';
import { type TaskLogSources, taskLogs } from '../../../src/agent/tasks/task-logs.ts';
import type { TaskLogQuery, TaskLogRecord } from '../../../src/api/index.ts';
import type { TaskObject, TaskState } from '../../../src/model/service-model.ts';
import type { LogRange } from '../../../src/runtime/index.ts';
import { itemsOf } from '../../support/blocks.ts';

interface TaskOptions {
  readonly node?: string;
  readonly state?: TaskState;
  readonly desired?: TaskState;
  readonly site?: string;
}

function task(
  id: string,
  { node, state = 'running', desired = 'running', site }: TaskOptions,
): TaskObject {
  return {
    id,
    serviceId: 's1',
    serviceName: 'web',
    serviceLabels:
      site === undefined ? {} : { 'shoal.fleet': 'shop', 'shoal.site': `site=${site}` },
    slot: 1,
    ...(node === undefined ? {} : { nodeId: node }),
    desiredState: desired,
    status: { state, atMs: 0, message: '' },
  } as unknown as TaskObject;
}

const line = (taskId: string, at: number, text = `${taskId}@${at}`): NodeLogItem => ({
  taskId,
  record: { stream: 'stdout', atNs: BigInt(at) * 1_000_000n, data: Buffer.from(`${text}\n`) },
});

const QUERY: TaskLogQuery = { serviceIds: ['s1'], stdout: true, stderr: true, follow: false };

/** Each node has a list of logs, one for each request. */
class FakeNodes implements TaskLogSources {
  all: TaskObject[] = [];
  readonly requests: {
    readonly node: string;
    readonly tasks: readonly string[];
    query: LogRange;
  }[] = [];
  readonly #answers: Record<string, (() => AsyncIterable<LogBlock>)[]>;
  listener: () => void = () => undefined;

  constructor(answers: Record<string, (() => AsyncIterable<LogBlock>)[]>) {
    this.#answers = answers;
  }

  tasks(): readonly TaskObject[] {
    return this.all;
  }

  /** Nodes that are not listed are ready, and at no site. */
  states: Record<string, { state?: string; site?: string; hasLeft?: true } | 'removed'> = {};

  node(id: string): LogNode | undefined {
    const known = this.states[id] ?? {};
    if (known === 'removed') return undefined;
    const { site = '', ...rest } = known;
    const description = { hostname: id === 'n3' ? 'paris' : '' };
    return {
      state: 'ready',
      spec: { labels: { site } },
      description,
      ...rest,
    } as unknown as LogNode;
  }

  nodes(): readonly LogNode[] {
    return Object.keys(this.states).flatMap((id) => this.node(id) ?? []);
  }

  openLogs() {
    return this.#logs.bind(this);
  }

  onTasks(listener: () => void) {
    this.listener = listener;
    return () => {
      this.listener = () => undefined;
    };
  }

  #logs(node: string, tasks: readonly string[], query: LogRange): AsyncIterable<LogBlock> {
    this.requests.push({ node, tasks, query });
    const answer = this.#answers[node]?.shift();
    if (answer === undefined) throw new Error(`node ${node} cannot be reached`);
    return answer();
  }
}

async function* items(...list: NodeLogItem[]): AsyncIterable<LogBlock> {
  yield list;
}

const textOf = ({ data }: TaskLogRecord) => String(Buffer.from(data)).trimEnd();

async function textsOf(
  sources: TaskLogSources,
  query: TaskLogQuery,
  count = Number.POSITIVE_INFINITY,
): Promise<string[]> {
  const texts: string[] = [];
  try {
    for await (const record of itemsOf(taskLogs(sources, query, AbortSignal.timeout(20_000)))) {
      texts.push(textOf(record));
      if (texts.length >= count) break;
    }
  } catch (error) {
    texts.push(`error: ${(error as Error).message}`);
  }
  return texts;
}

t.test('sends one request per node, for the tasks that have run', async (t) => {
  const nodes = new FakeNodes({
    n1: [() => items(line('a', 1), line('b', 1), line('a', 2))],
    n2: [() => items(line('c', 1))],
  });
  nodes.all = [
    task('a', { node: 'n1' }),
    task('b', { node: 'n1', state: 'failed' }),
    task('c', { node: 'n2' }),
    task('d', { state: 'pending' }),
    task('e', { node: 'n2', state: 'rejected' }),
    task('f', { node: 'n2', state: 'preparing' }),
  ];
  const texts = await textsOf(nodes, { ...QUERY, tail: 5, sinceMs: 7 });
  t.strictSame(texts, ['a@1', 'b@1', 'c@1', 'a@2'], 'in time order');
  t.strictSame(
    nodes.requests.map(({ node, tasks }) => [node, ...tasks]),
    [
      ['n1', 'a', 'b'],
      ['n2', 'c'],
    ],
  );
  t.match(nodes.requests[0]?.query, { tail: 5, sinceMs: 7, follow: false });
});

t.test('prints the rest, and then fails for an unreachable node', async (t) => {
  const nodes = new FakeNodes({ n1: [() => items(line('a', 1))] });
  nodes.all = [task('a', { node: 'n1' }), task('b', { node: 'n2' })];
  const texts = await textsOf(nodes, QUERY);
  t.strictSame(texts, ['a@1', 'error: missing the log of web.1.b (node n2 cannot be reached)']);
});

t.test('names an unreachable node by its hostname', async (t) => {
  const nodes = new FakeNodes({});
  nodes.all = [task('a', { node: 'n3' })];
  t.strictSame(await textsOf(nodes, QUERY), [
    'error: missing the log of web.1.a (node paris cannot be reached)',
  ]);
});

t.test('continues when the log of one task fails', async (t) => {
  const nodes = new FakeNodes({
    n1: [() => items({ taskId: 'a', failed: 'no log driver' }, line('b', 1))],
  });
  nodes.all = [task('a', { node: 'n1' }), task('b', { node: 'n1' })];
  t.strictSame(await textsOf(nodes, QUERY), [
    'b@1',
    'error: missing the log of web.1.a (no log driver)',
  ]);
});

t.test('a log that no longer exists is missing only if it was asked for by name', async (t) => {
  const open = () => {
    const nodes = new FakeNodes({
      n1: [() => items({ taskId: 'a', failed: 'pruned', isAbsent: true })],
    });
    nodes.states = { n2: 'removed', n3: { state: 'down', hasLeft: true } };
    nodes.all = ['a', 'b', 'c'].map((id, i) => task(id, { node: `n${i + 1}`, state: 'failed' }));
    return nodes;
  };
  t.strictSame(await textsOf(open(), QUERY), []);
  t.strictSame(await textsOf(open(), { ...QUERY, taskId: 'any' }), [
    'error: missing the log of web.1.a (pruned), web.1.b, web.1.c (its node has left the swarm)',
  ]);
});

t.test("a fleet's offline site is named, and is no failure", async (t) => {
  const nodes = new FakeNodes({});
  nodes.all = [task('a', { node: 'n1', site: 'lyon' })];
  nodes.states = { n1: { state: 'down', site: 'lyon' }, n2: { site: 'nice' } };
  t.strictSame(await textsOf(nodes, QUERY), [
    'warning: incomplete log of web.1.a: node n1 cannot be reached',
  ]);
  nodes.states['n2'] = { site: 'lyon' };
  t.match(await textsOf(nodes, QUERY), [/^error: /], 'a site with another node is online');
});

t.test('a follower fails at its end, unless the lost node has returned', async (t) => {
  const query = { taskId: 'a', stdout: true, stderr: true, follow: true };
  const warning = 'warning: incomplete log of web.1.a: gone';
  async function* breaking(): AsyncIterable<LogBlock> {
    yield [line('a', 1)];
    throw new Error('gone');
  }
  const lost = new FakeNodes({ n1: [breaking] });
  lost.all = [task('a', { node: 'n1', state: 'shutdown', desired: 'shutdown' })];
  t.strictSame(await textsOf(lost, query), [
    'a@1',
    warning,
    'error: missing the log of web.1.a (gone)',
  ]);
  const back = new FakeNodes({ n1: [breaking, () => items(line('a', 2))] });
  back.all = [task('a', { node: 'n1', state: 'failed' })];
  t.strictSame(await textsOf(back, query), ['a@1', warning, 'a@2']);
});

t.test('follows new tasks from their first line', async (t) => {
  const nodes = new FakeNodes({
    n1: [() => items(line('a', 1))],
    n2: [() => items(line('b', 2))],
  });
  nodes.all = [task('a', { node: 'n1' }), task('b', { node: 'n2', state: 'assigned' })];
  const records = itemsOf(
    taskLogs(nodes, { ...QUERY, follow: true, tail: 0 }, AbortSignal.timeout(20_000)),
  );
  t.equal(textOf((await records.next()).value as TaskLogRecord), 'a@1');
  nodes.all = [task('a', { node: 'n1' }), task('b', { node: 'n2' }), task('c', { node: 'n1' })];
  const next = records.next();
  nodes.listener();
  t.match(textOf((await next).value as TaskLogRecord), /b@2|warning: .*web\.1\.c/);
  await records.return();
  t.equal(nodes.requests[0]?.query.tail, 0);
  t.equal(
    nodes.requests.find(({ tasks }) => tasks.includes('c'))?.query.tail,
    undefined,
    'tail does not apply to a new task',
  );
});

t.test('resumes after a disconnect without duplicate lines', async (t) => {
  async function* breaking(): AsyncIterable<LogBlock> {
    yield [line('a', 1)];
    yield [line('a', 2)];
    throw new Error('gone');
  }
  const nodes = new FakeNodes({ n1: [breaking, () => items(line('a', 2), line('a', 3))] });
  nodes.all = [task('a', { node: 'n1' })];
  const texts = await textsOf(nodes, { ...QUERY, follow: true, tail: 9 }, 4);
  t.strictSame(texts, ['a@1', 'a@2', 'warning: incomplete log of web.1.a: gone', 'a@3']);
  t.match(nodes.requests[1]?.query, { sinceMs: 2, tail: undefined });
});

t.test(
  'stops following when the task ends, the service is gone, or the reader aborts',
  async (t) => {
    const one = new FakeNodes({ n1: [() => items(line('a', 1))] });
    one.all = [task('a', { node: 'n1', state: 'failed', desired: 'shutdown' })];
    t.strictSame(await textsOf(one, { taskId: 'a', stdout: true, stderr: true, follow: true }), [
      'a@1',
    ]);

    const empty = new FakeNodes({});
    t.strictSame(await textsOf(empty, { ...QUERY, follow: true }), []);

    const waiting = new FakeNodes({});
    waiting.all = [task('a', { state: 'pending' })];
    const reader = new AbortController();
    const records = itemsOf(taskLogs(waiting, { ...QUERY, follow: true }, reader.signal));
    const next = records.next();
    reader.abort();
    t.equal((await next).done, true);
  },
);

t.test('keeps following a service that had no tasks while a log was being read', async (t) => {
  const lastLine = new EventEmitter();
  async function* lingering(): AsyncIterable<LogBlock> {
    yield [line('a', 1)];
    await once(lastLine, 'written');
  }
  const nodes = new FakeNodes({ n1: [lingering, () => items(line('b', 2))] });
  const setTasks = async (...tasks: TaskObject[]) => {
    nodes.all = tasks;
    nodes.listener();
    await setImmediate();
  };
  nodes.all = [task('a', { node: 'n1' })];
  const texts = textsOf(nodes, { ...QUERY, follow: true }, 2);
  await setTasks();
  await setTasks(task('b', { state: 'pending' }));
  lastLine.emit('written');
  await setImmediate();
  await setTasks(task('b', { node: 'n1' }));
  t.strictSame(await texts, ['a@1', 'b@2']);
});

t.test('a follower keeps nothing of removed tasks, and loses none of their lines', async (t) => {
  const ids = Array.from({ length: 50 }, (_, i) => `t${i}`);
  const nodes = new FakeNodes({ n1: ids.map((id) => () => items(line(id, 1))) });
  const seen: WeakRef<TaskObject>[] = [];
  const replace = async (id: string) => {
    nodes.all = [task(id, { node: 'n1' })];
    seen.push(new WeakRef(nodes.all[0] as TaskObject));
    nodes.listener();
    await setImmediate();
    await setImmediate();
  };
  await replace('t0');
  const stop = new AbortController();
  t.teardown(() => stop.abort());
  const records = itemsOf(taskLogs(nodes, { ...QUERY, follow: true }, stop.signal));
  const reader = records[Symbol.asyncIterator]();
  const readId = async () => ((await reader.next()).value as TaskLogRecord).taskId;
  const read = [await readId()];
  // The client reads nothing while the tasks come and go.
  for (const id of ids.slice(1)) await replace(id);
  while (read.length < ids.length) read.push(await readId());
  t.strictSame(read, ids);
  await replace('t49');
  setFlagsFromString('--expose-gc');
  runInNewContext('gc')();
  const kept = seen.filter((one) => one.deref() !== undefined).length;
  t.ok(kept <= 5, `${kept} tasks are kept`);
});
