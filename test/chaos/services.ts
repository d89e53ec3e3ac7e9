import { hostOf, type TestLab } from '../e2e/support/lab.ts';
import { until } from '../support/until.ts';

/** Runs the docker CLI on the first manager. Unlike `dockerMust`, it leaves time for a rollout. */
export function docker(test: TestLab, ...args: readonly string[]): Promise<string> {
  return test.on('node1', 'docker', ...args);
}

export async function untilRunning(
  test: TestLab,
  service: string,
  replicas: number,
): Promise<void> {
  let states = '';
  const wait = { timeoutMs: 60_000, pollMs: 200, explain: () => states };
  await until(`${service} is running`, wait, async () => {
    states = await docker(test, 'service', 'ps', '--format', '{{.CurrentState}}', service);
    return states.split('\n').filter((line) => line.startsWith('Running')).length === replicas;
  });
}

export async function findVip(test: TestLab, service: string, network: string): Promise<string> {
  const format = '{{range .Endpoint.VirtualIPs}}{{.NetworkID}} {{.Addr}}\n{{end}}';
  const vips = await docker(test, 'service', 'inspect', '--format', format, service);
  const id = await docker(test, 'network', 'inspect', '--format', '{{.ID}}', network);
  const line = vips.split('\n').find((text) => text.startsWith(id)) ?? '';
  return hostOf(line.split(' ')[1]);
}
