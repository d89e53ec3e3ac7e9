/** The data process: carries the node's packets, published ports and names, and goes on without the agent. */
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type Socket } from 'node:net';
import { FULL_VERSION } from '../base/io/build-info.ts';
import { surviveDescriptorShortage } from '../base/io/descriptor-shortage.ts';
import { finishStart } from '../base/io/memory-settings.ts';
import { protectFromOomKiller } from '../base/io/oom-score.ts';
import type { Logger } from '../base/logger.ts';
import { InheritedSockets, listeningSockets } from '../dataplane/io/index.ts';
import { ProcessChannel } from './channel.ts';
import {
  INHERITED_VARIABLE,
  LEAVE_ADDRESSES_MS_MAX,
  PACKET_FDS_VARIABLE,
  proxyProcess,
  spawnProxy,
  standbyMarker,
} from './processes.ts';
import {
  type AgentCalls,
  type NotifyAgent,
  OVERLAPPING_CALLS,
  type ProcessCalls,
  type ProcessSettings,
} from './protocol.ts';
import { OWN_TABLES, ROWS_FORMAT } from './rows.ts';
import { DataProcess } from './server.ts';
import { RESTARTED_VARIABLE } from './standby.ts';

const CHECK_INTERVAL_MS = 1000;
/** Time for the agent that started this process to connect. */
const FIRST_AGENT_MS = 10_000;
/** Log lines kept for the next agent. */
const UNSENT_LINES_MAX = 32;
const EXIT_BUG = 70;

const settings: ProcessSettings = JSON.parse(process.argv[2] ?? '');
const { socketPath } = proxyProcess(settings.socketStem, process.pid);
const unsent: Parameters<AgentCalls['log']>[] = [];
let agent: ProcessChannel<AgentCalls> | undefined;
let timer: NodeJS.Timeout | undefined;
let opened: Promise<unknown> = Promise.resolve();
let closed: Promise<void> | undefined;

const notify: NotifyAgent = (method, ...args) => agent?.notify(method, ...args) === true;

function write(...line: Parameters<AgentCalls['log']>): void {
  if (!notify('log', ...line) && line[0] !== 'debug' && unsent.length < UNSENT_LINES_MAX)
    unsent.push(line);
}

const log: Logger = {
  debug: (...line) => write('debug', ...line),
  info: (...line) => write('info', ...line),
  warn: (...line) => write('warn', ...line),
  error: (...line) => write('error', ...line),
};
const data = new DataProcess({
  settings,
  log,
  notify,
  hasAgent: () => agent !== undefined,
  sockets: new InheritedSockets(
    Array.from({ length: Number(process.env[INHERITED_VARIABLE] ?? 0) }, (_, i) => 3 + i),
  ),
  packetFds: JSON.parse(process.env[PACKET_FDS_VARIABLE] ?? '{}'),
});
const { listeners, rows } = data;
/** Pending while a successor copies the UDP flows' sockets, which this process must keep open. */
let socketsCopied: Promise<void> | undefined;

/** The calls that do not depend on who makes them. */
const calls = {
  open: async (request) => {
    if (data.isOpen) {
      data.network.adoptEgress();
      data.network.floating.stay();
    } else {
      const opening = data.open(request);
      opened = opening.catch(() => {});
      await opening;
    }
    return { facts: data.network.facts(), paths: await data.network.paths.reports() };
  },
  update: (changes) => data.update(changes),
  facts: () => data.network.facts(),
  takeCountedFlows: () => data.network.dataplane.takeCountedFlows(),
  outcomes: async () => [...(await data.network.dataplane.outcomes()), ...listeners.outcomes()],
  stats: () => data.stats(),
  flows: ({ service, countMax }) => listeners.ingress.flows(service, countMax),
  flowsTo: (taskIds) => taskIds.map((id) => listeners.ingress.flowsTo(id)),
  release: async () => {
    if (!data.isNeeded) await close();
    return closed !== undefined;
  },
  leaveAddresses: () => data.network.floating.leave(LEAVE_ADDRESSES_MS_MAX),
  spawn: async (command) => {
    const sockets = await listeningSockets();
    const packetFds = data.isOpen ? data.network.packetFds : {};
    const others = sockets.filter((fd) => !Object.values(packetFds).includes(fd));
    return spawnProxy(command, [...others, ...listeners.resolverSockets.attachmentFds], packetFds);
  },
  openLink: (id, link) => data.network.links.open(id, link),
  keepLink: (id) => data.network.links.keep(id),
  deleteLink: (...link) => data.network.links.delete(...link),
  guarded: () => data.network.guarded(),
  hostItems: () => data.network.host.list(),
  joinEgress: (...namespace) => data.network.joinEgress(...namespace),
  restoreEgress: (...call) => data.network.restoreEgress(...call),
  mapSourcePorts: () => data.network.mapSourcePorts(),
  restrictEgress: () => data.network.reach.update(),
  steerEgress: () => data.network.failover.update(),
  acceptReplies: (cidr) => data.network.acceptReplies(cidr),
  stopAcceptingReplies: () => data.network.stopAcceptingReplies(),
  askPortUsage: (peer) => data.network.portUsage.ask(peer),
  ping: (peer, timeoutMs) => data.network.paths.ping(peer, timeoutMs),
  checkGso: (peers) => data.network.paths.checkGso(peers),
  syncFaults: () => data.network.faults.sync(),
  checkUplinks: () => data.network.uplinks.check(),
  raiseMtu: (peer) => data.network.dataplane.commandPaths({ kind: 'raise-mtu', peer }),
  receiveTcp: (bytes) => data.network.dataplane.commandPaths({ kind: 'tcp-received', bytes }),
} satisfies Partial<ProcessCalls>;

