import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync, statSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import {
  HIDDEN,
  redactHistory,
  redactLog,
  redactObject,
  redactStatus,
  redactText,
} from '../../src/health/report/core/redact.ts';
import { gatherReport } from '../../src/health/report/gather.ts';
import { RECORD_MESSAGE } from '../../src/model/history.ts';
import { makeOverview } from '../cli/overviews.ts';
import { fakeAgent, scratch, shoal } from '../cli/shoal.ts';
import { fc } from '../support/properties.ts';

// `test/e2e/page-privacy.test.ts` searches the report of a real swarm.
const MARK = 'hunter2';

t.test('a spec keeps what helps, and hides all other strings', async (t) => {
  const spec = (secret: string, list: unknown) => ({
    Name: 'web',
    Labels: {
      Name: secret,
      'shoal.balance': 'lc',
      'shoal.drain': secret,
      'shoal.check.path': secret,
      'shoal.bench': secret,
    },
    TaskTemplate: {
      ContainerSpec: {
        Image: 'nginx:1',
        Env: list,
        Command: list,
        Args: list,
        Hostname: secret,
        Healthcheck: { Test: list, Retries: 3 },
        Mounts: [
          {
            Type: 'volume',
            Target: secret,
            VolumeOptions: { DriverConfig: { Options: { o: secret } } },
          },
        ],
        FieldOfTomorrow: { Text: secret },
      },
      Networks: [{ Target: 'abc' }],
      Placement: { Constraints: ['node.role == manager', `node.labels.a==${secret}`] },
    },
  });
  t.strictSame(redactObject(spec(`/${MARK}`, [MARK])), spec(HIDDEN, HIDDEN));
});

t.test('texts that may quote a secret are reduced', async (t) => {
  const error = `exec: "backup ${MARK}": executable file not found in $PATH`;
  const lines = [
    { msg: 'task action failed', task: 't', error },
    { msg: 'task unhealthy', task: 't', output: MARK },
    {
      msg: 'published port or label ignored',
      reason: `label shoal.drain=a is ignored ${MARK} is ignored`,
    },
    { msg: RECORD_MESSAGE, objectKind: 'request', via: 'ssh', by: MARK, from: MARK, note: MARK },
    { msg: RECORD_MESSAGE, objectKind: 'credential', via: 'ssh', note: MARK },
    { msg: 'cluster API request failed', url: `/build?buildargs=${MARK}` },
    {
      msg: 'failed',
      err: { stack: `Unexpected token 'h', "${MARK}" is not valid JSON\n at parse` },
    },
    {
      msg: `SWMTKN-1-abc-${MARK} SWMKEY-1-${MARK}+/= https://user:${MARK}@host/ -----BEGIN KEY-----\n${MARK}`,
    },
  ];
  const log = redactLog(`${lines.map((line) => JSON.stringify(line)).join('\n')}\nraw ${MARK}\n`);
  t.equal(log.split('\n').length, lines.length + 1);
  const all = [
    log,
    redactStatus({ serviceProblems: { web: error }, warnings: [`task web.1 mounts /${MARK}`] }),
    redactHistory([
      { objectKind: 'task', note: `rejected (${error})` },
      { objectKind: 'credential', via: 'ssh', by: MARK, from: MARK, name: MARK, note: MARK },
    ]),
    redactObject({ Status: { Err: error, Message: error } }),
  ].map((value) => JSON.stringify(value));
  t.notMatch(all.join(), MARK);
  for (const text of all) t.match(text, 'the command was not found');
});

t.test('no answer makes the redaction throw', async (t) => {
  await fc.assert(
    fc.property(fc.jsonValue(), fc.string({ unit: 'binary' }), (value, text) => {
      redactObject(value);
      redactStatus(value);
      redactText(text);
      const log = redactLog(
        `${JSON.stringify({ msg: text, task: value, error: value, url: value })}\n${text}`,
      );
      return !/[^\P{Cc}\n]/u.test(log);
    }),
  );
  t.pass('holds for all cases');
});

