/** The home directory, programs and variables with which a case's shell commands run. */
import { once } from 'node:events';
import { chmodSync, copyFileSync, mkdirSync, writeFileSync } from 'node:fs';
import { createServer as createHttpServer } from 'node:http';
import { connect, createServer, type Server } from 'node:net';
import { join } from 'node:path';
import { pipeline, Transform } from 'node:stream';
import { AgentClient } from '../../../src/cli/client/agent-client.ts';
import { scratch, type TestLab } from '../../e2e/support/lab.ts';
import { type Finished, run, type Teardown } from '../../e2e/support/process.ts';

/** Longer than the CLI's own timeouts. */
const COMMAND_MS_MAX = 420_000;
/** A waiting command polls five times a second. Dozens would saturate a core, so a long one gets slower responses. */
const THROTTLE = { afterMs: 10_000, delayMs: 700 };

const PROGRAMS = {
  shoal: 'exec "$NODE" "$MAIN" "$@"',
  // Runs the remote command on this machine.
  ssh: 'unset DOCKER_HOST DOCKER_CONTEXT SHOAL_HOST; for last; do :; done; exec sh -c "$last"',
  // `laptop [NAME=VALUE…] COMMAND…` hides the directories that mark a node, and with them this machine's own sockets.
  laptop: `unset SHOAL_SOCKET DOCKER_HOST
exec unshare --mount sh -c 'mount -t tmpfs none /run && mount -t tmpfs none /var/lib && exec env "$@"' sh "$@"`,
};

export interface WorkspaceOptions {
  readonly lab: TestLab;
  /** The `main.js` of the build under test. */
  readonly main: string;
  readonly stack: string;
  readonly port: number;
}

type Shell = (command: string, input?: string) => Promise<Finished>;

export async function openWorkspace(
  owner: Teardown,
  { lab, main, stack, port }: WorkspaceOptions,
): Promise<Shell> {
  const home = scratch(owner);
  const { socket } = lab.lab.node('node1');
  const client = new AgentClient(socket);
  const [swarm, node] = await Promise.all([client.get('/swarm'), client.get('/nodes/node1')]);

  for (const name of ['bin', '.config/shoal']) mkdirSync(join(home, name), { recursive: true });
  for (const [name, text] of Object.entries(PROGRAMS))
    writeFileSync(join(home, 'bin', name), `#!/bin/sh\n${text}\n`, { mode: 0o755 });
  const managers = [{ nodeId: node.ID, url: `ssh://root@lab.invalid${socket}` }];
  writeFileSync(
    join(home, '.config/shoal/swarms.json'),
    JSON.stringify({ swarms: [{ id: swarm.ID, managers }] }),
  );

  // Tasks run as nobody, who may be unable to read the checkout.
  const shared = scratch(owner);
  const app = join(shared, 'app.pl');
  copyFileSync('test/compatibility/differential/app.pl', app);
  for (const path of [shared, app]) chmodSync(path, 0o755);

  const listen = async (name: string, server: Server) => {
    await once(server.listen(join(home, name)), 'listening');
    owner.teardown(() => void server.close());
    return join(home, name);
  };
  let startedAtMs = 0;
  const isThrottled = () => performance.now() - startedAtMs > THROTTLE.afterMs;
  const variables = Object.entries({
    HOME: home,
    PATH: `${join(home, 'bin')}:${process.env['PATH']}`,
    NODE: process.execPath,
    MAIN: main,
    SHOAL_SOCKET: await listen('relay.sock', createRelay(socket, isThrottled)),
    DOCKER_HOST: `unix://${socket}`,
    // The rest is for the cases.
    STACK: stack,
    WEB: `${stack}_web`,
    PORT: port,
    APP: app,
    MOST_CPUS: ((0.6 * Number(node.Description.Resources?.NanoCPUs)) / 1e9).toFixed(1),
    AGENT: socket,
    ENGINE: await listen('engine.sock', createEngine()),
    DEAD: join(home, 'tunnel.sock'),
  }).map(([name, value]) => `${name}=${value}`);

  return (command, input) => {
    startedAtMs = performance.now();
    // `timeout` kills the whole process group, so a hanging command cannot keep the pipes open.
    const shell = ['timeout', '-s', 'KILL', `${COMMAND_MS_MAX / 1000}`, 'sh', '-c', command];
    const argv = lab.lab.commandIn('node1', ['env', '-i', '-C', home, ...variables, ...shell]);
    return run(argv, { input, timeoutMs: 2 * COMMAND_MS_MAX });
  };
}

function createRelay(socket: string, isThrottled: () => boolean): Server {
  return createServer({ allowHalfOpen: true }, (client) => {
    const agent = connect({ path: socket, allowHalfOpen: true });
    const throttle = new Transform({
      transform: (chunk, _encoding, done) =>
        setTimeout(done, isThrottled() ? THROTTLE.delayMs : 0, null, chunk),
    });
    // An error closes both connections, which the command reports.
    pipeline(client, agent, () => {});
    pipeline(agent, throttle, client, () => {});
  });
}

/** Responds as a plain Docker engine does to `/_ping`. */
const createEngine = (): Server =>
  createHttpServer((_request, response) =>
    response
      .writeHead(200, { 'Api-Version': '1.47', Ostype: 'linux', Server: 'Docker/27.5.1 (linux)' })
      .end('OK'),
  );
