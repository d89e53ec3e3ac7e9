import type { Command } from 'commander';
import { containerOf, type Json } from '../client/docker-json.js';
import { SwarmApi } from '../client/swarm-api.js';
import { splitWords } from '../compose/words.js';
import { printServices, printTasks } from '../docker-tables.js';
import { CliError, usage } from '../error.js';
import { clientOf, collect, SOCKET_FLAG } from '../flags.js';
import { formatValue, printJson } from '../output.js';
import { REGISTRY_AUTH_FLAG, registryAuthOf } from '../registry-auth.js';
import { withBlobIds } from '../stack/blobs.js';
import { type WaitOptions, waitConverged } from '../stack/wait.js';
import { followLogs } from './logs.js';
import { type ServiceFlags, serviceSpec } from './spec.js';
import { isSame, removalWarnings, scaledMode, type UpdateFlags, updatedSpec } from './update.js';

const CONVERGE_SECONDS = 300;

interface CommonFlags {
  readonly socket?: string;
  readonly json?: boolean;
  readonly quiet?: boolean;
  readonly detach?: boolean;
  readonly rollback?: boolean;
  readonly withRegistryAuth?: boolean;
  readonly trunc?: boolean;
}

/** Adds the ids of the secrets and configs that the spec references by name. */
function withIds(api: SwarmApi, spec: Json): Promise<Json> {
  return withBlobIds(spec, async (kind, name) => {
    const found = await api.blob(kind, name);
    return found && { id: found.ID, name };
  });
}

/** A stored spec has the ids of its networks, so these replace the names that it refers to. */
function networkTargets(api: SwarmApi, spec: Json, names: readonly string[]): Promise<string[]> {
  const { Networks = [] } = (spec['TaskTemplate'] ?? {}) as { Networks?: readonly Json[] };
  return Promise.all(
    names.map(async (name) => {
      const id = (await api.network(name))?.Id;
      return id !== undefined && Networks.some(({ Target }) => Target === id) ? id : name;
    }),
  );
}

function authOf(spec: Json, { withRegistryAuth }: CommonFlags): string | undefined {
  return withRegistryAuth
    ? registryAuthOf(String(containerOf(spec)['Image']), process.env)
    : undefined;
}

async function converge(api: SwarmApi, id: string, flags: CommonFlags): Promise<void> {
  if (flags.detach) return;
  const options: WaitOptions = {
    timeoutMs: CONVERGE_SECONDS * 1000,
    signal: new AbortController().signal,
    print: (line) => {
      if (!flags.quiet) console.error(line);
    },
  };
  await waitConverged(api, id, options, flags.rollback ? 'rollback' : 'update');
}

async function create(
  image: string,
  args: readonly string[],
  flags: ServiceFlags & CommonFlags,
): Promise<void> {
  const api = new SwarmApi(clientOf(flags));
  const spec = await withIds(api, serviceSpec(image, args, flags));
  const id = await api.createService(spec, authOf(spec, flags));
  console.log(id);
  await converge(api, id, flags);
}

async function update(name: string, flags: UpdateFlags & CommonFlags): Promise<void> {
  const api = new SwarmApi(clientOf(flags));
  const service = await api.service(name);
  if (flags.rollback) {
    await api.rollbackService(service);
  } else {
    const args = flags.args === undefined ? undefined : splitWords(flags.args, '--args');
    const before = service.Spec;
    const networkRm = await networkTargets(api, before, flags.networkRm ?? []);
    const after = updatedSpec(before, { ...flags, networkRm }, args);
    for (const warning of removalWarnings(before, { ...flags, networkRm }))
      console.error(`warning: ${warning}`);
    if (isSame(before, after) && !flags.withRegistryAuth)
      throw usage("nothing to update: see 'shoal service update --help'");
    await api.updateService(service, await withIds(api, after), authOf(after, flags));
  }
  console.log(name);
  await converge(api, service.ID, flags);
}

async function scale(pairs: readonly string[], flags: CommonFlags): Promise<void> {
  const requests = pairs.map((pair) => {
    const match = /^(?<name>[^=]+)=(?<count>\d{1,7})$/.exec(pair)?.groups;
    if (match === undefined) throw usage(`the argument must be SERVICE=REPLICAS, not '${pair}'`);
    return { name: match['name'] ?? '', replicas: match['count'] ?? '' };
  });
  const api = new SwarmApi(clientOf(flags));
  for (const { name, replicas } of requests) {
    const service = await api.service(name);
    const Mode = scaledMode(service.Spec, Number(replicas));
    await api.updateService(service, { ...service.Spec, Mode });
    console.log(`${name} scaled to ${replicas}`);
  }
  for (const { name } of requests) await converge(api, name, flags);
}

