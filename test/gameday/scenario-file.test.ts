import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { text as readAll } from 'node:stream/consumers';
import t from 'tap';
import { CliError } from '../../src/cli/error.ts';
import type { FaultNode } from '../../src/faults/core/selectors.ts';
import { planCompose } from '../../src/gameday/compose-plan.ts';
import { summarizeRun } from '../../src/gameday/findings.ts';
import { runGameday } from '../../src/gameday/gameday.ts';
import { checkReachable, chooseLoadTarget } from '../../src/gameday/load-target.ts';
import { sendRequest } from '../../src/gameday/requests.ts';
import { parseScenario, readScenario } from '../../src/gameday/scenario.ts';
import { scratch } from '../e2e/support/lab.ts';
import { fuzzRuns } from '../support/fuzz.ts';
import { fc } from '../support/properties.ts';
import { outcomeOf } from './recordings.ts';

const dir = scratch(t);
const path = join(dir, 'mine.yaml');
writeFileSync(join(dir, 'host.yml'), 'services: { db: { image: host, command: sleep 1 } }');
writeFileSync(
  join(dir, 'compose.yml'),
  `services:
  web: { image: nginx, ports: ["8080:80", "53:53/udp"] }
  db: { image: postgres, hostname: "pg{{.Task.Slot}}" }
  migrate: { image: postgres, deploy: { mode: replicated-job } }`,
);

function read(text: string) {
  writeFileSync(path, text.includes('steps:') ? text : `${text}\nsteps: [{ wait: 1s }]`);
  return readScenario(path);
}

function plan(text: string, file = 'compose.yml') {
  const scenario = read(`compose: ${file}\n${text}`);
  return planCompose(scenario, scenario.compose!, () => {});
}

t.test('a compose scenario is validated without a lab', async (t) => {
  for (const [text, message] of [
    ['variables: { a: { run: x, inn: db } }', /:2: variables.a.inn: unknown key/],
    ['variables: { a: { in: db } }', /variables.a: 'run' is missing/],
    ['variables: { a: { run: x, match: "(" } }', /match: must be a regular expression/],
    ['variables: { a: { run: "x {a}" } }', /\{a\} before it is declared/],
    ['variables: { node: { run: x } }', /is built in/],
    ['writes: { run: x, read: { run: y } }', /must contain \{value\}/],
    ['writes: { run: "x {value}" }', /'read' is missing/],
    ['expect: [writes.lost == 0]', /add 'writes'/],
    ['expect: [requests.failed == 0]', /nothing sends requests/],
    ['load: { service: db }', /db publishes no TCP port/],
    ['load: { service: wbe }', /no service 'wbe': use one of /],
    ['load: { service: web, url: "http://{node}:81/" }', /port 81, which service web does not/],
    ['load: { service: web, run: x }', /load.service: applies only to HTTP requests/],
    ['load: { service: web, headers: { a: "b\\nc" } }', /HTTP does not allow/],
    ['steps: [{ checks: [{ run: true }] }]', /quote words such as true/],
    ['steps: [{ checks: [{ run: x, within: 5 }] }]', /needs a unit/],
    ['steps: [{ checks: [{ run: x, in: db, network-of: db }] }]', /only one of/],
    ['steps: [{ checks: [{ run: x, in: bd.1 }] }]', /no service 'bd'/],
    ['steps: [{ fault: "partition service:bd" }]', /no service 'bd'/],
    [
      'variables: { leader: a }\nsteps: [{ checks: [{ run: "x {leadr}", must: fail }] }]',
      /did you mean \{leader\}/,
    ],
    ['steps: [{ checks: [{ run: x, must: fail, timeout: 1ms }] }]', /from 100ms/],
    ['steps: [{ fault: pause node2, for: 3s, checks: [{ run: x, after: 3s }] }]', /would be over/],
    [
      'steps: [{ fault: "partition service:db", topology: random, until: checked, checks: [{ run: x }] }]',
      /cannot be combined with 'topology: random'/,
    ],
    ['load: { run: x, in: [db, wbe] }', /no service 'wbe'/],
    ['load: { run: x, in: "pg1,b,c" }', /no service 'b'/],
    ['load: { run: x, in: "db," }', /no service ''/],
    ['load: { run: x, in: {leader} }', /quote a variable/],
    ['setup: [{ run: x, in: db.2 }]', /no task 'db.2'/],
    ['steps: [{ fault: "partition service:db", topology: isolate }]', /needs 2 to 16 replicas/],
    ['steps: [{ fault: "partition task:db.1,service:db,service:web", topology: bridge }]', /has 2/],
    ['steps: [{ checks: [{ run: x, in: db, side: other }] }]', /needs a fault/],
    ['steps: [{ fault: pause node2, checks: [{ run: x, side: other }] }]', /add 'in'/],
    ['expect: [reads.stale == 0]', /add 'writes'/],
    [
      'writes: { run: "{value}", read: { run: y, settle: 1m, within: 30s } }',
      /raise the read's 'within'/,
    ],
    [
      'writes: { run: "{value}", read: { run: y, rate: 0 } }\nexpect: [reads.stale == 0]',
      /repeated reads/,
    ],
    [
      'writes: { run: "{value}", read: { run: y } }\nexpect: [replicas.diverged == 0]',
      /compares replicas/,
    ],
    ['steps: [{ fault: kill node2, unsynced: drop }]', /needs one 'reboot'/],
    ['steps: [{ fault: reboot node2, flap: 5s, unsynced: drop }]', /needs one 'reboot'/],
    ['steps: [{ fault: reboot node2, unsynced: drop }]', /no service has a named volume/],
    ['steps: [{ fault: partition node4 }]', /node4/],
    ['steps: [{ fault: pause node2, until: checked }]', /needs a fault and 'checks'/],
    [
      'steps: [{ faults: [{ fault: pause node2 }, { fault: pause node3, after: 1m }], checks: [{ run: x }] }]',
      /do not overlap/,
    ],
  ] as const)
    t.throws(() => plan(text), message, text);
  t.equal(plan('nodes: "2"\nsteps: [{ faults: [pause node1, { fault: pause node2 }] }]').nodes, 2);
  t.ok(plan('variables: { leader: a }\nsteps: [{ checks: [{ run: "awk {print}", must: fail }] }]'));
  t.throws(() => read('steps: [{ fault: reboot a, unsynced: drop }]'), /unsynced: needs 'compose'/);
  t.throws(() => read('nodes: 2'), /nodes: needs 'compose'/);
  for (const place of ['db', 'app_db.2', 'task:db.node1', 'pg2', '10.0.1.4', '{a}'])
    t.ok(plan(`variables: { a: { run: x } }\nload: { run: [x, 1], in: "${place}" }`), place);
  for (const side of [
    '{a}',
    'task:{a}',
    'service:db-address:{a}',
    'service:db:{a}',
    'service:db:80',
  ])
    t.ok(plan(`variables: { a: { run: x } }\nsteps: [{ fault: "partition ${side}" }]`), side);
  t.strictSame(plan('load: { service: web }').watched.sort(), ['app_db', 'app_web']);
  t.strictSame([plan('').needsEngine, plan('', 'host.yml').needsEngine], [true, false]);
});

