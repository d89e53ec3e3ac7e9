export const UNSUPPORTED = 'not supported for services';
const USE_CPUS = 'use cpus or deploy.resources.limits.cpus';
const OWN_NAMESPACES = 'each task has its own namespaces';

/** Service keys whose loss may change what the service does, each with what to use instead. */
export const IGNORED: Readonly<Record<string, string>> = {
  annotations: 'use labels',
  blkio_config: UNSUPPORTED,
  build:
    'the service runs its image if that can be pulled; use --build or pull_policy: build to build it always',
  cgroup: OWN_NAMESPACES,
  cgroup_parent: 'the swarm manages cgroups',
  cpu_count: USE_CPUS,
  cpu_percent: USE_CPUS,
  cpu_period: USE_CPUS,
  cpu_quota: USE_CPUS,
  cpu_rt_period: UNSUPPORTED,
  cpu_rt_runtime: UNSUPPORTED,
  cpu_shares: USE_CPUS,
  cpuset: USE_CPUS,
  credential_spec: 'it applies only to Windows',
  device_cgroup_rules: 'use devices',
  domainname: 'use hostname',
  external_links: 'use a common network',
  ipc: OWN_NAMESPACES,
  links: 'services on the same network resolve each other by name; use aliases and depends_on',
  mac_address: 'the swarm assigns addresses',
  models: UNSUPPORTED,
  oom_kill_disable: UNSUPPORTED,
  pid: OWN_NAMESPACES,
  platform: 'each node runs the image for its own platform; use a constraint on node.platform.arch',
  post_start: UNSUPPORTED,
  pre_start: 'use another service, and depends_on with service_completed_successfully',
  pre_stop: UNSUPPORTED,
  provider: UNSUPPORTED,
  pull_policy: 'use --resolve-image',
  pull_refresh_after: 'use --resolve-image',
  runtime: 'tasks use the default runtime; for GPUs, use gpus',
  storage_opt: UNSUPPORTED,
  use_api_socket: 'mount /var/run/docker.sock',
  userns_mode: UNSUPPORTED,
  uts: OWN_NAMESPACES,
  volumes_from: 'name the volumes in both services',
};

/** These keys of `IGNORED` do apply to a service that is built. */
export const BUILD_KEYS = ['build', 'platform', 'pull_policy'];

/** Service keys that a swarm does not need. Most files have some in every service. */
export const HARMLESS = ['attach', 'container_name', 'develop', 'expose'];

/** The service keys that are accepted with any value. */
export const IGNORED_KEYS: readonly string[] = [...Object.keys(IGNORED), ...HARMLESS];
