import type { Test } from 'tap';
import { until } from '../../support/until.ts';
import type { TestLab } from './lab.ts';
import { EVENT_TIMEOUT_MS, start } from './process.ts';

const CONVERGED_MS_MAX = 90_000;

/**
 * Allows and denies pings to a global service in turn, and checks that each change takes effect on every node.
 *
 * @returns The median time from the request to the last node, in milliseconds.
 */
export async function checkRuleChanges(t: Test, lab: TestLab): Promise<number> {
  const nodes = lab.lab.nodes.length;
  await lab.createNetwork('mesh');
  const create = '-d --name db --mode global --network mesh --label shoal.accept=none';
  await lab.dockerMust('node1', 'service', 'create', ...create.split(' '), 'host', 'sleep', '999');
  const addresses = await until('all tasks run', CONVERGED_MS_MAX, async () => {
    const tasks = (await lab.call('node1', 'GET', '/tasks?filters={"service":["db"]}')) as {
      Status: { State: string };
      NetworksAttachments: { Addresses: string[] }[];
    }[];
    const running = tasks.filter(({ Status }) => Status.State === 'running');
    const cidrs = running.map((task) => task.NetworksAttachments[0]?.Addresses[0] ?? '');
    return cidrs.length === nodes && cidrs.map((cidr) => cidr.replace(/\/.*/, ''));
  });
  // Each task is addressed directly, so that its own node evaluates the flow.
  const { netns } = await lab.addEndpoint(t, 'node1', 'mesh', { name: 'probe' });
  const pings = addresses.map((one) =>
    start(t, ['ip', 'netns', 'exec', netns.name, 'ping', '-nDO', '-i0.02', '-c10000', one]),
  );
  const change = async (rule: string, line: RegExp) => {
    const { Version, Spec } = (await lab.call('node1', 'GET', '/services/db')) as {
      Version: { Index: number };
      Spec: object;
    };
    const offsets = pings.map((ping) => ping.output().length);
    const startMs = Date.now();
    const spec = { ...Spec, Labels: { 'shoal.accept': rule } };
    await lab.call('node1', 'POST', `/services/db/update?version=${Version.Index}`, spec);
    return until(`the rule ${rule} holds`, EVENT_TIMEOUT_MS, () => {
      const times = pings.map((ping, i) => Number(line.exec(ping.output().slice(offsets[i]))?.[1]));
      return !times.some(Number.isNaN) && Math.round(Math.max(...times) * 1000 - startMs);
    });
  };
  const timesMs: number[] = [];
  for (let round = 0; round < 5; round++) {
    timesMs.push(await change('container:probe:icmp', /^\[([\d.]+)\] \d+ bytes from/m));
    timesMs.push(await change('none', /^\[([\d.]+)\] From /m));
  }
  t.comment(`from the request to the last node, in ms: ${timesMs.join(' ')}`);
  const replies = await Promise.all(addresses.map((one) => netns.ping(one)));
  t.strictSame(replies, Array(nodes).fill(0), 'the last rule also denies new flows');
  return timesMs.toSorted((a, b) => a - b)[timesMs.length / 2] ?? Number.NaN;
}