t.test('the members of a topology can be separate services', async (t) => {
  const around = (members: string) =>
    `variables: { a: { run: x, in: ${members} } }\nsteps: [{ fault: "partition task:{a}", topology: isolate }]`;
  t.ok(plan(around('[db, web]')));
  t.ok(plan('steps: [{ fault: "partition service:db,service:web", topology: isolate }]'));
  t.throws(() => plan(around('db'), 'host.yml'), /needs 2 to 16 replicas/);
});

t.test("the read's default limit leaves time to settle", async (t) => {
  const limitOf = (keys: string) =>
    read(`writes: { run: "{value}", read: { run: y, ${keys} } }`).writes?.readWithinMs;
  t.strictSame(['', 'settle: 2s', 'settle: 1m'].map(limitOf), [30_000, 30_000, 75_000]);
});

t.test('comparisons and sides need enough replicas', async (t) => {
  const variables = 'variables: { a: { run: x, in: db } }';
  const compare = (place: string) =>
    plan(
      `${variables}\nwrites: { in: ${place}, run: "{value}", read: { run: y } }\nexpect: [replicas.diverged == 0]`,
    );
  const check = (place: string) =>
    plan(
      `${variables}\nsteps: [{ fault: "partition task:db.1", checks: [{ in: ${place}, side: other, run: x }] }]`,
    );
  for (const place of ['db', 'db.1', '[db, app_db.1]']) {
    t.throws(() => compare(place), /runs only in/, place);
    t.throws(() => check(place), /leaves no replica/, place);
  }
  for (const place of ['[db, web]', '"{a}"', '[pg1, pg2]'])
    t.ok(compare(place) && check(place), place);
});

t.test('a compose scenario is not combined with a swarm', async (t) => {
  plan('');
  await t.rejects(
    runGameday([path], { check: true, socket: join(dir, 'absent') }),
    /omit --socket/,
  );
  await t.rejects(runGameday([path, 'leader-lost'], { check: true }), /run it separately/);
});

t.test('load that names a service goes there, and never to the built-in one', async (t) => {
  const target = (text: string, ...ports: number[]) => chooseLoadTarget(read(text), ports);
  const named = 'load: { service: web }';
  const asserted = `${named}\nexpect: [requests.success > 9%]`;
  const withUrl = 'load: { service: web, url: "https://{node}/" }';
  t.equal(target('').requestsTo, 'built-in');
  t.equal(target('compose: c').requestsTo, 'none');
  t.strictSame(target(asserted, 81), {
    requestsTo: 'url',
    url: 'http://{node}:81/',
    isOptional: false,
  });
  for (const text of [
    asserted,
    `${asserted}\ncompose: c`,
    asserted.replace('web', 'web, body: a'),
  ]) {
    t.throws(() => target(text), /no TCP port: add a 'url'/);
    t.throws(() => target(text, 80, 81), /several TCP ports/);
  }
  t.match(target(named), { requestsTo: /^none$/, warning: /no requests are sent/ });
  t.equal(target(withUrl, 80, 443).warning, undefined);
  t.match(target(withUrl, 80).warning, /port 443/);
});

