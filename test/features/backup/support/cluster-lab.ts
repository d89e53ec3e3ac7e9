/** A lab of three managers with backups, for the restores of clusters. Its tasks use the image `host`. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Test } from 'tap';
import { scratch, shoalArgv, TestLab } from '../../../e2e/support/lab.ts';
import { run } from '../../../e2e/support/process.ts';
import { createCheapRepository } from '../../../support/restic.ts';

export const MEMBER_LABELS = ['shoal.volumes=pinned', 'shoal.cluster=c,together'];

export async function openClusterLab(t: Test, options: Parameters<typeof TestLab.up>[1] = {}) {
  const lab = await TestLab.up(t, { nodes: 3, managers: 3, ...options });
  const dir = scratch(t);
  const toArgv = (line: string, ...more: string[]) =>
    lab.lab.commandIn('node1', [...shoalArgv, ...line.split(' '), ...more]);
  const env = lab.lab.envOf('node1');
  const attempt = (line: string, ...more: string[]) =>
    run(toArgv(line, ...more), { env, timeoutMs: 600_000 });
  const shoal = async (line: string, ...more: string[]) => {
    const { code, stdout, stderr } = await attempt(line, ...more);
    if (code !== 0) throw new Error(`shoal ${line}: exit ${code}: ${stdout}${stderr}`);
    return stdout + stderr;
  };
  writeFileSync(join(dir, 'password'), 'secret');
  await createCheapRepository(join(dir, 'repository'), 'secret').addNodeKey();
  await shoal(
    `backup setup ${dir}/repository --password-file ${dir}/password --image host --schedule never`,
  );
  const deploy = (name: string, stack: object) => {
    writeFileSync(join(dir, 'compose.json'), JSON.stringify(stack));
    return shoal(`stack deploy --wait -c ${dir}/compose.json ${name}`);
  };
  return { lab, dir, env, toArgv, attempt, shoal, deploy };
}
