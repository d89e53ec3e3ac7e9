/** Tells the numbers of a compose file from its text, in which `01067` or `1.10` must keep their spelling. */
import type { KeyPath } from './yaml-tree.ts';

/** Paths below a service, without list indexes. Each also covers the keys below it. */
const NUMERIC_KEYS = [
  'build.secrets.mode',
  'build.shm_size',
  'build.ulimits',
  'configs.mode',
  'cpus',
  'deploy.placement.max_replicas_per_node',
  'deploy.replicas',
  'deploy.resources.limits',
  'deploy.resources.reservations.cpus',
  'deploy.resources.reservations.devices.count',
  'deploy.resources.reservations.generic_resources.discrete_resource_spec.value',
  'deploy.resources.reservations.memory',
  'deploy.restart_policy',
  'deploy.rollback_config',
  'deploy.update_config',
  'gpus.count',
  'healthcheck.retries',
  'mem_limit',
  'mem_reservation',
  'mem_swappiness',
  'memswap_limit',
  'oom_score_adj',
  'pids_limit',
  'ports',
  // `False` stands for `no`.
  'restart',
  'scale',
  'secrets.mode',
  'shm_size',
  'ulimits',
  'volumes.tmpfs',
];

export function isComposeText([section, _service, ...below]: KeyPath): boolean {
  const path = `${below.filter((part) => typeof part === 'string').join('.')}.`;
  return section !== 'services' || !NUMERIC_KEYS.some((key) => path.startsWith(`${key}.`));
}
