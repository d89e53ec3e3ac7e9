import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { AgentClient } from '../agent-client.js';
import { CliError, specError, usage } from '../error.js';
import { clientOf } from '../flags.js';
import { formatTable } from '../output.js';
import { registryAuthOf } from '../registry-auth.js';
import { timeoutOf } from '../stack/command.js';
import { withContainer } from '../swarm-api.js';
import { Cutover } from './cutover.js';
import { type Blob, type Inventory, readInventory, type Spec } from './inventory.js';
import { planImport, type Step } from './plan.js';
import { type Pending, pendingOf } from './staging.js';

const SECRET_BYTES_MAX = 500 * 1024;

interface ImportFlags {
  readonly from: string;
  readonly secrets?: string;
  readonly exclusive?: readonly string[];
  readonly dryRun?: boolean;
  readonly cutover?: true | readonly string[];
  readonly waitTimeout: string;
  readonly withRegistryAuth?: boolean;
  readonly socket?: string;
}

/** Runs `shoal import`. @throws CliError */
export async function runImport(flags: ImportFlags): Promise<void> {
  const { cutover, exclusive = [] } = flags;
  const named = cutover === true ? undefined : cutover;
  const timeoutMs = timeoutOf(flags.waitTimeout);
  const docker = dockerClientOf(flags.from);
  const here = clientOf(flags);
  const source = await readSource(docker);
  const target = await readInventory(here);
  if (source.id === target.id)
    throw usage("--from and --socket lead to the same swarm: give Docker's socket and the agent's");
  const unknown = [...exclusive, ...(named ?? [])].find(
    (name) => !source.services.some(({ Spec }) => Spec.Name === name),
  );
  if (unknown !== undefined)
    throw usage(`Docker has no service '${unknown}': see 'docker service ls'`);

  const steps = planImport({
    source,
    target,
    exclusive,
    secrets: readSecrets(flags.secrets, source),
  });
  console.log(
    formatTable(
      ['KIND', 'NAME', 'ACTION', 'NOTES'],
      steps.map(({ kind, name, action, notes }) => [kind, name, action, notes.join('; ')]),
    ),
  );
  const blocked = steps.find(({ action }) => action === 'blocked');
  if (blocked !== undefined)
    throw specError(
      `nothing was imported: ${blocked.kind} ${blocked.name}`,
      blocked.notes.join('; '),
    );
  const lacking = steps.find(({ mayLackData }) => mayLackData);
  if (cutover === true && lacking !== undefined)
    throw specError(
      lacking.name,
      `may start without its data: copy the data or add a constraint, then run 'shoal import --cutover ${lacking.name}'`,
    );
  if (flags.dryRun) return;

  await apply(here, steps, flags.withRegistryAuth === true);
  const waiting = awaitingCutover(await readInventory(here), steps);
  if (cutover === undefined) {
    console.log(
      `Imported; Docker is unchanged.${waiting.size > 0 ? " Next: 'shoal import --cutover'" : ''}`,
    );
    return;
  }
  const interrupted = new AbortController();
  for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => interrupted.abort());
  const wait = { timeoutMs, signal: interrupted.signal, print: console.log };
  for (const name of new Set(named ?? waiting.keys())) {
    if (wait.signal.aborted) throw specError('', `interrupted before the cutover of ${name}`);
    const pending = waiting.get(name);
    if (pending === undefined) console.log(`${name}: not waiting for a cutover`);
    else await new Cutover(docker, here, name, pending, wait).run();
  }
}

function dockerClientOf(from: string): AgentClient {
  const path = from.replace(/^unix:\/\//, '');
  if (path !== '' && !path.includes('://')) return new AgentClient(path);
  throw usage(
    "--from must be a unix socket: forward a remote one with 'ssh -L /tmp/old.sock:/var/run/docker.sock HOST'",
  );
}

async function readSource(docker: AgentClient): Promise<Inventory> {
  try {
    return await readInventory(docker);
  } catch (error) {
    if (!(error instanceof CliError)) throw error;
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
    throw usage(`--secrets must be a folder with one file for each secret, not '${folder}'`);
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

async function apply(here: AgentClient, steps: readonly Step[], sendsAuth: boolean): Promise<void> {
  let created: Inventory | undefined;
  for (const { kind, name, request } of steps) {
    if (request === undefined) continue;
    try {
      if (kind !== 'service') await here.call('POST', request.path, request.body);
      else {
        created ??= await readInventory(here);
        const spec = request.body as Spec;
        const auth =
          sendsAuth && registryAuthOf(spec.TaskTemplate.ContainerSpec.Image, process.env);
        await here.call(
          'POST',
          request.path,
          withBlobIds(spec, created),
          auth ? { 'x-registry-auth': auth } : {},
        );
      }
    } catch (error) {
      if (!(error instanceof CliError)) throw error;
      throw specError(
        `${kind} ${name}`,
        `${error.message}: correct it or create it here by hand, then repeat the command`,
      );
    }
  }
}

function withBlobIds(spec: Spec, { secrets, configs }: Inventory): object {
  const idOf = (blobs: readonly Blob[], name: string) =>
    blobs.find(({ Spec }) => Spec.Name === name)?.ID;
  const { Secrets, Configs } = spec.TaskTemplate.ContainerSpec;
  return withContainer(spec, {
    Secrets: Secrets?.map((one) => ({ ...one, SecretID: idOf(secrets, one.SecretName) })),
    Configs: Configs?.map((one) => ({ ...one, ConfigID: idOf(configs, one.ConfigName) })),
  });
}

/** In the default order: exclusive services, on which others may depend, first; within each group those without ports. */
function awaitingCutover({ services }: Inventory, steps: readonly Step[]): Map<string, Pending> {
  const planned = new Set(
    steps
      .filter(({ kind, action }) => kind === 'service' && action !== 'skip')
      .map(({ name }) => name),
  );
  const rank = ({ ports, isExclusive }: Pending) => (isExclusive ? 0 : 2) + Math.sign(ports.length);
  const entries = services.flatMap(({ Spec }) => {
    const pending = pendingOf(Spec);
    return pending && planned.has(Spec.Name) ? [[Spec.Name, pending] as const] : [];
  });
  return new Map(entries.sort(([, a], [, b]) => rank(a) - rank(b)));
}