const HOSTNAMES = {
  a: 'node1',
  b: '../../\x1b[2J',
  c: 'node1',
  old: 'partial',
  gone: 'lost',
  slow: 'frozen',
};

function startSwarm(t: Parameters<typeof fakeAgent>[0]) {
  return fakeAgent(t, ({ path }) => {
    const ok = (body: unknown) => ({ status: 200, body });
    if (path === '/shoal/v1/nodes')
      return ok(
        Object.entries(HOSTNAMES).map(([id, hostname]) => ({
          id,
          hostname,
          role: 'manager',
          isSelf: id === 'a',
        })),
      );
    if (path.includes('/slow/')) return new Promise(() => {});
    if (path.includes('/gone/'))
      return { status: 502, body: { message: 'node lost is not reachable' } };
    if (path.includes('/old/') && !path.endsWith('status')) return { status: 404, body: {} };
    if (path.endsWith('overview')) return ok(makeOverview(2, 1));
    if (path.endsWith('metrics')) return ok('metric 1\n'.repeat(1000));
    return ok(path.endsWith('log') ? { text: '{"msg":"agent started"}\n' } : []);
  });
}

t.test('the archive is private, and names what it lacks', async (t) => {
  const agent = await startSwarm(t);
  const out = join(scratch(t), 'report.tar.gz');
  const report = (file: string) =>
    shoal(['report', '--out', file, '--timeout', '4s', '--socket', agent.socket]);
  const { code, stdout, stderr } = await report(out);
  t.equal(code, 1);
  t.match(stdout, /from 4 of 6 nodes\./);
  t.equal(stderr, 'shoal: the result is incomplete: no response came from frozen and lost\n');
  t.equal(statSync(out).mode & 0o777, 0o600);
  const tar = (...args: string[]) =>
    execFileSync('tar', ['-zf', out, ...args], { encoding: 'utf8' });
  const names = tar('-t')
    .trim()
    .split('\n')
    .map((name) => name.replace(/^shoal-report-\w+\//, ''));
  t.strictSame(
    names.filter((name) => name.endsWith('log.jsonl')),
    ['_._..___2J', 'node1+2', 'node1'].map((folder) => `nodes/${folder}/log.jsonl`),
  );
  for (const name of [
    'status.txt',
    'problems.json',
    'swarm/history.json',
    'nodes/partial/status.json',
  ])
    t.ok(names.includes(name), name);
  const index = tar('-xO', '--wildcards', '*/README.txt');
  t.match(
    index,
    'frozen: the time limit has passed: raise --timeout\n  lost: node lost is not reachable',
  );
  t.match(index, /nodes\/partial\/log.jsonl: .*does not support this/);
  t.notOk(index.includes('\x1b'));
  t.notOk(
    agent.calls.some(({ path }) => /^\/swarm|snapshot/.test(path)),
    'keys are never asked for',
  );

  const before = readFileSync(out);
  t.match(await report(out), { code: 2, stderr: /exists: remove it/ });
  t.same(readFileSync(out), before);
  symlinkSync(`${out}.target`, `${out}.link`);
  t.match(await report(`${out}.link`), { code: 2 });
  t.match(await shoal(['report', '--out', `${out}.target`, '--socket', `${out}.sock`]), {
    code: 1,
    stderr: /no agent socket/,
  });
  t.notOk(existsSync(`${out}.target`));
});

t.test('the size is bounded', async (t) => {
  const agent = await startSwarm(t);
  const { files, missing } = await gatherReport(agent.socket, { timeoutMs: 2000, bytesMax: 8000 });
  t.ok([...files.values()].reduce((sum, { length }) => sum + length, 0) <= 8000);
  t.equal(
    missing.get('nodes/node1/metrics.txt'),
    'its 9000 bytes exceed the size limit of the report',
  );
  t.ok(files.has('nodes/node1/status.json'));
});
