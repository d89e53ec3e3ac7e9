import t from 'tap';
import { confirmPorts } from '../../../src/cli/stack/closed-ports.ts';
import { waitingFor } from '../../../src/cli/stack/wait.ts';

async function confirm(
  Labels: object,
  node: object,
  PublishMode = 'ingress',
  host = 'n1',
  setsAccess = true,
) {
  const notices: string[] = [];
  const overview = { problems: [], services: [], nodes: [{ id: 'n3', name: 'node3', ...node }] };
  const service = {
    ID: 'db',
    Spec: { Name: 'db', Labels },
    Endpoint: { Ports: [{ PublishedPort: 80, PublishMode }] },
  };
  const options = { ...waitingFor(0, true), notify: (line: string) => notices.push(line) };
  const tasks = [{ NodeID: host, Status: { State: 'running' } }];
  const api = { overview: async () => overview, tasks: async () => tasks };
  await confirmPorts(api as never, [service] as never, options, setsAccess);
  return notices;
}

t.test('a node that may serve a port by its former access rules is named', async (t) => {
  const disconnected = { state: 'disconnected' };
  for (const labels of [{ 'shoal.allow-from': '192.0.2.1' }, { 'shoal.bind': '127.0.0.1' }]) {
    await t.rejects(confirm(labels, disconnected), {
      code: 'CLI_PARTIAL',
      message: /of db keep .* on node3/,
    });
    t.match(await confirm(labels, { state: 'down' }), [/^warning: .* on node3 \(down\)/]);
    for (const node of [
      { state: 'ready' },
      { state: 'down', isSiteOffline: true },
      { state: 'down', hasLeft: true },
    ])
      t.strictSame(await confirm(labels, node), []);
    t.strictSame(await confirm(labels, disconnected, 'host'), []);
    await t.rejects(confirm(labels, disconnected, 'host', 'n3'), { code: 'CLI_PARTIAL' });
    t.strictSame(await confirm(labels, disconnected, 'ingress', 'n3', false), [], 'a scale');
  }
  t.strictSame(await confirm({}, disconnected), []);
});
