import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { checkHost, formatSshAddress, parseAgentAddress } from '../../cli/client/address.ts';
import { AgentClient, ignoreNotFound } from '../../cli/client/agent-client.ts';
import {
  type BlobJson,
  type ServiceSpecJson,
  withContainer,
} from '../../cli/client/docker-json.ts';
import { authHeader } from '../../cli/client/swarm-api.ts';
import { CliError, specError, usage } from '../../cli/error.ts';
import { createAgentClient, parseWaitTimeout, type SocketFlags } from '../../cli/flags.ts';
import { formatTable } from '../../cli/output.ts';
import { registryAuthOf } from '../../cli/registry-auth.ts';
import type { WaitOptions } from '../../cli/stack/wait.ts';
import { warn } from '../../cli/warn.ts';
import { type Inventory, listServiceNetworks } from './core/inventory.ts';
import { areTied, selectMoves, tiedTo, waitingOf } from './core/moves.ts';
import { type ImportStep, planImport, type ServiceMove } from './core/plan.ts';
import { Cutover, type Sockets } from './cutover.ts';
import { checkDockerUser } from './firewall.ts';
import { checkMoves } from './preflight.ts';
import { blockRefused } from './refusals.ts';

const SECRET_BYTES_MAX = 500 * 1024;

type LoginOf = (image: string) => string | undefined;

interface ImportFlags
  extends SocketFlags<'dryRun' | 'withRegistryAuth' | 'ignoreDockerUser', 'secrets'> {
  readonly from: string;
  readonly exclusive?: readonly string[];
  readonly cutover?: true | readonly string[];
  readonly waitTimeout: string;
}

/** Runs `shoal import`. @throws CliError */
export async function runImport(flags: ImportFlags): Promise<void> {
  const { cutover, exclusive = [] } = flags;
  const named = cutover === true ? undefined : cutover;
  const timeoutMs = parseWaitTimeout(flags.waitTimeout);
  const here = createAgentClient(flags);
  const docker = dockerClientOf(flags.from, here);
  const source = await readSource(docker);
  const target = { ...(await readInventory(here)), pins: await readPins(here) };
  if (source.id === target.id)
    throw usage(
      "--from and --socket point to the same swarm: set --from to Docker's socket, and --socket to the agent's",
    );
  const unknown = [...exclusive, ...(named ?? [])].find(
    (name) => !source.services.some(({ Spec }) => Spec.Name === name),
  );
  if (unknown !== undefined)
    throw usage(`Docker has no service '${unknown}': see 'docker service ls'`);

  const loginOf = logins(flags.withRegistryAuth === true);
  const planned = planImport({
    source,
    target,
    exclusive,
    secrets: readSecrets(flags.secrets, source),
    hasLogin: (image) => loginOf(image) !== undefined,
  });
  const steps = await blockRefused(
    planned,
    new Map(target.nodes.map(({ Description, Spec }) => [Description.Hostname, Spec.Labels])),
  );
  console.log(
    formatTable(
      ['KIND', 'NAME', 'ACTION', 'NOTES'],
      steps.map(({ kind, name, action, notes }) => [kind, name, action, notes.join('; ')]),
    ),
  );
  // A blocked service does not hold up the cutover of others.
  const blocked = steps.find(
    ({ kind, name, action }) =>
      action === 'blocked' && (kind !== 'service' || (named?.includes(name) ?? true)),
  );
  if (blocked !== undefined)
    throw specError(
      `nothing was imported: ${blocked.kind} ${blocked.name}`,
      blocked.notes.join('; '),
    );
  const waiting = waitingOf(steps);
  const moves = cutover === undefined ? [] : selectMoves(steps, named);
  if (!flags.ignoreDockerUser) await checkDockerUser(here, source, moves);
  if (flags.dryRun) return;

  await apply(here, steps, loginOf);
  if (cutover === undefined) {
    console.log(
      `Imported; Docker is unchanged.${waiting.length > 0 ? " Next: 'shoal import --cutover'" : ''}`,
    );
    return;
  }
  for (const name of named ?? [])
    if (!moves.some((move) => move.name === name))
      console.log(`${name}: not waiting for a cutover`);
  for (const left of waiting.filter((one) => !moves.includes(one))) {
    const tied = moves.find((move) => areTied(move, left));
    if (tied !== undefined)
      warn(
        `${tied.name} and ${left.name} share a network, and cannot reach each other until both have moved`,
        'next_step',
      );
  }
  const wait = { timeoutMs, signal: watchInterrupts(), print: console.log };
  await checkMoves(here, source, moves, wait);
  await moveAll({ docker, here }, moves, wait);
}