t.test('requests to a lab are refused from outside it', async (t) => {
  const nodeOf = (name: string, address: string): FaultNode => ({
    ...{ id: name, name, address, role: 'follower' },
    ...{ isReady: true, isSelf: name === 'node1', labels: {} },
  });
  const swarm = [nodeOf('node1', '10.213.0.11'), nodeOf('node2', '10.213.0.12')];
  const lab = swarm.map((node) => (node.isSelf ? { ...node, isInLab: true as const } : node));
  const check = (text: string, nodes: readonly FaultNode[], own: string) => () =>
    checkReachable(read(text), chooseLoadTarget(read(text), [80]), nodes, [
      '127.0.0.1/8',
      '::1/128',
      own,
    ]);
  const urlOf = (host: string) => `load: { url: "http://${host}:80/" }`;
  const hosts = ['{node}', '10.213.0.100', '127.0.0.1.example'];
  for (const text of ['', 'load: { service: web }', ...hosts.map(urlOf)]) {
    t.throws(check(text, lab, '192.0.2.1/24'), /'shoal lab exec node1 -- shoal gameday/, text);
    t.throws(check(text, lab, '10.1.2.3/8'), /from outside/, "the machine's own network");
    t.doesNotThrow(check(text, lab, '10.213.0.12/16'), 'on any node of the lab');
    t.doesNotThrow(check(text, lab, '10.213.0.90/24'), "on another host of the lab's network");
    t.doesNotThrow(check(text, swarm, '192.0.2.1/24'), 'a real swarm with the same addresses');
  }
  for (const text of [
    'load: { in: db, run: ping }',
    ...['127.0.0.1', 'localhost', '[::1]'].map(urlOf),
  ])
    t.doesNotThrow(check(text, lab, '192.0.2.1/24'), text);
});

t.test('the verdict says that no request went to the named service', async (t) => {
  const scenario = read('load: { service: web }');
  const summarize = (requestsTo: 'url' | 'none') =>
    summarizeRun([outcomeOf({ scenario, requestsTo })], {}).text;
  t.match(summarize('none'), /^PASSED.*, but NO REQUEST WENT TO service web/);
  t.notMatch(summarize('url'), /NO REQUEST/);
});

t.test('values keep their spelling, and the shell keeps its variables', async (t) => {
  for (const text of ['0644', '1.10', '007', '089', '1e3', '0x1F', '+1', '-0', '.inf', '80']) {
    const { load, steps } = read(`variables: { rate: &n ${text} }
load: { rate: 1e1, headers: { a: ${text}, b: *n }, body: "\${rate}" }
steps: [{ run: "a \${rate} {rate}", checks: [{ run: [a, ${text}, "\${rate}", "{rate}"] }] }]`);
    t.strictSame([load.rate, load.headers, load.body], [10, { a: text, b: text }, `$${text}`]);
    t.equal(steps[0]?.run, `a \${rate} ${text}`);
    t.strictSame(steps[0]?.checks[0]?.command.run, ['a', text, `\${rate}`, text]);
  }
});

t.test('HTTP load has a method, headers and a body', async (t) => {
  const seen: unknown[] = [];
  const server = createServer(async (request, response) => {
    seen.push([request.method, request.headers['x-id'], await readAll(request)]);
    response.end();
  }).listen(0, '127.0.0.1');
  t.teardown(() => server.close());
  await once(server, 'listening');
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;
  for (const keys of ['', 'body: é', 'method: delete, body: a, headers: { X-Id: 7 }'])
    await sendRequest(url, read(`load: { timeout: 10s, ${keys} }`).load);
  t.strictSame(seen, [
    ['GET', undefined, ''],
    ['POST', undefined, 'é'],
    ['DELETE', '7', 'a'],
  ]);
});

t.test('any command is plain data or rejected', async () => {
  const value = fc.oneof(
    { weight: 5, arbitrary: fc.constantFrom('1s', '{a}', 'x {value}', 'fail', '(', ['x', 1]) },
    fc.jsonValue({ maxDepth: 1 }),
  );
  const key = fc.constantFrom('in', 'network-of', 'timeout', 'within', 'match', 'must', 'headers');
  const command = fc
    .tuple(value, fc.dictionary(key, value, { maxKeys: 2 }))
    .map(([run, rest]) => ({ run, ...rest }));
  await fc.assert(
    fc.property(command, fc.boolean(), (one, short) => {
      for (const keys of [
        { load: one },
        { variables: { a: one } },
        { writes: { ...one, read: one } },
        { steps: [{ checks: [one] }] },
      ])
        try {
          structuredClone(parseScenario({ steps: [{ wait: '1s' }], ...keys }, 'file', { short }));
        } catch (error) {
          if (!(error instanceof CliError)) throw error;
        }
    }),
    { numRuns: fuzzRuns(200), seed: 1 },
  );
});
