// A command that names no agent uses the first swarm that `shoal node add` has remembered. Only reads choose the
// manager, before the command starts. The command then talks to that one alone, so no write is sent twice.

import { setTimeout as delay } from 'node:timers/promises';
import { attempt } from '../../base/attempt.ts';
import { ROUND_TRIP_MS_MAX } from '../../base/io/dial-host.ts';
import { printable } from '../../base/printable.ts';
import { readLabel } from '../../model/labels.ts';
import { formatWarning } from '../../model/warnings.ts';
import { formatSshAddress, hasShoalVariable, isNodeMachine } from '../client/address.ts';
import { AgentClient } from '../client/agent-client.ts';
import { renewDialer } from '../client/dialer.ts';
import type { NodeJson } from '../client/docker-json.ts';
import {
  changeKnownSwarms,
  type KnownManager,
  type KnownSwarm,
  knownSwarmsPath,
  parseManagerUrl,
  readKnownSwarms,
} from '../client/known-swarms.ts';
import { parseDestination, type SshDestination } from '../client/ssh-words.ts';
import { query } from '../client/swarm-api.ts';
import { CliError, refusedWith } from '../error.ts';
import { namesNoSwarm } from './docker-setting.ts';

/** The next manager is tried too when one has been silent for this long, as in RFC 8305 §5. */
const NEXT_MS = 2000;
/** The answer of a manager without a quorum counts only after the others have had this time. */
const STALE_WAIT_MS = 2 * NEXT_MS;
/** An SSH login takes about ten round trips. */
const ANSWER_MS_MAX = 20 * ROUND_TRIP_MS_MAX;

/** A remembered swarm, or the managers that the user has listed. A list has no id, and is not saved. */
type Candidates = Pick<KnownSwarm, 'managers'> & { readonly id?: string };

/** Returns the remembered swarm, unless this machine is a node, or a setting may lead to another agent. */
export async function findDefaultSwarm(isQuiet = true): Promise<KnownSwarm | undefined> {
  const [swarm] = hasShoalVariable(process.env) || isNodeMachine() ? [] : readKnownSwarms();
  const note = (reason: string) =>
    isQuiet || console.error(printable(`note: using the remembered swarm, because ${reason}`));
  return swarm && (await namesNoSwarm(note)) ? swarm : undefined;
}

/** Returns where ssh should find a node that the user has not named. @param like This leads to another node. */
export function guessDestination(
  { Spec, Status }: NodeJson,
  like?: SshDestination,
): SshDestination {
  const label = readLabel('shoal.ssh', Spec.Labels ?? {});
  if (label) return parseDestination(label);
  return { user: like?.user, port: like?.port, host: parseDestination(Status.Addr ?? '').host };
}

/** Returns the managers among `nodes`. Those that are `known` keep their addresses and their order. */
export function listManagers(nodes: readonly NodeJson[], known: readonly KnownManager[]) {
  const like = known[0] && parseManagerUrl(known[0]);
  const managers = nodes.filter(({ Spec }) => Spec.Role === 'manager');
  const guessed = managers.flatMap((node) => {
    const destination = attempt(() => guessDestination(node, like));
    return destination ? { nodeId: node.ID, url: formatSshAddress(destination) } : [];
  });
  const all = [...known.filter((one) => managers.some(({ ID }) => ID === one.nodeId)), ...guessed];
  return all.filter((one, at) => all.findIndex(({ nodeId }) => nodeId === one.nodeId) === at);
}

/** Returns the present managers, or nothing without a quorum. @throws CliError if the host does not manage this swarm. */
async function askManager(swarm: Candidates, manager: KnownManager) {
  const client = new AgentClient(manager.url, ANSWER_MS_MAX);
  const [{ ID }, nodes] = await Promise.all([
    client.get('/swarm'),
    client.get(`/nodes?${query({ role: ['manager'] })}`),
  ]);
  if (swarm.id !== undefined && ID !== swarm.id)
    throw refusedWith(409, 'it now belongs to another swarm');
  return client.staleMs === undefined ? listManagers(nodes, [manager, ...swarm.managers]) : [];
}

/** A home folder that cannot be written stops no command. */
function saveManagers({ id }: Candidates, managers: readonly KnownManager[]): void {
  if (id === undefined || managers.length === 0) return;
  attempt(() =>
    changeKnownSwarms((all) => all.map((one) => (one.id === id ? { id, managers } : one))),
  );
}

/** Updates the list after a command that may have changed the managers through `address`. */
export async function refreshManagers(address: string): Promise<void> {
  for (const swarm of attempt(readKnownSwarms) ?? []) {
    const manager = swarm.managers.find(({ url }) => url === address);
    if (manager) saveManagers(swarm, await askManager(swarm, manager).catch(() => []));
  }
}

const needsTerminal = (error: CliError | undefined) =>
  error?.detail.code === 'CLI_SSH' && ['refused', 'unknown-key'].includes(error.detail.failure);

/** Returns the first result. An attempt starts when the one before has failed, or has taken `NEXT_MS`. */
async function raceInTurn<Result>(starts: readonly (() => Promise<Result>)[]) {
  const attempts: Promise<Result>[] = [];
  for (const start of starts) {
    attempts.push(start());
    const outcomes = [
      Promise.any(attempts),
      attempts.at(-1),
      delay(NEXT_MS, undefined, { ref: false }),
    ];
    const result = await Promise.race(outcomes).catch(() => undefined);
    if (result !== undefined) return result;
  }
  return Promise.any(attempts).catch(() => undefined);
}

/**
 * Returns the address of a manager that answers for this swarm.
 *
 * @param isQuiet Nothing is printed or asked, as during a completion.
 * @throws CliError CLI_UNREACHABLE
 */
export async function chooseManager(swarm: Candidates, isQuiet = false): Promise<string> {
  const failures = new Map<KnownManager, CliError>();
  const ask = async (manager: KnownManager, mayAsk: boolean) => {
    renewDialer(manager.url, { mayAsk });
    const managers = await askManager(swarm, manager).catch((error) => {
      failures.set(manager, error);
      throw error;
    });
    if (managers.length === 0 && swarm.managers.length > 1) await delay(STALE_WAIT_MS);
    return { url: manager.url, managers };
  };
  // A login that may ask holds the terminal until it ends, so the race has none.
  let answer = await raceInTurn(swarm.managers.map((one) => () => ask(one, false)));
  for (const one of swarm.managers)
    if (!isQuiet && process.stderr.isTTY && needsTerminal(failures.get(one)))
      answer ??= await ask(one, true).catch(() => undefined);

  const first = swarm.managers[0] as KnownManager;
  const failure = failures.get(first);
  const cause = (failure?.cause instanceof Error ? failure.cause : failure)?.message;
  const source = swarm.id === undefined ? 'the list' : `the swarm in ${knownSwarmsPath()}`;
  if (answer === undefined)
    throw new CliError(
      { code: 'CLI_UNREACHABLE', socket: first.url },
      `no manager of ${source} can be used (${swarm.managers.map(({ url }) => url).join(', ')}); the first failed with: ${cause}; select another node with -H or SHOAL_HOST`,
    );
  saveManagers(swarm, answer.managers);
  const say = (line: string) => isQuiet || console.error(printable(line));
  if (answer.url !== first.url)
    say(
      formatWarning(
        `using ${answer.url}, and skipping ${first.url}: ${cause ?? 'it is slow, down or cut off'}`,
        'other_target',
      ),
    );
  else if (swarm.id !== undefined && readKnownSwarms().length > 1)
    say(`note: using ${answer.url}, of the first of the swarms in ${knownSwarmsPath()}`);
  return answer.url;
}