/** No signal ends the command while a service runs in neither swarm. SIGHUP comes when the terminal is lost. */
function watchInterrupts(): AbortSignal {
  const interrupted = new AbortController();
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'])
    process.on(signal, () => {
      if (interrupted.signal.aborted)
        console.error('Services are returning to Docker: please wait');
      interrupted.abort();
    });
  return interrupted.signal;
}

/** @throws CliError, after returning to Docker the service that failed and those that are tied to it. */
async function moveAll(
  sockets: Sockets,
  moves: readonly ServiceMove[],
  wait: WaitOptions,
): Promise<void> {
  const cutovers = moves.map((move) => new Cutover(sockets, move, wait));
  for (const [at, cutover] of cutovers.entries())
    try {
      wait.signal.throwIfAborted();
      await cutover.run();
    } catch (error) {
      const cause = wait.signal.aborted ? 'interrupted' : cutover.explain(error);
      const moved = moves.slice(0, at);
      const tied = tiedTo(moves.slice(at), moved);
      // Docker would continue with an old copy of data that has changed here.
      const returning = tied.some(({ mayLackData }) => mayLackData) ? [] : tied;
      // An earlier command has left these stopped in Docker.
      const resumed = moves.slice(at + 1).filter(({ isResumed }) => isResumed);
      const outcomes = await returnAll([
        cutover,
        ...cutovers.filter(({ move }) => returning.includes(move) || resumed.includes(move)),
      ]);
      const kept = moved.filter((one) => !returning.includes(one)).map(({ name }) => name);
      if (kept.length > 0) outcomes.push(`moved and running here: ${kept.join(', ')}`);
      throw specError(`cutover of ${cutover.move.name} failed`, [cause, ...outcomes].join('; '));
    }
}

/** Gives all services back before it awaits any, since one may not run without another. @returns The state of each. */
async function returnAll(cutovers: readonly Cutover[]): Promise<string[]> {
  const failures = await Promise.all(cutovers.map((one) => one.undo()));
  return Promise.all(cutovers.map((one, i) => failures[i] ?? one.confirmReturn()));
}

/** `X-Registry-Auth` by image. A credential helper is asked once for each. */
function logins(isWanted: boolean): LoginOf {
  const known = new Map<string, string | undefined>();
  return (image) => {
    if (isWanted && !known.has(image)) known.set(image, registryAuthOf(image, process.env));
    return known.get(image);
  };
}

