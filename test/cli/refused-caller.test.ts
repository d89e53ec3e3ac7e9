/** Commands say that the agent refuses their caller, and do not blame nodes or connections. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { gatherReport } from '../../src/health/report/gather.ts';
import { makeOverview } from './overviews.ts';
import { fakeAgent, scratch, startRunner } from './shoal.ts';

t.setTimeout(180_000);

const ROLE_REFUSAL = 'the role viewer may not call this: this needs the role admin';
const REVOKED = 'credential c is revoked';

t.test('a tool that needs an admin is refused once', async (t) => {
  const nodes = ['a', 'b'].map((id) => ({
    id,
    hostname: id,
    role: 'manager',
    state: 'ready',
    availability: 'active',
    isSelf: id === 'a',
  }));
  const { socket } = await fakeAgent(t, ({ method, path }) => {
    if (method === 'POST' || path.endsWith('/log'))
      return { status: 403, body: { message: ROLE_REFUSAL } };
    if (path.includes('overview')) return { status: 200, body: makeOverview(2, 1) };
    return { status: 200, body: path === '/shoal/v1/nodes' ? nodes : [] };
  });
  const run = startRunner(t, socket);
  for (const line of ['doctor', 'trace web', 'bench mesh'])
    t.match(
      await run(line.split(' ')),
      { code: 1, stdout: /^$/, stderr: new RegExp(`^shoal: ${ROLE_REFUSAL}\n$`) },
      line,
    );
  const { missing } = await gatherReport(socket, { timeoutMs: 60_000, bytesMax: 1e6 });
  t.match(missing.get('nodes/a/log.jsonl'), /needs the role admin/);
});

/** The agent revokes its caller as soon as a stream or a forwarded port is open. */
async function startRevokingAgent(t: Test): Promise<string> {
  const service = { ID: 's', Spec: { Name: 'web', TaskTemplate: {} } };
  const answers: Readonly<Record<string, unknown>> = {
    '/services/web': service,
    '/tasks': [{ ID: 't', Slot: 1, NodeID: 'n', Status: { State: 'running' } }],
    '/containers/t/exec': { Id: 'e' },
    '/shoal/v1/nodes/n/tasks/t/ports': { listening: [80] },
  };
  let isRevoked = false;
  const server = createServer(({ url = '', socket }, response) => {
    if (isRevoked) return void response.writeHead(403).end(JSON.stringify({ message: REVOKED }));
    const path = url.replace(/\?.*/, '');
    isRevoked = /(?:logs|ports)$/.test(path);
    if (path.endsWith('logs')) response.write('\x01', () => socket.destroy());
    else response.end(JSON.stringify(answers[path] ?? []));
  });
  server.on('upgrade', (_request, socket) => {
    isRevoked = true;
    socket.end('HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n');
  });
  const path = join(scratch(t), 'agent.sock');
  await once(server.listen(path), 'listening');
  t.teardown(() => server.close());
  return path;
}

t.test('a stream that a revocation has closed says so', async (t) => {
  const run = startRunner(t, '/nonexistent');
  for (const [command, rest, code] of [
    ['service logs', '-f web', 1],
    ['service exec', 'web true', 125],
    ['port-forward', 'web :80', 1],
  ] as const) {
    const words = [
      ...command.split(' '),
      '--socket',
      await startRevokingAgent(t),
      ...rest.split(' '),
    ];
    t.match(await run(words), { code, stderr: `shoal: ${REVOKED}` }, command);
  }
});
