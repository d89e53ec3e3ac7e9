/** Accounts for each problem row whose remedy has a command: a test follows it, or a list says why none does. */
import { rows } from '../../support/problem-rows.ts';
import { findLines } from '../../support/remedies.ts';
import { CASES } from './problem-cases.ts';
import { REMEDY_CASES } from './remedy-cases.ts';

/** A case of `npm run test:problems` follows the remedy, and nothing else ends the problem. */
export const FOLLOWED: ReadonlySet<string> = new Set([
  ...Object.values(CASES).flatMap(({ repairs }) => repairs ?? []),
  ...Object.values(REMEDY_CASES).map(({ row }) => row),
]);

/** These need special hosts. The named lab runs the printed command, and checks that the problem ends. */
export const FOLLOWED_ELSEWHERE: Readonly<Record<string, string>> = {
  checksum_offload: 'test/e2e/doctor.test.ts',
  segmentation_offload: 'test/e2e/doctor.test.ts',
  udp_segmentation_off: 'test/e2e/host-limits.release.ts',
  'no_egress/lost': 'test/e2e/doctor-firewall.test.ts',
  'published_port_unserved/traced': 'test/e2e/doctor-firewall.test.ts',
  'egress_failing/left': 'test/e2e/egress-failover.test.ts',
  'volume_waiting/writer': 'test/e2e/single-writer.test.ts',
  key_behind_nat: 'test/e2e/untrusted.test.ts',
  docker_user: 'test/e2e/doctor-firewall.test.ts',
};

/** The commands of these rows only diagnose. The repair is not a command, or depends on what they show. */
export const DIAGNOSING: readonly string[] = `
  address_unheld/unfit address_unserved backup_failed/unsaved damaged_file
  data_process_down/crashing data_process_down/ended data_process_down/frozen disk_full/few_inodes
  disk_full/inodes duplicate_address/endpoints egress_failing flows_uncounted host_state/contested
  http_proxy_unconfigured/refused kernel_path_off/ipsec link_down/no_carrier multicast_limit/frames
  no_egress/no_link no_leader/unknown node_silent node_unreachable/doctor not_checked/many_ports
  not_checked/not_root not_checked/worker overlay_broken packet_loss packet_loss/probes partition path_cut
  path_relayed/blocked path_slow policy_audit policy_denied policy_denied/outage
  port_blocked/failing port_blocked/path published_port_unserved/unknown records_stale run_failed/replaced
  site_offline/most stale_answer table_full/clients table_full/flows tasks_missing/error
  tasks_missing/no_device tasks_missing/short tasks_missing/starting update_rolled_back
`
  .trim()
  .split(/\s+/);

/** These rows only pass on the remedy of another row, or of a policy's flaw. */
export const REPEATING: readonly string[] = [
  'tasks_missing/gaps',
  'http_proxy_missing/listed',
  'route_unserved/listed',
  'policy_ineffective',
];

/** A command could repair these, but no test checks that the printed one does. The key is the reason. */
export const NOT_FOLLOWED: Readonly<Record<string, readonly string[]>> = {
  'the command would change the machine that runs the tests': [
    'table_full/kernel',
    'engine_missing/none',
    'native_missing',
    'runtime_unsupported',
    'upgrade_incomplete',
    'node_outdated',
    'node_outdated/manager',
    'node_outdated/workers',
  ],
  'the repair is to install a package, and the command only makes a task report the cause': [
    'egress_failing/unrestrictable',
  ],
  'only a bug or a compromised node causes it': ['state_differs', 'claim_rejected'],
  'it takes more than a thousand tasks to appear': ['table_full/backends'],
};

/** The commands of each row that has any. */
export const commandsByRow: ReadonlyMap<string, readonly string[]> = new Map(
  rows
    .map(({ key, remedies }) => [key, remedies.flatMap(findLines)] as const)
    .filter(([, lines]) => lines.length > 0),
);

export function describeCoverage(): string {
  const count = (keys: Iterable<string>) =>
    [...keys].filter((key) => commandsByRow.has(key)).length;
  const gaps = Object.entries(NOT_FOLLOWED);
  return [
    `${commandsByRow.size} of ${rows.length} problem rows have a command in their remedy:`,
    `  ${count(FOLLOWED)} are repaired by it in a case of this suite, and ${count(Object.keys(FOLLOWED_ELSEWHERE))} in other labs`,
    `  ${count(DIAGNOSING)} only diagnose, and ${count(REPEATING)} repeat the remedy of another row`,
    `  ${count(gaps.flatMap(([, keys]) => keys))} are not tested:`,
    ...gaps.map(([reason, keys]) => `    ${reason}: ${keys.join(', ')}`),
  ].join('\n');
}