/** A plain path is one on the agent's host, so the default never names the Docker of a laptop. */
function dockerClientOf(from: string, agent: AgentClient): AgentClient {
  if (/^(?:unix|ssh):\/\//.test(from)) return new AgentClient(checkHost('--from', from));
  const endpoint = parseAgentAddress(agent.socketPath, process.env);
  if (endpoint.kind === 'unix' && from !== '' && !from.includes('://'))
    return new AgentClient(from);
  if (endpoint.kind === 'ssh' && from.startsWith('/'))
    return new AgentClient(formatSshAddress(endpoint.destination) + from);
  throw usage("--from must name Docker's socket, as in ssh://USER@HOST/var/run/docker.sock");
}

async function readSource(docker: AgentClient): Promise<Inventory> {
  try {
    return await readInventory(docker);
  } catch (error) {
    // The errors of ssh have their own remedies.
    if (!(error instanceof CliError) || error.cause instanceof CliError) throw error;
    if (error.code !== 'CLI_UNREACHABLE' && error.code !== 'CLI_REFUSED') throw error;
    const [cause] =
      error.code === 'CLI_UNREACHABLE' ? ['cannot connect'] : error.message.split('. ');
    throw specError(
      docker.socketPath,
      `${cause}: run as root, and give the socket of a Docker Swarm manager with --from`,
    );
  }
}

/** Byte for byte, as `docker secret create` reads a file. */
function readSecrets(folder: string | undefined, source: Inventory): Map<string, string> {
  if (folder === undefined) return new Map();
  if (!statSync(folder, { throwIfNoEntry: false })?.isDirectory())
    throw usage(`--secrets must be a directory with one file for each secret, not '${folder}'`);
  const names = readdirSync(folder).filter((name) =>
    source.secrets.some(({ Spec }) => Spec.Name === name),
  );
  return new Map(
    names.map((name) => {
      const path = join(folder, name);
      const stats = statSync(path);
      if (!stats.isFile() || stats.size === 0 || stats.size > SECRET_BYTES_MAX)
        throw specError(path, `a secret must be a file of 1 to ${SECRET_BYTES_MAX} bytes`);
      return [name, readFileSync(path, 'base64')];
    }),
  );
}

async function apply(
  here: AgentClient,
  steps: readonly ImportStep[],
  loginOf: LoginOf,
): Promise<void> {
  let created: Inventory | undefined;
  for (const { kind, name, request, pins = [] } of steps) {
    try {
      if (request && kind !== 'service') await here.call('POST', request.path, request.body);
      else if (request) {
        created ??= await readInventory(here);
        const spec = request.body as ServiceSpecJson;
        const auth = authHeader(loginOf(spec.TaskTemplate.ContainerSpec.Image));
        await here.call('POST', request.path, withBlobIds(spec, created), auth);
      }
      if (pins.length > 0) await here.call('POST', '/shoal/v1/pins', pins);
    } catch (error) {
      if (!(error instanceof CliError)) throw error;
      throw specError(
        `${kind} ${name}`,
        `${error.message}: correct it or create it here by hand, then repeat the command`,
      );
    }
  }
}

function withBlobIds(spec: ServiceSpecJson, { secrets, configs }: Inventory): object {
  const idOf = (blobs: readonly BlobJson[], name: string) =>
    blobs.find(({ Spec }) => Spec.Name === name)?.ID;
  const { Secrets, Configs } = spec.TaskTemplate.ContainerSpec;
  return withContainer(spec, {
    Secrets: Secrets?.map((one) => ({ ...one, SecretID: idOf(secrets, one.SecretName) })),
    Configs: Configs?.map((one) => ({ ...one, ConfigID: idOf(configs, one.ConfigName) })),
  });
}

/** @throws CliError CLI_UNREACHABLE, CLI_REFUSED */
async function readInventory(client: AgentClient): Promise<Inventory> {
  const { ID: id } = await client.get('/swarm');
  const services = await client.get('/services');
  const networks = (await client.get('/networks')).filter(({ Scope }) => Scope === 'swarm');
  // The list omits the swarm's entries for `host` and `bridge`.
  for (const { Target } of services.flatMap(({ Spec }) => listServiceNetworks(Spec)))
    if (!networks.some(({ Id }) => Id === Target))
      networks.push(await client.get(`/networks/${encodeURIComponent(Target)}?scope=swarm`));
  return {
    id,
    services,
    networks,
    nodes: await client.get('/nodes'),
    configs: await client.get('/configs'),
    secrets: await client.get('/secrets'),
    tasks: await client.get('/tasks'),
  };
}

/** Resolves to `undefined` while a manager is too old for pins. */
async function readPins(client: AgentClient): Promise<Inventory['pins']> {
  const answer = (await client.call('GET', '/shoal/v1/pins').catch(ignoreNotFound)) as
    | { readonly isSupported: boolean; readonly pins: Inventory['pins'] }
    | undefined;
  return answer?.isSupported ? answer.pins : undefined;
}
