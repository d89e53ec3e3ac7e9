import { dirname } from 'node:path';
import { type Lab, type LabOptions, startLab } from '../../../src/lab/api/index.ts';
import { makeTempDir } from '../../support/cleanup/index.ts';
import { keepLabLogs } from '../../support/logs.ts';
import type { Teardown } from './process.ts';

let ownedDir: string | undefined;

/** Starts a lab through `shoal/lab` for the duration of a test, and keeps its logs if the test fails. */
export async function startTestLab(t: Teardown, options?: LabOptions): Promise<Lab> {
  // If this process is killed, the reaper also kills the lab's supervisor, so it must own the lab's directory.
  ownedDir ??= makeTempDir('she-');
  process.env['TMPDIR'] = ownedDir;
  const lab = await startLab(options);
  t.teardown(() => {
    if (t.passing?.() === false) keepLabLogs(labDirOf(lab));
    return lab.dispose();
  });
  return lab;
}

export const labDirOf = (lab: Lab): string => dirname(dirname(lab.nodes[0]?.socket ?? ''));
