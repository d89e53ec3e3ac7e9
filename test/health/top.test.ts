import t from 'tap';
import { AgentClient } from '../../src/cli/client/agent-client.ts';
import { paint } from '../../src/cli/terminal/lines.ts';
import { layOutStatus } from '../../src/health/status/screen.ts';
import { computeLoad, takeSample } from '../../src/health/top/load.ts';
import { TopView } from '../../src/health/top/view.ts';
import type { NodeUsage } from '../../src/model/usage.ts';
import { changeAt, makeOverview, NOW_MS } from '../cli/overviews.ts';
import { startOnTerminal } from '../cli/pty.ts';
import { CLI_WAIT, fakeAgent, shoal } from '../cli/shoal.ts';
import { until } from '../support/until.ts';

const makeUsage = (slot: number, service = 'service1'): NodeUsage => ({
  intervalMs: 1000,
  cpuCount: 4,
  cpuCores: 1,
  memoryBytes: 1e9,
  memoryTotalBytes: 4e9,
  tasks: [
    {
      id: `t${slot}`,
      serviceId: 's',
      serviceName: service,
      name: `${service}.${slot}`,

      cpuCores: slot / 4,
      memoryBytes: 3e6 / slot,
      rxBytesPerSecond: 100,
      txBytesPerSecond: 2000,
    },
  ],
});
const usages = new Map([
  ['id1', makeUsage(1)],
  ['id2', makeUsage(2)],
]);

t.test('rates are sums over nodes, and do not jump when a node returns or restarts', async (t) => {
  const first = makeOverview(4, 1, 1000);
  const before = { ...first, nodes: changeAt(first.nodes, 2, { ports: [] }) };
  const later = makeOverview(4, 1, 1010);
  const restarted = { ports: makeOverview(1, 1, 3).ports };
  const overview = { ...later, atMs: NOW_MS + 2000, nodes: changeAt(later.nodes, 3, restarted) };
  const load = computeLoad({ overview, usages }, before);
  t.strictSame(load.services, [
    {
      name: 'service1',
      running: 2,
      desired: 2,
      flowsPerSecond: 10,
      failuresPerSecond: 0,

      openFlows: 4,
      cpuCores: 0.75,
      memoryBytes: 4.5e6,
      rxBytesPerSecond: 200,
      txBytesPerSecond: 4000,
    },
  ]);
  t.strictSame(
    load.nodes.map((node) => node.flowsPerSecond),
    [5, 5, undefined, undefined],
  );
  t.strictSame(load.unmeasured, ['node3', 'node4']);
  const reused = {
    ...overview,
    nodes: changeAt(overview.nodes, 0, { countedAtMs: NOW_MS + 1000 }),
  };
  t.equal(
    computeLoad({ overview: reused, usages }, before).nodes[0]?.flowsPerSecond,
    10,
    'by the time of its counters',
  );
});

t.test('keys switch, sort and scroll, and the view fills the terminal exactly', async (t) => {
  const overview = makeOverview(100, 200);
  const view = new TopView(
    'services',
    'cpu',
    overview,
    computeLoad({ overview, usages }, undefined),
  );
  const terminal = { columns: 80, rows: 24, hasColour: false };
  const press = (...keys: string[]) => {
    for (const key of keys) t.ok(view.onKey(key));
    const lines = view.render(terminal).map((line) => paint(line, terminal));
    t.equal(lines.length, 24);
    return lines.slice(4);
  };
  t.strictSame(press().slice(0, 3), [
    '[1 services]  2 tasks   3 nodes   4 requests   by cpu; 1-17 of 200 (arrows)',
    'SERVICE    TASKS  FLOWS/S  FAIL/S  OPEN     RX/S     TX/S   CPU   MEMORY',
    'service1     2/2        -       -   100     200B    4.0kB   75%    4.5MB',
  ]);
  t.match(press('end', 'down').at(-2), /^service200 /);
  t.match(press('up')[0], '183-199 of 200');
  t.match(press('2')[2], /^service1\.2 +node2 /);
  t.match(press('m')[2], /^service1\.1 +node1 /);
  t.match(press('tab', 'n', 'r', 'constructor', '9', '')[2], /^node100 /);
  t.notOk(view.onKey('q'));
});

t.test('long names stay distinct in top and status', async (t) => {
  const terminal = { columns: 80, rows: 24, hasColour: false };
  const show = (nameOf: (at: number) => string) => {
    const base = makeOverview(1, 60);
    const overview = {
      ...base,
      services: base.services.map((one, at) => ({ ...one, name: nameOf(at) })),
      ports: base.ports.map((one, at) => ({ ...one, service: nameOf(at) })),
    };
    const load = computeLoad({ overview, usages: new Map() }, undefined);
    const top = new TopView('services', 'cpu', overview, load).render(terminal);
    return [top, layOutStatus(overview, terminal)].map((lines) =>
      lines.map((line) => paint(line, terminal)),
    );
  };
  const [top = []] = show((at) => `shop_a-rather-long-service-name-number-${at}`);
  t.match(
    top.join('\n'),
    /\nSERVICE +TASKS .*CPU.*\nshop_a-rather-long-service-name-number-0 +2\/2 /,
  );
  const long = 'x'.repeat(45);
  for (const nameOf of [
    (at: number) => `shop${long}${long}${at}`,
    (at: number) => `shop${at}${long}${long}`,
    (at: number) => `shop${'x'.repeat(14)}${at}${long}${long}`,
  ])
    for (const lines of show(nameOf))
      for (const pattern of [/^(shop\S+)/, /^tcp\S+ +(shop\S+)/]) {
        const names = lines.flatMap((line) => pattern.exec(line)?.[1] ?? []);
        t.strictSame([...new Set(names)], names);
        t.ok(lines.filter((line) => /shop\S*…/.test(line)).length > 10);
      }
});

