import { readdirSync, readFileSync } from 'node:fs';
import t from 'tap';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { TestLab } from './support/lab.ts';

/** Unique on this machine, to find the processes. */
const SECONDS = 8_000_000 + process.pid;

/** Ids of processes with exactly this command line. */
function running(...argv: readonly string[]): readonly string[] {
  return readdirSync('/proc').filter((pid) => {
    if (!/^\d+$/.test(pid)) return false;
    try {
      return readFileSync(`/proc/${pid}/cmdline`, 'utf8') === `${argv.join('\0')}\0`;
    } catch {
      // The process has exited.
      return false;
    }
  });
}

t.test('taking a lab down ends its tasks', { skip: skipUnless('lab', 'docker') }, async (t) => {
  const lab = await TestLab.up(t, { nodes: 1 });
  const sleep = ['sleep', String(SECONDS)];
  const create = ['service', 'create', '--detach', '--replicas', '3', '--name', 'still'];
  await lab.dockerMust('node1', ...create, 'host', ...sleep);
  await until('three tasks run', 30_000, async () => running(...sleep).length === 3);
  await lab.lab.down();
  await until('all have exited', 2_000, async () => running(...sleep).length === 0);
  t.pass('all have exited');
});