async function list(flags: CommonFlags): Promise<void> {
  const client = clientOf(flags);
  printServices(await new SwarmApi(client).allServices(), flags);
  if (flags.json || flags.quiet) return;
  // The socket may be that of a Docker Engine.
  const status = await client.call('GET', '/shoal/v1/status').catch(() => ({}));
  const { serviceProblems = {} } = status as { serviceProblems?: object };
  if (Object.keys(serviceProblems).length > 0) console.error(formatValue(serviceProblems));
}

async function ps(names: readonly string[], flags: CommonFlags): Promise<void> {
  const api = new SwarmApi(clientOf(flags));
  const services = await Promise.all(names.map((name) => api.service(name)));
  const tasks = await api.tasks({ service: services.map(({ ID }) => ID) });
  await printTasks(api, tasks, flags);
}

async function inspect(names: readonly string[], flags: CommonFlags): Promise<void> {
  const api = new SwarmApi(clientOf(flags));
  printJson(await Promise.all(names.map((name) => api.service(name))));
}

async function rollback(name: string, flags: CommonFlags): Promise<void> {
  await update(name, { ...flags, rollback: true });
}

/** Removes the other services if one fails and then reports the failures, as docker does. */
async function remove(names: readonly string[], flags: CommonFlags): Promise<void> {
  const api = new SwarmApi(clientOf(flags));
  const failures: CliError[] = [];
  for (const name of names) {
    try {
      await api.remove('services', name);
      console.log(name);
    } catch (error) {
      if (!(error instanceof CliError)) throw error;
      failures.push(error);
    }
  }
  const [first, ...others] = failures;
  if (first === undefined) return;
  for (const other of others) console.error(`shoal: ${other.message}`);
  throw first;
}

type Flag = readonly [flags: string, description: string];

const FAILURE_ACTIONS = { update: 'pause, continue or rollback', rollback: 'pause or continue' };

/** Flags with a single value, accepted by `create` and `update`. */
const SHARED: readonly Flag[] = [
  ['--replicas <n>', 'number of tasks'],
  ['--endpoint-mode <mode>', 'endpoint mode: vip or dnsrr'],
  ['--limit-cpu <n>', 'CPU limit of each task, such as 0.5'],
  ['--limit-memory <bytes>', 'memory limit of each task, such as 50M'],
  ['--limit-pids <n>', 'limit of processes of each task'],
  ['--reserve-cpu <n>', 'CPUs reserved for each task'],
  ['--reserve-memory <bytes>', 'memory reserved for each task'],
  ['--replicas-max-per-node <n>', 'maximum number of tasks per node (default: unlimited)'],
  ['--restart-condition <when>', 'restart tasks: none, on-failure or any'],
  ['--restart-delay <duration>', 'delay between restart attempts'],
  ['--restart-max-attempts <n>', 'maximum number of restarts'],
  ['--restart-window <duration>', 'window in which restarts are counted'],
  ...(['update', 'rollback'] as const).flatMap((kind): Flag[] => [
    [`--${kind}-parallelism <n>`, `tasks per ${kind} step (0: all at once)`],
    [`--${kind}-delay <duration>`, `delay between ${kind} steps`],
    [`--${kind}-monitor <duration>`, `time to monitor each task for failure after its ${kind}`],
    [`--${kind}-order <order>`, `${kind} order: stop-first or start-first`],
    [`--${kind}-failure-action <action>`, `action on failure: ${FAILURE_ACTIONS[kind]}`],
    [`--${kind}-max-failure-ratio <ratio>`, `failure rate to tolerate during ${kind}`],
  ]),
  ['--health-cmd <command>', 'command that checks the health of a task'],
  ['--health-interval <duration>', 'time between health checks'],
  ['--health-timeout <duration>', 'timeout of a health check'],
  ['--health-retries <n>', 'consecutive failures that make a task unhealthy'],
  ['--health-start-period <duration>', 'start-up time in which failures are not counted'],
  ['--no-healthcheck', 'disable health checks, including that of the image'],
  ['--hostname <name>', 'hostname of the tasks'],
  ['--user <user>', 'user, or user:group, as names or ids'],
  ['--workdir <path>', 'working directory of the tasks'],
  ['--entrypoint <command>', 'overwrite the entrypoint of the image'],
  ['--stop-signal <signal>', 'signal that stops the tasks'],
  ['--stop-grace-period <duration>', 'time to wait before killing a task'],
  REGISTRY_AUTH_FLAG,
  ['--init', 'run an init process in each task'],
  ['--tty', 'allocate a pseudo-terminal'],
  ['--read-only', 'mount the root filesystem read-only'],
];