async function startAgent(t: Parameters<typeof fakeAgent>[0]) {
  const state = { samples: 0, fault: '' };
  const agent = await fakeAgent(t, ({ path }) => {
    if (state.fault === 'away') return { status: 503, body: { message: 'the agent is starting' } };
    if (path.includes('id2')) return { status: 502, body: { message: 'no answer' } };
    if (path.endsWith('usage')) return { status: 200, body: makeUsage(1) };
    if (state.fault === 'bug') return { status: 200, body: {} };
    state.samples += 1;
    return {
      status: 200,
      body: { ...makeOverview(2, 1, 7 * state.samples), atMs: 1000 * state.samples },
    };
  });
  return { state, env: { SHOAL_SOCKET: agent.socket } };
}

t.test('without a terminal it prints one sample', async (t) => {
  const { env } = await startAgent(t);
  const { code, stdout, stderr } = await shoal(['top', '--interval', '1s'], env);
  t.equal(code, 1);
  t.match(stderr, /^shoal: the result is incomplete: node2 gave no figures/);
  t.match(
    stdout,
    /\n14 flows\/s, 0 failures\/s, CPU 25% of 4 cores, memory 1\.0GB of 4\.0GB\n.* missing for node2\./,
  );
  t.match(
    stdout,
    /\nSERVICE .*\nservice1 +2\/2 +14 .*\n\nTASK .*\nservice1\.1 .*\n\nNODE .*\nnode1 .*\nnode2 .*\n$/,
  );
  const nodes = await shoal(['top', 'nodes', '--json', '--interval', '1s'], env);
  t.match(JSON.parse(nodes.stdout), [{ name: 'node1', cpuCores: 1, flowsPerSecond: 7 }]);
  t.match(await shoal(['top', '--interval', '1ms'], env), { code: 2, stderr: /from 1s to 1h/ });
});

t.test('requests show by status class, with their latency', async (t) => {
  const base = makeOverview(1, 2);
  const counts = { '2xx': 1900, '3xx': 0, '4xx': 99, '5xx': 1, unanswered: 0 };
  const requests = { counts, denied: 0, stalled: 0, perSecond: 100, p50Ms: 4.21, p99Ms: 1520 };
  const overview = { ...base, services: changeAt(base.services, 1, { requests }) };
  const { socket } = await fakeAgent(t, ({ path }) => ({
    status: 200,
    body: path.endsWith('usage') ? makeUsage(1) : overview,
  }));
  const top = (...words: string[]) =>
    shoal(['top', ...words, '--interval', '1s', '--socket', socket], {});
  const { code, stdout } = await top('services', '--once', '--sort', 'name');
  t.equal(code, 0);
  t.match(stdout, /^SERVICE +TASKS .*\nservice1 .*\nservice2 .*\n\n/);
  t.strictSame(stdout.replaceAll(/ +/g, ' ').split('\n').slice(4), [
    'SERVICE REQ/S 2XX 3XX 4XX 5XX NO ANSWER P50 P99',
    'service2 100 95% 0 5% <1% 0 4.2ms 1.5s',
    '',
  ]);
  t.strictSame(JSON.parse((await top('requests', '--json')).stdout), [
    { name: 'service2', ...requests },
  ]);
});

t.test('a node whose figures are malformed counts as not measured', async (t) => {
  const usage = makeUsage(1);
  const overview = makeOverview(2, 1);
  for (const tasks of [
    [null],
    [{ ...usage.tasks[0], name: 7 }],
    [{ ...usage.tasks[0], cpuCores: 'x' }],
  ]) {
    const { socket } = await fakeAgent(t, ({ path }) => ({
      status: 200,
      body: path.includes('id2') ? { ...usage, tasks } : path.endsWith('usage') ? usage : overview,
    }));
    const client = new AgentClient(socket, 30_000);
    t.strictSame(computeLoad(await takeSample(client, client), undefined).unmeasured, ['node2']);
  }
});

t.test('the terminal is restored whatever ends the view', async (t) => {
  const script = `before=$(stty -g); sh -c 'echo "pid $$"; exec $SHOAL top --interval 1s'; echo "code $?"; [ "$before" = "$(stty -g)" ] && echo restored`;
  const endings = { q: 0, '\x03': 130, SIGTERM: 143, SIGHUP: 129, bug: 70 };
  const end = async ([how, code]: [string, number]) => {
    const { env, state } = await startAgent(t);
    const terminal = startOnTerminal(t, script, env);
    await until('the view is drawn', CLI_WAIT, () => terminal.output().includes('q quit'));
    if (how === 'q') {
      state.fault = 'away';
      await until('the view outlasts its agent', CLI_WAIT, () =>
        terminal.output().includes('Not up to date: the agent is starting'),
      );
    }
    if (how === 'bug') state.fault = how;
    else if (how.startsWith('SIG'))
      process.kill(Number(/pid (\d+)/.exec(terminal.output())?.[1]), how);
    else terminal.type(how);
    const [, after = ''] = (await terminal.finished).output.split('\x1b[?7h\x1b[?25h\x1b[?1049l');
    t.match(after, `code ${code}\r\nrestored`, JSON.stringify(how));
    if (how === 'bug') t.match(after, 'TypeError', 'the stack stays on the screen');
  };
  await Promise.all(Object.entries(endings).map(end));
});
