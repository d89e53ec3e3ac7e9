/** `shoal service rollback` and the errors that suggest it, against an agent that reports a given verdict. */

import t, { type Test } from 'tap';
import { REFUSED_ROLLBACK_REMEDY } from '../../src/model/updates/texts.ts';
import { fakeAgent, startRunner } from './shoal.ts';

const TASK = {
  ID: 't',
  ServiceID: 's',
  Slot: 1,
  CreatedAt: '2026-01-01T00:00:00Z',
  DesiredState: 'running',
  Status: { State: 'running' },
};

/** @param continued The status after "continue anyway". */
async function run(t: Test, line: string, UpdateStatus: object, continued = UpdateStatus) {
  const service = {
    ID: 's',
    Version: { Index: 7 },
    Spec: {
      Name: 'web',
      Mode: { Replicated: { Replicas: 1 } },
      TaskTemplate: { ContainerSpec: { Image: 'host' } },
    },
    UpdateStatus,
  };
  const writes: string[] = [];
  const { socket } = await fakeAgent(t, ({ method, path }) => {
    if (method === 'POST') writes.push(path);
    if (path.endsWith('/continue')) service.UpdateStatus = continued;
    const list = path.startsWith('/tasks') ? [TASK] : [];
    return { status: 200, body: path.startsWith('/services/') ? service : list };
  });
  return { ...(await startRunner(t, socket)(line.split(' '))), writes };
}

const completed = (more: object = {}) => ({
  State: 'rollback_completed',
  Verdict: { State: 'completed', Rollback: true, ...more },
});

t.test('a rollback fails while the service is still down', async (t) => {
  const Finding = { Cause: 'not-serving', Evidence: 'no task listens on its ports' };
  t.match(await run(t, 'service rollback web', completed({ Down: true, Finding })), {
    code: 1,
    stderr: /web is still down after its rollback \(no task listens on its ports\)/,
  });
  t.equal((await run(t, 'service rollback web', completed())).code, 0);
});

t.test('only `rollback --force` overrides a refusal', async (t) => {
  const plain = '/services/s/update?version=7&rollback=previous';
  for (const [line, path] of [
    ['service rollback --force web', `${plain}&force=true`],
    ['service rollback web', plain],
    ['service update --rollback --force web', plain],
  ] as const)
    t.strictSame((await run(t, line, completed())).writes, [path], line);
});

t.test('a refused automatic rollback is not advised again', async (t) => {
  const Message = 'the spec before cannot be used any more: the port is taken';
  const Verdict = {
    State: 'paused',
    Finding: { Cause: 'rollback-refused', Evidence: Message },
    Remedy: REFUSED_ROLLBACK_REMEDY,
  };
  const { code, stderr } = await run(t, 'service update --force web', {
    State: 'paused',
    Message,
    Verdict,
  });
  t.equal(code, 1);
  t.match(stderr, /the port is taken: deploy a version that works/);
  t.notMatch(stderr, 'service rollback');
});

t.test('continuing a rollback writes no spec, which would discard its status', async (t) => {
  const writesSpec = async (flags: string, State: string, next: string) => {
    const line = `service update -d --continue-anyway ${flags}web`;
    const { code, stderr, writes } = await run(t, line, { State }, { State: next });
    t.strictSame([code, stderr, writes.at(-1)], [0, '', '/shoal/v1/services/s/continue']);
    return writes.some((path) => path.startsWith('/services/s/update'));
  };
  t.notOk(await writesSpec('', 'rollback_started', 'rollback_started'), 'held');
  t.notOk(await writesSpec('', 'rollback_paused', 'rollback_started'), 'paused by a timeout');
  t.ok(await writesSpec('', 'rollback_paused', 'rollback_paused'), 'paused by a crash');
  t.ok(await writesSpec('', 'paused', 'paused'), 'a write still resumes a paused update');
  for (const flags of ['--force ', '--env-add A=1 '])
    t.ok(await writesSpec(flags, 'rollback_started', 'updating'), flags);
});
