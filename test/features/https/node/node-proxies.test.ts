import { once } from 'node:events';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { pino } from 'pino';
import t, { type Test } from 'tap';
import type { CaddyTaskDependencies } from '../../../../src/features/https/node/caddy-task.ts';
import { NodeProxies } from '../../../../src/features/https/node/node-proxies.ts';
import type { TaskNetworks } from '../../../../src/runtime/index.ts';
import { temporaryFolder } from '../../../api/harness.ts';
import { taskOf } from '../../../control/orchestrate/objects.ts';

const task = { ...taskOf('t'), serviceLabels: { 'shoal.http.proxy': 'true' } };

/** Starts a proxy's task as the worker does, on a node that has its assignments only from the disk. */
async function startWithoutManager(t: Test, file: string | undefined, unknown: string[] = []) {
  const folder = temporaryFolder(t);
  const socket = join(folder, 'admin.sock');
  const seen = { file, loaded: [] as string[], isAnnounced: false };
  const proxies = new NodeProxies({
    files: {
      socketOf: () => socket,
      hasConfig: () => seen.file !== undefined,
      writeConfig: (_: string, config: string) => (seen.file = config),
    },
    log: pino({ level: 'silent' }),
    assignments: () => ({
      tasks: [task],
      services: [],
      attachments: [],
      certificates: new Map(),
      cluster: { savesSecrets: true },
    }),
    isConfirmed: () => false,
  } as unknown as CaddyTaskDependencies);
  const networks = proxies.extend({
    wire: async () => {},
    announce: async () => (seen.isAnnounced = true),
  } as unknown as TaskNetworks);
  const caddy = createServer(async (request, response) => {
    const config = await text(request);
    const refused = unknown.find((name) => config.includes(name));
    if (refused) return void response.writeHead(400).end(`json: unknown field "${refused}"`);
    seen.loaded.push(config);
    response.end();
  });
  t.teardown(() => {
    proxies.close(false);
    caddy.close();
  });
  await networks.wire(task, join(folder, 'no-namespace'), 'starting');
  t.ok(seen.file, 'Caddy finds a file at its start');
  await once(caddy.listen(socket), 'listening');
  await networks.announce(task.id);
  t.ok(seen.isAnnounced, 'the task gets clients');
  t.equal(proxies.statuses()[0]?.status.failure, undefined);
  return seen;
}

t.test('after a power failure Caddy is configured from the saved assignments', async (t) => {
  const { file, loaded } = await startWithoutManager(t, undefined);
  t.strictSame(loaded, [file]);
});

t.test("an earlier agent's file stays, because it may have more certificates", async (t) => {
  const { file, loaded } = await startWithoutManager(t, 'earlier');
  t.strictSame([file, loaded], ['earlier', []]);
});

t.test('each Caddy gets all the settings that it knows', async (t) => {
  const stalls = ['read_idle_timeout', 'write_idle_timeout'];
  for (const unknown of [[], stalls]) {
    const { file = '', loaded } = await startWithoutManager(t, undefined, unknown);
    t.strictSame(loaded, [file]);
    t.match(file, 'shutdown_delay');
    for (const name of stalls) t.equal(file.includes(name), !unknown.includes(name), name);
  }
});