function serve(socket: Socket): void {
  let isTakingOver = false;
  const handlers: ProcessCalls = {
    ...calls,
    hello: async () => {
      await opened;
      if (closed !== undefined) throw new Error('the process ends');
      agent = channel;
      for (const line of unsent.splice(0)) write(...line);
      return {
        settings,
        version: FULL_VERSION,
        nodeVersion: process.versions.node,
        format: ROWS_FORMAT,
        rows: data.hasAgentRows
          ? rows.changesFrom().filter(({ table }) => !OWN_TABLES.includes(table))
          : [],
        hasFailed: data.isOpen && data.network.dataplane.kernel?.hasFailed === true,
      };
    },
    yield: async () => {
      isTakingOver = true;
      await data.yield();
      return { settings, rows: rows.changesFrom() };
    },
    savePackets: async () => data.savePackets(),
    stopPackets: async () => {
      isTakingOver = false;
      return data.stopPackets();
    },
    retire: (keepsSockets = false) => {
      checkAfter(CHECK_INTERVAL_MS);
      const flows = data.retire(keepsSockets);
      if (keepsSockets)
        socketsCopied = Promise.allSettled([flows, channel.closed]).then(() =>
          listeners.ingress.closeDetached(),
        );
      return flows;
    },
  };
  const channel: ProcessChannel<AgentCalls> = new ProcessChannel(
    socket,
    handlers,
    OVERLAPPING_CALLS,
  );
  void channel.closed.then(() => {
    // This process has given up the kernel path. Its standby starts with all of it again.
    if (isTakingOver && closed === undefined) process.exit(EXIT_BUG);
    if (agent !== channel) return;
    agent = undefined;
    if (data.isOpen) data.network.links.unclaim();
    return check();
  });
}

function checkAfter(delayMs: number): void {
  clearTimeout(timer);
  timer = setTimeout(check, delayMs);
}

/** Looks after what no agent does. Exits if nothing is left to serve, or if no agent can find this process any more. */
async function check(): Promise<void> {
  await opened;
  await socketsCopied;
  if (agent !== undefined && !data.isRetired) {
    if (data.isOpen && data.network.links.sweep()) checkAfter(CHECK_INTERVAL_MS);
    return;
  }
  if (closed || !existsSync(settings.dataDir) || !existsSync(socketPath)) return exit();
  await data.sweep();
  // The next agent collects the counters of a retired process.
  const hasAgent = agent !== undefined;
  if (data.isNeeded || hasAgent !== data.isRetired) return checkAfter(CHECK_INTERVAL_MS);
  try {
    await agent?.call('finished', data.stats());
  } catch {
    return checkAfter(CHECK_INTERVAL_MS);
  }
  return exit();
}

function close(): Promise<void> {
  closed ??= opened.then(() => data.close());
  return closed;
}

async function exit(): Promise<void> {
  await close();
  process.exit(0);
}

process.on('exit', () => rmSync(socketPath, { force: true }));
process.on('SIGTERM', exit);
// A service manager may send the agent's reload signal to all processes of the service.
process.on('SIGHUP', () => {});
surviveDescriptorShortage(
  ({ message, stack }) => log.error({ error: message, stack }, 'out of file descriptors'),
  (error) => {
    log.error({ error: error.message, stack: error.stack }, 'uncaught exception');
    process.stderr.write(`${error.stack}\n`);
    process.exit(1);
  },
);
writeFileSync('/proc/self/comm', 'shoal-proxy');
protectFromOomKiller();
finishStart();
// Only root may connect.
process.umask(0o077);
const isRestarted = process.env[RESTARTED_VARIABLE] !== undefined;
if (isRestarted) {
  const marker = standbyMarker(settings.socketStem, process.pid);
  process.on('exit', () => rmSync(marker, { force: true }));
  if (!existsSync(settings.dataDir)) process.exit(0);
  opened = data.restore([3, 4], Number(process.env[RESTARTED_VARIABLE]));
}
void opened.then(() => {
  const tookMs = Math.round(performance.now());
  if (isRestarted) log.warn({ pid: process.pid, tookMs }, 'data process restarted after a crash');
  createServer(serve).listen(socketPath, () =>
    rmSync(standbyMarker(settings.socketStem, process.pid), { force: true }),
  );
  checkAfter(isRestarted ? CHECK_INTERVAL_MS : FIRST_AGENT_MS);
});
