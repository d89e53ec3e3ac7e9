import type { Command } from 'commander';
import { containerOf, type Json } from '../client/docker-json.js';
import { query, SwarmApi } from '../client/swarm-api.js';
import { splitWords } from '../compose/words.js';
import { forEachArgument } from '../each.js';
import { usage } from '../error.js';
import { clientOf, collect, SOCKET_FLAG } from '../flags.js';
import { parseFilterFlags } from '../format/filters.js';
import { serviceType } from '../format/go-types.js';
import {
  addInspectFlags,
  type InspectFlags,
  PRETTY_FLAG,
  printInspected,
} from '../format/inspect.js';
import { addListFlags, type ListFlags } from '../format/list.js';
import { prettyService } from '../format/pretty.js';
import { addTaskListFlags, printServices, printTasks, taskFilters } from '../format/swarm-lists.js';
import { formatValue } from '../output.js';
import { REGISTRY_AUTH_FLAG, registryAuthOf } from '../registry-auth.js';
import { withBlobIds } from '../stack/blobs.js';
import { type WaitOptions, waitConverged } from '../stack/wait.js';
import { addExecCommand } from './exec.js';
import { followLogs } from './logs.js';
import { addRebalanceCommand } from './rebalance.js';
import { type ServiceFlags, serviceSpec } from './spec.js';
import { isSame, removalWarnings, scaledMode, type UpdateFlags, updatedSpec } from './update.js';

const CONVERGE_SECONDS = 300;

interface CommonFlags {
  readonly socket?: string;
  readonly quiet?: boolean;
  readonly detach?: boolean;
  readonly rollback?: boolean;
  readonly withRegistryAuth?: boolean;
}

