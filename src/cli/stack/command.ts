import { type Command, Option } from 'commander';
import { groupBy } from '../../base/collections.js';
import { compareNames } from '../../base/compare-names.js';
import { printable } from '../../base/printable.js';
import { loadDeploySteps } from '../../features/cli.js';
import { isTerminal, NAMESPACE_LABEL, type TaskState } from '../../model/service-model.js';
import { query, SwarmApi } from '../client/swarm-api.js';
import type { Stack } from '../compose/convert.js';
import {
  formatCompose,
  type LoadedCompose,
  loadCompose,
  toStack,
  withoutRepeats,
} from '../compose/load.js';
import { withLocation } from '../compose/locations.js';
import { CliError, refusedWith, usage } from '../error.js';
import {
  addOptions,
  clientOf,
  type FlagValues,
  repeatable,
  SOCKET_FLAG,
  type SocketFlags,
} from '../flags.js';
import { interruptedBy } from '../foreground.js';
import { parseFilterFlags } from '../format/filters.js';
import { addListFlags, type ListFlags, printList } from '../format/list.js';
import { addTaskListFlags, printServices, printTasks, taskFilters } from '../format/swarm-lists.js';
import { STACK_VIEW } from '../format/views.js';
import { REGISTRY_AUTH_FLAG, registryAuthOf } from '../registry-auth.js';
import { planBlobs } from './blobs.js';
import { planStack } from './check.js';
import { deployStack } from './deploy.js';
import { type ImageOptions, RESOLVE_MODES } from './images.js';
import type { DeployStep } from './step.js';
import { poll, waitingFor } from './wait.js';

const STACK_NAME = /^[a-zA-Z0-9][a-zA-Z0-9_.-]{0,62}$/;
const WAIT_SECONDS = 300;

const FILE_FLAGS = [
  repeatable('-c, --compose-file <path>', "compose file, or '-' for standard input"),
  repeatable(
    '--env-file <path>',
    "file with variables, instead of '.env' next to the compose file",
  ),
  repeatable('--profile <name>', 'profile to enable'),
  ['--build', "apply 'build' also in services that have an image"],
] as const;
type FileFlags = FlagValues<typeof FILE_FLAGS> & { readonly skipInterpolation?: boolean };

interface StackFlags
  extends FileFlags,
    SocketFlags<'detach' | 'prune' | 'pushImages' | 'wait' | 'quiet'> {
  readonly 'detach=false'?: boolean;
  readonly withRegistryAuth?: boolean;
  readonly resolveImage: ImageOptions['resolveImage'];
  readonly waitTimeout: string;
}

const warn = (message: string) => console.error(`warning: ${printable(message)}`);

function load(flags: FileFlags, stack?: string): LoadedCompose {
  if (flags.composeFile === undefined)
    throw usage('--compose-file is required: -c FILE, or -c - for standard input');
  return loadCompose({
    paths: flags.composeFile,
    env: process.env,
    warn,
    ...(stack !== undefined && { stack }),
    ...(flags.envFile && { envFiles: flags.envFile }),
    ...(flags.profile && { profiles: flags.profile }),
    ...(flags.skipInterpolation && { skipInterpolation: true }),
    ...(flags.build && { buildsAll: true }),
  });
}

function checkStackName(name: string): void {
  if (STACK_NAME.test(name)) return;
  throw usage(`a stack name consists of letters, digits, '-', '_' and '.', not '${name}'`);
}

export function timeoutOf(text: string): number {
  if (/^\d{1,6}$/.test(text) && Number(text) > 0) return Number(text) * 1000;
  throw usage(`--wait-timeout must be a number of seconds, not '${text}'`);
}

