/** The proxy process: serves published ports and names for the agent, and goes on without it. */
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type Socket } from 'node:net';
import { FULL_VERSION } from '../../../base/io/build-info.js';
import type { Logger } from '../../../base/logger.js';
import { InheritedSockets, listeningSockets } from '../../../dataplane/io/index.js';
import { Channel } from './channel.js';
import { Listeners } from './listeners.js';
import { INHERITED_VARIABLE, proxyProcess, spawnProxy } from './processes.js';
import {
  type AgentCalls,
  type ProxyCalls,
  type ProxySettings,
  ROWS_FORMAT,
  type RowChange,
} from './protocol.js';

const CHECK_INTERVAL_MS = 1000;
/** Time for the agent that started this process to connect. */
const FIRST_AGENT_MS = 10_000;
/** Log lines kept for the next agent. */
const UNSENT_LINES_MAX = 32;

const settings: ProxySettings = JSON.parse(process.argv[2] ?? '');
const { socketPath } = proxyProcess(settings.socketStem, process.pid);
const unsent: Parameters<AgentCalls['log']>[] = [];
let agent: Channel<AgentCalls> | undefined;
let isRetired = false;
let timer = setTimeout(check, FIRST_AGENT_MS);

function write(...line: Parameters<AgentCalls['log']>): void {
  if (agent !== undefined) agent.notify('log', ...line);
  else if (unsent.length < UNSENT_LINES_MAX) unsent.push(line);
}

const log: Logger = {
  debug: () => {},
  info: (...line) => write('info', ...line),
  warn: (...line) => write('warn', ...line),
  error: (...line) => write('error', ...line),
};
const inherited = new InheritedSockets(
  Array.from({ length: Number(process.env[INHERITED_VARIABLE] ?? 0) }, (_, i) => 3 + i),
);
const listeners = new Listeners(settings, inherited, log, (states) =>
  agent?.notifyLatest('ports', states),
);

function serve(socket: Socket): void {
  const { ingress } = listeners;
  let staged: readonly RowChange[] | undefined;
  const channel: Channel<AgentCalls> = new Channel(socket, {
    hello: () => {
      agent = channel;
      for (const line of unsent.splice(0)) write(...line);
      const rows = listeners.rows.changesFrom();
      return { settings, version: FULL_VERSION, format: ROWS_FORMAT, rows };
    },
    update: (changes, flows) => {
      staged = undefined;
      return listeners.update(changes, flows);
    },
    stage: (changes) => {
      staged = changes;
    },
    stats: () => listeners.stats(),
    flows: ({ service, countMax }) => ingress.flows(service, countMax),
    flowsTo: (taskIds) => taskIds.map((id) => ingress.flowsTo(id)),
    resume: () => {
      listeners.setOverlayDown(false);
      listeners.probe();
    },
    spawn: (command) => spawnProxy(command, listeningSockets()),
    retire: () => {
      isRetired = true;
      checkLater();
      return listeners.retire();
    },
  } satisfies ProxyCalls);
  void channel.closed.then(() => {
    if (agent !== channel) return;
    agent = undefined;
    if (staged !== undefined) void listeners.update(staged);
    if (listeners.rows.of('overlay').get('') === 'agent') listeners.setOverlayDown(true);
    return check();
  });
}

function checkLater(): void {
  clearTimeout(timer);
  timer = setTimeout(check, CHECK_INTERVAL_MS);
}

/** While no agent updates this process: exits if nothing is left to serve, or if no agent can find it any more. */
async function check(): Promise<void> {
  if (agent !== undefined && !isRetired) return;
  if (!existsSync(settings.dataDir) || !existsSync(socketPath)) return exit();
  await listeners.sweep();
  if (listeners.rows.needSockets || listeners.stats().ingress.flows > 0) return checkLater();
  // The next agent collects the counters.
  if (isRetired && agent === undefined) return checkLater();
  await agent?.call('finished', listeners.stats()).catch(() => {});
  return exit();
}

async function exit(): Promise<void> {
  await listeners.ingress.close();
  process.exit(0);
}

process.on('exit', () => rmSync(socketPath, { force: true }));
process.on('SIGTERM', exit);
// A service manager may send the agent's reload signal to all processes of the service.
process.on('SIGHUP', () => {});
process.on('uncaughtExceptionMonitor', ({ message, stack }) =>
  log.error({ error: message, stack }, 'uncaught exception'),
);
writeFileSync('/proc/self/comm', 'shoal-proxy');
// Only root may connect.
process.umask(0o077);
createServer(serve).listen(socketPath);
