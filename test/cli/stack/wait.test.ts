import t from 'tap';
import type { ServiceJson, TaskJson } from '../../../src/cli/client/docker-json.ts';
import { awaitReplaced, waitingFor } from '../../../src/cli/stack/wait.ts';

const NODES = [
  { ID: 'n1', Status: { State: 'ready' } },
  { ID: 'n2', Status: { State: 'down' } },
];
const WEB = {
  ID: 's1',
  Spec: { Name: 'web', Mode: { Replicated: { Replicas: 1 } } },
  UpdateStatus: { StartedAt: '2026-01-01T00:00:00Z' },
} as ServiceJson;
const REPLACED = {
  ServiceID: 's1',
  NodeID: 'n1',
  DesiredState: 'shutdown',
  Status: { State: 'running' },
};

/** Each look gets the next task, and the last one stays. */
async function wait(tasks: readonly object[], timeoutMs = 60_000, service = WEB) {
  const notices: string[] = [];
  let looks = 0;
  const list = async () => [tasks[Math.min(looks++, tasks.length - 1)] as TaskJson];
  const notify = (line: string) => void notices.push(line);
  const api = { client: { get: async () => NODES } } as never;
  await awaitReplaced(api, [service], list, { ...waitingFor(timeoutMs), notify });
  return { looks, notices };
}

t.test('a wait ends when the former version has stopped', async (t) => {
  const ended = { ...REPLACED, Status: { State: 'shutdown' } };
  t.strictSame(await wait([REPLACED, REPLACED, ended]), { looks: 3, notices: [] });
});

t.test('a scale to 0 waits until the task has stopped', async (t) => {
  const Spec = { Name: 'db', Mode: { Replicated: { Replicas: 0 } } };
  const removed = { ...REPLACED, DesiredState: 'remove' };
  const tasks = [removed, { ...removed, Status: { State: 'shutdown' } }];
  const service = { ID: 's1', Spec } as ServiceJson;
  t.strictSame(await wait(tasks, 60_000, service), { looks: 2, notices: [] });
  await t.rejects(wait([removed], 0, service), { code: 'CLI_PARTIAL', message: /db: an old task/ });
});

t.test('other tasks do not hold it', async (t) => {
  for (const fields of [{ NodeID: 'n2' }, { DesiredState: 'running' }, { ServiceID: 's2' }])
    t.strictSame(await wait([{ ...REPLACED, ...fields }]), { looks: 1, notices: [] });
  const { UpdateStatus: _status, ...created } = WEB;
  t.strictSame(await wait([REPLACED], 60_000, created), { looks: 0, notices: [] });
});

t.test('a task that does not stop is named, and fails nothing', async (t) => {
  t.strictSame((await wait([REPLACED], 0)).notices, [
    "web: an old task is still running: see 'shoal service ps web'",
  ]);
});
