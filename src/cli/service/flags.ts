import { type FlagValues, REGISTRY_AUTH_FLAG, repeatable } from '../flags.ts';

const FAILURE_ACTIONS = { update: 'pause, continue or rollback', rollback: 'pause or continue' };

/** Flags with a single value, accepted by `create` and `update`. */
const SHARED = [
  ['--replicas <n>', 'number of tasks'],
  ['--endpoint-mode <mode>', 'endpoint mode: vip or dnsrr'],
  ['--limit-cpu <n>', 'CPU limit of each task, such as 0.5'],
  ['--limit-memory <bytes>', 'memory limit of each task, such as 50M'],
  ['--limit-pids <n>', 'maximum number of processes per task'],
  ['--reserve-cpu <n>', 'CPUs reserved for each task'],
  ['--reserve-memory <bytes>', 'memory reserved for each task'],
  ['--replicas-max-per-node <n>', 'maximum number of tasks per node (default: unlimited)'],
  ['--restart-condition <when>', 'restart tasks: none, on-failure or any'],
  ['--restart-delay <duration>', 'delay between restart attempts'],
  ['--restart-max-attempts <n>', 'maximum number of restarts'],
  ['--restart-window <duration>', 'window in which restarts are counted'],
  ...(['update', 'rollback'] as const).flatMap(
    (kind) =>
      [
        [`--${kind}-parallelism <n>`, `tasks per ${kind} step (0: all at once)`],
        [`--${kind}-delay <duration>`, `delay between ${kind} steps`],
        [`--${kind}-monitor <duration>`, `time to monitor each task for failure after its ${kind}`],
        [`--${kind}-order <order>`, `${kind} order: stop-first or start-first`],
        [`--${kind}-failure-action <action>`, `action on failure: ${FAILURE_ACTIONS[kind]}`],
        [`--${kind}-max-failure-ratio <ratio>`, `failure rate to tolerate during ${kind}`],
      ] as const,
  ),
  ['--health-cmd <command>', 'command that checks the health of a task'],
  ['--health-interval <duration>', 'time between health checks'],
  ['--health-timeout <duration>', 'timeout of a health check'],
  ['--health-retries <n>', 'consecutive failures that make a task unhealthy'],
  ['--health-start-period <duration>', 'start-up time in which failures are not counted'],
  ['--health-start-interval <duration>', 'time between health checks in the start period'],
  ['--no-healthcheck', 'disable health checks, including that of the image'],
  ['--hostname <name>', 'hostname of the tasks'],
  [
    '-u, --user <user>',
    "user, or user:group, as names or ids (default for the image 'host': nobody)",
  ],
  ['-w, --workdir <path>', 'working directory of the tasks'],
  ['--entrypoint <command>', 'overwrite the entrypoint of the image'],
  ['--stop-signal <signal>', 'signal that stops the tasks'],
  ['--stop-grace-period <duration>', 'time to wait before killing a task'],
  ['--max-concurrent <n>', 'number of job tasks to run concurrently'],
  ['--log-driver <name>', 'log driver'],
  ['--oom-score-adj <n>', 'OOM killer score adjustment, from -1000 to 1000'],
  ['--isolation <mode>', 'container isolation technology (no effect on Linux)'],
  ['--no-resolve-image', 'do not pin the image to a digest'],
  REGISTRY_AUTH_FLAG,
  ['--init', 'run an init process in each task'],
  ['-t, --tty', 'allocate a pseudo-terminal'],
  ['--read-only', 'mount the root filesystem read-only'],
] as const;

const SHARED_LISTS = [
  repeatable('--cap-add <capability>', 'capability to add'),
  repeatable('--cap-drop <capability>', 'capability to drop'),
  repeatable('--log-opt <key=value>', 'option of --log-driver'),
] as const;

export const CREATE_FLAGS = [
  ['--name <name>', 'service name'],
  ['--mode <mode>', 'service mode: replicated, global, replicated-job or global-job', 'replicated'],
  ...SHARED,
  repeatable('-l, --label <key=value>', 'service label'),
  repeatable('--container-label <key=value>', 'container label'),
  repeatable('-e, --env <key=value>', 'environment variable'),
  repeatable('--env-file <path>', "file with environment variables, or '-' for standard input"),
  repeatable('--mount <mount>', 'mount, such as type=bind,source=/a,target=/b,readonly'),
  repeatable('--network <network>', 'network: NAME, or name=NAME,alias=ALIAS'),
  repeatable(
    '-p, --publish <port>',
    'port to publish: 8080:80, or published=8080,target=80,mode=host',
  ),
  repeatable('--secret <secret>', 'secret to mount: NAME, or source=NAME,target=FILE,mode=0400'),
  repeatable('--config <config>', 'config to mount: NAME, or source=NAME,target=/PATH'),
  repeatable('--constraint <expression>', 'placement constraint, such as node.labels.zone==a'),
  repeatable(
    '--placement-pref <preference>',
    'placement preference, such as spread=node.labels.zone',
  ),
  repeatable('--host <name:address>', 'entry for /etc/hosts'),
  repeatable('--dns <address>', 'DNS server'),
  repeatable('--dns-search <domain>', 'DNS search domain'),
  repeatable('--dns-option <option>', 'DNS option'),
  repeatable('--group <group>', 'supplementary group'),
  repeatable('--sysctl <key=value>', 'sysctl of the container'),
  repeatable('--ulimit <name=soft:hard>', 'ulimit, such as nofile=1024:2048'),
  repeatable('--generic-resource <kind=count>', 'resource to reserve, such as gpu=1'),
  ...SHARED_LISTS,
] as const;

export const CONTINUE_FLAG = [
  '--continue-anyway',
  'for this update only, accept tasks that are not ready or respond with errors',
] as const;

export const UPDATE_FLAGS = [
  ['--image <image>', 'new image'],
  ['--args <text>', 'new arguments of the command'],
  ['--force', 'replace all tasks even if nothing changes'],
  ['--rollback', 'roll back to the previous specification'],
  CONTINUE_FLAG,
  ...SHARED,
  ...SHARED_LISTS,
] as const;

/** Lists that `service update` changes with `--NAME-add` and `--NAME-rm`. */
export const UPDATE_LISTS = {
  env: 'an environment variable',
  label: 'a service label',
  containerLabel: 'a container label',
  publish: 'a published port',
  mount: 'a mount',
  network: 'a network',
  constraint: 'a constraint',
  secret: 'a secret',
  config: 'a config',
  placementPref: 'a placement preference',
  host: 'an entry of /etc/hosts',
  dns: 'a DNS server',
  dnsSearch: 'a DNS search domain',
  dnsOption: 'a DNS option',
  group: 'a supplementary group',
  sysctl: 'a sysctl',
  ulimit: 'a ulimit',
  genericResource: 'a reserved resource',
};

export type ListName = keyof typeof UPDATE_LISTS;

export type ServiceFlags = FlagValues<typeof CREATE_FLAGS>;
export type UpdateFlags = FlagValues<typeof UPDATE_FLAGS> &
  Partial<Record<`${ListName}${'Add' | 'Rm'}`, readonly string[]>>;