/** Adds the ids of the secrets and configs that the spec references by name. */
function withIds(api: SwarmApi, spec: Json): Promise<Json> {
  return withBlobIds(spec, async (kind, name) => {
    const { ID } = await api.existingBlob(kind, name);
    return { id: ID, name };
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

async function list(flags: ListFlags): Promise<void> {
  const client = clientOf(flags);
  const services = await client.get(
    `/services?${query(parseFilterFlags(flags), { status: 'true' })}`,
  );
  printServices(client, services, flags);
  if (flags.json || flags.quiet || flags.format) return;
  // The socket may be that of a Docker Engine.
  const status = await client.call('GET', '/shoal/v1/status').catch(() => undefined);
  const listed = new Set(services.map(({ Spec }) => Spec.Name));
  const problems = Object.entries(status?.serviceProblems ?? {}).filter(
    ([name]) => !flags.filter || listed.has(name),
  );
  if (problems.length > 0) console.error(formatValue(Object.fromEntries(problems)));
}

async function ps(names: readonly string[], flags: ListFlags): Promise<void> {
  const client = clientOf(flags);
  const api = new SwarmApi(client);
  const services = await Promise.all(names.map((name) => api.service(name)));
  const filters = await taskFilters(client, flags, { service: services.map(({ ID }) => ID) });
  // Docker does not shorten the ids of this list.
  await printTasks(client, await api.tasks(filters), {
    ...flags,
    ...(flags.quiet && { trunc: false }),
  });
}

function inspect(names: readonly string[], flags: InspectFlags): Promise<void> {
  const client = clientOf(flags);
  const nameNetwork = async ({ Target }: { readonly Target: string }) =>
    (await new SwarmApi(client).network(Target))?.Name ?? Target;
  return printInspected(client, names, flags, {
    type: serviceType,
    read: (name) => client.get(`/services/${encodeURIComponent(name)}?insertDefaults=true`),
    pretty: async (service) => {
      const networks = await Promise.all(
        (service.Spec.TaskTemplate.Networks ?? []).map(nameNetwork),
      );
      return prettyService(service, networks, Date.now());
    },
  });
}

async function rollback(name: string, flags: CommonFlags): Promise<void> {
  await update(name, { ...flags, rollback: true });
}

function remove(names: readonly string[], flags: CommonFlags): Promise<void> {
  const api = new SwarmApi(clientOf(flags));
  return forEachArgument(names, async (name) => {
    await api.remove('services', name);
    console.log(name);
  });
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
  ['--health-start-interval <duration>', 'time between health checks in the start period'],
  ['--no-healthcheck', 'disable health checks, including that of the image'],
  ['--hostname <name>', 'hostname of the tasks'],
  ['-u, --user <user>', 'user, or user:group, as names or ids'],
  ['-w, --workdir <path>', 'working directory of the tasks'],
  ['--entrypoint <command>', 'overwrite the entrypoint of the image'],
  ['--stop-signal <signal>', 'signal that stops the tasks'],
  ['--stop-grace-period <duration>', 'time to wait before killing a task'],
  ['--max-concurrent <n>', 'number of job tasks to run concurrently'],
  ['--log-driver <name>', 'log driver'],
  ['--oom-score-adj <n>', 'preference of the kernel for killing a task, from -1000 to 1000'],
  ['--isolation <mode>', 'isolation of containers, which has no effect on Linux'],
  ['--no-resolve-image', 'do not pin the image to a digest, which this command never does'],
  REGISTRY_AUTH_FLAG,
  ['--init', 'run an init process in each task'],
  ['-t, --tty', 'allocate a pseudo-terminal'],
  ['--read-only', 'mount the root filesystem read-only'],
];

const SHARED_LISTS: readonly Flag[] = [
  ['--cap-add <capability>', 'capability to add'],
  ['--cap-drop <capability>', 'capability to drop'],
  ['--log-opt <key=value>', 'option of --log-driver'],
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
  ['--sysctl <key=value>', 'sysctl of the container'],
  ['--ulimit <name=soft:hard>', 'ulimit, such as nofile=1024:2048'],
  ['--generic-resource <kind=count>', 'resource to reserve, such as gpu=1'],
  ...SHARED_LISTS,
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
  ['placement-pref', 'a placement preference'],
  ['host', 'an entry of /etc/hosts'],
  ['dns', 'a DNS server'],
  ['dns-search', 'a DNS search domain'],
  ['dns-option', 'a DNS option'],
  ['group', 'a supplementary group'],
  ['sysctl', 'a sysctl'],
  ['ulimit', 'a ulimit'],
  ['generic-resource', 'a reserved resource'],
];

/** Declares `shoal service …`. */
export function addServiceCommands(program: Command, setExitCode: (code: number) => void): void {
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
    );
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
  for (const [flags, text] of SHARED_LISTS) change.option(flags, `${text}; repeatable`, collect);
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
  addListFlags(service.command('ls').alias('list'), 'service')
    .description('List services')
    .addHelpText(
      'after',
      "\nExamples:\n  shoal service ls --filter mode=global --format 'table {{.Name}}\\t{{.Replicas}}'",
    )
    .action(list);
  addTaskListFlags(service.command('ps'))
    .argument('<service...>')
    .description('List the tasks of services')
    .action(ps);
  addInspectFlags(service.command('inspect').option(...PRETTY_FLAG))
    .argument('<service...>')
    .description('Print details of services')
    .action(inspect);
  service
    .command('rm')
    .alias('remove')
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
    .option('--details', 'show the details that the log driver adds')
    .option('--no-resolve', 'show the ids of services and nodes instead of their names')
    .option('--no-task-ids', 'leave out the ids of tasks')
    .option('--no-trunc', 'do not truncate the ids of tasks')
    .option(...SOCKET_FLAG)
    .action(followLogs);
  addExecCommand(service, setExitCode);
  addRebalanceCommand(service);
}

function addWaiting(command: Command): Command {
  return command
    .option('-d, --detach', 'do not wait for the service to converge')
    .option('-q, --quiet', 'suppress progress output')
    .option(...SOCKET_FLAG);
}