async function prepare(
  name: string,
  loaded: LoadedCompose,
  flags: StackFlags,
  steps: readonly DeployStep[],
): Promise<Stack> {
  const { variablesOf, locations } = loaded;
  let stack = toStack(loaded, name, warn);
  const client = clientOf(flags);
  const check = async () => {
    const api = new SwarmApi(client);
    const { services } = await planStack(api, stack, flags.prune === true, steps);
    await planBlobs(api, stack, variablesOf);
    return services;
  };
  try {
    for (const step of steps)
      stack = (await step.prepare?.(stack, { client, flags, variablesOf, check })) ?? stack;
    return stack;
  } catch (error) {
    throw withLocation(error, locations);
  }
}

async function deploy(name: string, flags: StackFlags): Promise<void> {
  checkStackName(name);
  const timeoutMs = timeoutOf(flags.waitTimeout);
  const loaded = load(flags, name);
  const steps = await loadDeploySteps();
  const stack = await prepare(name, loaded, flags, steps);
  const warnOnce = withoutRepeats(warn);
  const interrupted = new AbortController();
  const onSignal = () => interrupted.abort();
  process.once('SIGINT', onSignal);
  try {
    await deployStack(new SwarmApi(clientOf(flags)), stack, {
      steps,
      variablesOf: loaded.variablesOf,
      prune: flags.prune === true,
      wait: flags.wait === true || flags['detach=false'] === true || flags.detach === false,
      resolveImage: flags.resolveImage,
      authOf: (image) =>
        flags.withRegistryAuth ? registryAuthOf(image, process.env, warnOnce) : undefined,
      warn,
      waiting: { ...waitingFor(timeoutMs, flags.quiet), signal: interrupted.signal },
      print: (line) => console.log(line),
    });
  } catch (error) {
    if (!interrupted.signal.aborted) throw withLocation(error, loaded.locations);
    throw interruptedBy(
      'SIGINT',
      `interrupted: ${name} is partly deployed; run the command again to continue`,
    );
  } finally {
    process.off('SIGINT', onSignal);
  }
}

function nothingFound(name: string): CliError {
  return refusedWith(404, `nothing found in stack: ${name}`);
}

const labelOf = (stack: string) => `${NAMESPACE_LABEL}=${stack}`;

async function list(flags: ListFlags): Promise<void> {
  const client = clientOf(flags);
  const all = await new SwarmApi(client).services(undefined);
  const stacks = [...groupBy(all, ({ Spec }) => Spec.Labels?.[NAMESPACE_LABEL] ?? '')]
    .sort(([a], [b]) => compareNames(a, b))
    .map(([Name, { length }]) => ({ Name, Services: length }));
  printList(client, STACK_VIEW, stacks, flags);
}

async function services(name: string, flags: ListFlags): Promise<void> {
  const client = clientOf(flags);
  const { label = [], ...others } = parseFilterFlags(flags);
  const filters = { ...others, label: [...label, labelOf(name)] };
  const all = await client.get(`/services?${query(filters, { status: 'true' })}`);
  if (all.length === 0 && flags.filter === undefined) throw nothingFound(name);
  printServices(client, all, flags);
}

async function ps(name: string, flags: ListFlags): Promise<void> {
  const client = clientOf(flags);
  const filters = await taskFilters(client, flags, { label: [labelOf(name)] });
  const tasks = await new SwarmApi(client).tasks(filters);
  if (tasks.length === 0 && flags.filter === undefined) throw nothingFound(name);
  await printTasks(client, tasks, flags);
}

async function waitForRemoval(api: SwarmApi, name: string): Promise<void> {
  const waiting = { ...waitingFor(WAIT_SECONDS * 1000), remedy: `see 'shoal stack ps ${name}'` };
  await poll(waiting, async () => {
    const tasks = await api.tasks({ label: [labelOf(name)] });
    const { length } = tasks.filter(({ Status }) => !isTerminal(Status.State as TaskState));
    return length === 0 ? { text: '', result: true } : { text: `${name}: ${length} still to stop` };
  });
}

