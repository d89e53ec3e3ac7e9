import { chmodSync, existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { packageRoot } from '../../../src/base/io/package-root.ts';
import type { reportJson } from '../../../src/gameday/report.ts';
import { scratch, shoalArgv } from './lab.ts';
import { start, type Teardown } from './process.ts';

export const LOSSY_STORE = join(packageRoot(), 'test/e2e/support/lossy-store');

/** Starts `shoal gameday` with a temporary directory of its own, and with a swarm setting that it must ignore. */
export function startScenario(
  t: Teardown,
  args: readonly string[],
  input?: string,
  env: Readonly<Record<string, string>> = {},
) {
  const dir = scratch(t);
  chmodSync(dir, 0o755);
  const junit = join(dir, 'junit.xml');
  const running = start(t, [...shoalArgv, 'gameday', ...args, '--json', '--junit', junit], {
    env: { ...env, TMPDIR: dir, SHOAL_SOCKET: join(dir, 'absent.sock') },
    input,
    timeoutMs: 600_000,
  });
  return {
    ...running,
    junit,
    /** A lab's directory goes only after its processes and namespaces. */
    labs: () => readdirSync(dir).filter((name) => name.startsWith('shoal-lab-')),
    hasAgent: () => readdirSync(dir).some((name) => existsSync(join(dir, name, 'node1/agent.log'))),
    async result() {
      const { code, stdout, stderr } = await running.finished;
      if (stdout === '') throw new Error(`no report: ${stderr}`);
      const report: ReturnType<typeof reportJson> = JSON.parse(stdout).scenarios[0];
      return { code, stderr, report };
    },
  };
}
