/** Finds out which release has last used a data directory. */
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import * as z from 'zod';
import type { SavedSwarm } from '../agent/host/state-file.ts';
import { defer } from '../base/defer.ts';
import { writeFileAtomically } from '../base/io/atomic-file.ts';
import { readOrEmpty } from '../base/io/read-or-empty.ts';
import { waitAtMost } from '../base/io/wait-at-most.ts';
import type { Logger } from '../base/logger.ts';
import { ProcessChannel } from '../data-process/channel.ts';
import { findProxies, isRunning, type ProxyProcess } from '../data-process/processes.ts';
import type { AgentCalls } from '../data-process/protocol.ts';
import { hasUnnamedEgressPort } from './host.ts';

/** Holds the `PROTOCOL_VERSION` of the agent that has last started. Releases before 0.10 did not write it. */
const VERSION_FILE = 'protocol-version';
/** The protocol version of 0.9. All earlier releases are upgraded in the same way, so they share that of 0.8. */
const VERSIONS = { '0.9': 12, earlier: 11 };
const HELLO_MS_MAX = 10_000;

const helloSchema = z.object({ version: z.string(), rows: z.array(z.unknown()) });

export function readProtocolVersion(dataDir: string): number | undefined {
  const text = readOrEmpty(join(dataDir, VERSION_FILE)).trim();
  return /^[1-9]\d{0,5}$/.test(text) ? Number(text) : undefined;
}

export function saveProtocolVersion(dataDir: string, version: number): void {
  writeFileAtomically(join(dataDir, VERSION_FILE), `${version}\n`);
}

/**
 * Infers the version of a directory without the file. The data process states its own. A node may have none, as after a
 * reboot, and then the files tell: 0.9 was the first release to save a home and a record of the hardware.
 */
export async function inferProtocolVersion(
  dataDir: string,
  swarm: SavedSwarm,
  log: Logger,
): Promise<number> {
  const path = join(dataDir, VERSION_FILE);
  if (existsSync(path)) log.warn({ path }, 'replacing a corrupt file');
  // Tasks of 0.2 may have lived through all later upgrades.
  if (await hasUnnamedEgressPort()) return VERSIONS.earlier;
  const running = await findServingVersion(dataDir, log);
  const isRecent =
    running === undefined
      ? swarm.home !== undefined || existsSync(join(dataDir, 'identity', 'host'))
      : !/^0\.[0-8]\./.test(running);
  return isRecent ? VERSIONS['0.9'] : VERSIONS.earlier;
}

/** Skips the retired processes, which have no rows and only finish their connections. */
async function findServingVersion(dataDir: string, log: Logger): Promise<string | undefined> {
  for (const found of findProxies(dataDir).filter(isRunning).toReversed()) {
    const hello = await askHello(found, log).catch(() => undefined);
    if (hello !== undefined && hello.rows.length > 0) return hello.version;
  }
  return undefined;
}

/** The data process of each release responds to `hello`, and then passes on what it has logged without an agent. */
async function askHello({ socketPath }: ProxyProcess, log: Logger) {
  const socket = connect(socketPath);
  await once(socket, 'connect');
  const channel = new ProcessChannel<{ hello(): unknown }>(socket, {
    log: (level, fields, message) => log[level](fields, message),
  } satisfies Partial<AgentCalls>);
  using _channel = defer(() => channel.close());
  return helloSchema.parse(await waitAtMost(HELLO_MS_MAX, channel.call('hello')));
}