async function remove(names: readonly string[], flags: StackFlags): Promise<void> {
  const api = new SwarmApi(clientOf(flags));
  for (const name of names) {
    const parts = {
      services: (await api.services(name)).map(({ ID, Spec }) => [ID, Spec.Name] as const),
      secrets: (await api.blobs('secrets', name)).map(({ ID, Spec }) => [ID, Spec.Name] as const),
      configs: (await api.blobs('configs', name)).map(({ ID, Spec }) => [ID, Spec.Name] as const),
      networks: (await api.networks(name)).map(({ Id, Name }) => [Id, Name] as const),
    };
    if (Object.values(parts).every((part) => part.length === 0)) throw nothingFound(name);
    for (const [kind, objects] of Object.entries(parts))
      for (const [id, object] of objects) {
        console.log(`Removing ${kind.slice(0, -1)} ${printable(object)}`);
        await api.remove(kind as keyof typeof parts, id);
      }
  }
  if (flags.detach === false) for (const name of names) await waitForRemoval(api, name);
}

function showConfig(flags: FileFlags): void {
  const loaded = load(flags);
  if (!flags.skipInterpolation) warnAsDeployment(loaded);
  process.stdout.write(formatCompose(loaded.file, !flags.skipInterpolation));
}

/** A part of a stack, such as an override without images, can be printed although it cannot be deployed. */
function warnAsDeployment(loaded: LoadedCompose): void {
  try {
    toStack(loaded, 'STACK', warn);
  } catch (error) {
    if (!(error instanceof CliError)) throw error;
    warn(`the file cannot be deployed: ${error.message}`);
  }
}

/** Declares `shoal stack …`. */
export function addStackCommands(program: Command): void {
  const stack = program.command('stack').description('Manage stacks defined by compose files');
  addOptions(stack.command('deploy'), FILE_FLAGS)
    .alias('up')
    .argument('<stack>', 'name of the stack')
    .description('Deploy a new stack or update an existing stack')
    .option('--prune', 'remove services that are no longer in the compose file')
    .option('--push-images', 'send the images that the engine on this machine has to the swarm')
    .option('--wait', 'wait until all services have converged')
    // Three options: one with an optional value would take the stack's name for it.
    .option('-d, --detach', 'do not wait for the services to converge (default)')
    .addOption(new Option('--detach=true').hideHelp())
    .option('--detach=false', 'same as --wait')
    .option(...REGISTRY_AUTH_FLAG)
    .addOption(
      new Option(
        '--resolve-image <when>',
        "pin images to the registry's digest (default: always, but a service that has the bare tag keeps it)",
      ).choices(RESOLVE_MODES),
    )
    .option('--wait-timeout <seconds>', 'timeout for each service', String(WAIT_SECONDS))
    .option('-q, --quiet', 'suppress progress output')
    .option(...SOCKET_FLAG)
    .addHelpText(
      'after',
      `
The whole file is checked first. Each service starts when its depends_on conditions are met. If a secret or
config has changed, a new version is created and the services that use it are updated. A service with 'build'
and no 'image' is built on this machine, and its image is sent to the swarm.

Examples:
  shoal stack deploy -c compose.yml shop
  shoal stack deploy -c compose.yml -c compose.prod.yml --prune --wait shop`,
    )
    .action(deploy);
  addListFlags(stack.command('ls').alias('list')).description('List stacks').action(list);
  addListFlags(stack.command('services'), 'service')
    .argument('<stack>')
    .description('List the services of a stack')
    .action(services);
  addTaskListFlags(stack.command('ps'))
    .argument('<stack>')
    .description('List the tasks of a stack')
    .action(ps);
  stack
    .command('rm')
    .aliases(['down', 'remove'])
    .argument('<stack...>')
    .description('Remove stacks with their services, secrets, configs and networks')
    .option('-d, --detach', 'do not wait for the tasks to end (default); --detach=false waits')
    .option(...SOCKET_FLAG)
    .action(remove);
  addOptions(stack.command('config'), FILE_FLAGS)
    .description('Print the final compose file after merging, interpolation and validation')
    .option('--skip-interpolation', 'do not interpolate variables')
    .action(showConfig);
}