const CREATE_LISTS: readonly Flag[] = [
  ['-l, --label <key=value>', 'service label'],
  ['--container-label <key=value>', 'container label'],
  ['-e, --env <key=value>', 'environment variable'],
  ['--env-file <path>', 'file with environment variables'],
  ['--mount <mount>', 'mount, such as type=bind,source=/a,target=/b,readonly'],
  ['--network <network>', 'network: NAME, or name=NAME,alias=ALIAS'],
  ['-p, --publish <port>', 'port to publish: 8080:80, or published=8080,target=80,mode=host'],
  ['--secret <secret>', 'secret to mount: NAME, or source=NAME,target=FILE,mode=0400'],
  ['--config <config>', 'config to mount: NAME, or source=NAME,target=/PATH'],
  ['--constraint <expression>', 'placement constraint, such as node.labels.zone==a'],
  ['--placement-pref <preference>', 'placement preference, such as spread=node.labels.zone'],
  ['--host <name:address>', 'entry for /etc/hosts'],
  ['--dns <address>', 'DNS server'],
  ['--dns-search <domain>', 'DNS search domain'],
  ['--dns-option <option>', 'DNS option'],
  ['--group <group>', 'supplementary group'],
  ['--cap-add <capability>', 'capability to add'],
  ['--cap-drop <capability>', 'capability to drop'],
  ['--sysctl <key=value>', 'sysctl of the container'],
  ['--ulimit <name=soft:hard>', 'ulimit, such as nofile=1024:2048'],
  ['--log-opt <key=value>', 'log driver option'],
];

/** Lists that `service update` changes with `--NAME-add` and `--NAME-rm`. */
const UPDATE_LISTS: readonly Flag[] = [
  ['env', 'an environment variable'],
  ['label', 'a service label'],
  ['container-label', 'a container label'],
  ['publish', 'a published port'],
  ['mount', 'a mount'],
  ['network', 'a network'],
  ['constraint', 'a constraint'],
  ['secret', 'a secret'],
  ['config', 'a config'],
];

/** Declares `shoal service …`. */
export function addServiceCommands(program: Command): void {
  const service = program.command('service').description('Manage services');
  const make = service
    .command('create')
    .argument('<image>', "image, or 'host' to run a command of the host without a container")
    .argument('[command...]', 'command and arguments')
    .passThroughOptions()
    .description('Create a service')
    .option('--name <name>', 'service name')
    .option(
      '--mode <mode>',
      'service mode: replicated, global, replicated-job or global-job',
      'replicated',
    )
    .option('--max-concurrent <n>', 'number of job tasks to run concurrently')
    .option('--log-driver <name>', 'log driver');
  for (const [flags, text] of SHARED) make.option(flags, text);
  for (const [flags, text] of CREATE_LISTS) make.option(flags, `${text}; repeatable`, collect);
  addWaiting(make)
    .addHelpText(
      'after',
      `
Examples:
  shoal service create --name web --replicas 3 -p 8080:80 --network mesh nginx:1.27
  shoal service create --name hi --user nobody -p 8081:8080 host shoal hello`,
    )
    .action(create);

  const change = service
    .command('update')
    .argument('<service>')
    .description('Update a service')
    .option('--image <image>', 'new image')
    .option('--args <text>', 'new arguments of the command')
    .option('--force', 'replace all tasks even if nothing changes')
    .option('--rollback', 'roll back to the previous specification');
  for (const [flags, text] of SHARED) change.option(flags, text);
  for (const [name, item] of UPDATE_LISTS) {
    change.option(`--${name}-add <value>`, `add or update ${item}; repeatable`, collect);
    change.option(`--${name}-rm <name>`, `remove ${item}; repeatable`, collect);
  }
  addWaiting(change).action(update);

  addWaiting(
    service
      .command('scale')
      .argument('<service=replicas...>')
      .description('Scale replicated services'),
  ).action(scale);
  addWaiting(
    service.command('rollback').argument('<service>').description("Revert a service's last update"),
  ).action(rollback);
  service
    .command('ls')
    .description('List services')
    .option('-q, --quiet', 'print only ids')
    .option('--json', 'print JSON')
    .option(...SOCKET_FLAG)
    .action(list);
  service
    .command('ps')
    .argument('<service...>')
    .description('List the tasks of services')
    .option('--no-trunc', 'do not truncate ids, images and errors')
    .option('--json', 'print JSON')
    .option(...SOCKET_FLAG)
    .action(ps);
  service
    .command('inspect')
    .argument('<service...>')
    .description('Print details of services as JSON')
    .option(...SOCKET_FLAG)
    .action(inspect);
  service
    .command('rm')
    .argument('<service...>')
    .description('Remove services')
    .option(...SOCKET_FLAG)
    .action(remove);
  service
    .command('logs')
    .argument('<service|task>')
    .description('Fetch the logs of a service or task')
    .option('-f, --follow', 'follow the log output')
    .option('-n, --tail <lines>', 'number of lines from the end of the logs of each task', 'all')
    .option('--since <when>', 'show lines since a timestamp or a relative time, such as 10m')
    .option('-t, --timestamps', 'show timestamps')
    .option('--raw', 'do not prefix lines with the task name')
    .option(...SOCKET_FLAG)
    .action(followLogs);
}

function addWaiting(command: Command): Command {
  return command
    .option('-d, --detach', 'do not wait for the service to converge')
    .option('-q, --quiet', 'suppress progress output')
    .option(...SOCKET_FLAG);
}
