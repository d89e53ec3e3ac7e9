import { until } from '../../support/until.ts';
import { TestLab } from './lab.ts';
import { EVENT_TIMEOUT_MS, must, type Teardown } from './process.ts';
import { cli } from './swarm-cli.ts';

export const MANAGERS = ['node1', 'node2', 'node3'] as const;
export const ALL_REACHABLE = ['Leader', 'Reachable', 'Reachable'] as const;

/** A lab of three managers. */
export function managersUp(t: Teardown): Promise<TestLab> {
  return TestLab.up(t, { nodes: 3, managers: 3 });
}

interface NodeRow {
  readonly status: string;
  readonly manager: string;
}

/** `node ls` on a node: STATUS and MANAGER STATUS by hostname; empty if the command fails. */
export async function listNodes(lab: TestLab, node: string): Promise<ReadonlyMap<string, NodeRow>> {
  const format = '{{.Hostname}}|{{.Status}}|{{.ManagerStatus}}';
  const { code, stdout } = await cli(lab, node, 'node', 'ls', '--format', format);
  if (code !== 0) return new Map();
  return new Map(
    stdout
      .split('\n')
      .filter(Boolean)
      .map((line) => {
        const [name = '', status = '', manager = ''] = line.split('|');
        return [name, { status, manager }];
      }),
  );
}

/** Waits until a node lists all nodes as ready, with these manager statuses in any order. */
export function untilManagers(
  lab: TestLab,
  node: string,
  statuses: readonly string[],
): Promise<unknown> {
  const wanted = JSON.stringify([...statuses].sort());
  return until(`${node} lists managers ${wanted}`, 3 * EVENT_TIMEOUT_MS, async () => {
    const rows = [...(await listNodes(lab, node)).values()];
    const isReady = rows.every(({ status }) => status === 'Ready');
    return isReady && JSON.stringify(rows.map(({ manager }) => manager).sort()) === wanted;
  });
}

/** Waits until a node lists itself as the leader. */
export function untilLeads(lab: TestLab, node: string): Promise<unknown> {
  return until(`${node} is the leader`, EVENT_TIMEOUT_MS, async () => {
    return (await listNodes(lab, node)).get(node)?.manager === 'Leader';
  });
}

/** The leader as listed by a node. */
export async function leaderOf(lab: TestLab, node: string): Promise<string> {
  return until('there is a leader', EVENT_TIMEOUT_MS, async () => {
    const rows = await listNodes(lab, node);
    return [...rows].find(([, { manager }]) => manager === 'Leader')?.[0];
  });
}

/** Repeats a docker command until it succeeds. @returns Its output. */
export function untilDocker(
  lab: TestLab,
  node: string,
  ...args: readonly string[]
): Promise<string> {
  let last = '';
  return until(`on ${node}: docker ${args.join(' ')}`, 2 * EVENT_TIMEOUT_MS, async () => {
    const { code, stdout, stderr } = await lab.docker(node, ...args);
    last = stderr;
    return code === 0 ? { stdout: stdout.trimEnd() } : undefined;
  }).then(
    ({ stdout }) => stdout,
    (error) => {
      throw new Error(`${error.message}: ${last}`);
    },
  );
}

/** Changes the underlay address of a node. */
export async function changeAddress(lab: TestLab, node: string, address: string): Promise<void> {
  const { netns } = lab.lab.node(node);
  await must(['ip', '-n', netns, 'addr', 'flush', 'dev', 'eth0']);
  await must(['ip', '-n', netns, 'addr', 'add', `${address}/16`, 'dev', 'eth0']);
}

/** Waits until a node lists the managers at these addresses. */
export function untilAddresses(
  lab: TestLab,
  node: string,
  addresses: readonly string[],
): Promise<unknown> {
  return until(`${node} lists managers at ${addresses}`, 3 * EVENT_TIMEOUT_MS, async () => {
    const argv = ['node', 'inspect', '--format', '{{.ManagerStatus.Addr}} {{.Status.Addr}}'];
    const { code, stdout } = await lab.docker(node, ...argv, ...MANAGERS);
    const lines = stdout.trim().split('\n');
    return code === 0 && addresses.every((one) => lines.includes(`${one}:2377 ${one}`));
  });
}
