// Commands that `docker` and `shoal` have in common, for labs that must also run without Docker.
import { findProgram } from '../../support/prerequisites.ts';
import type { TestLab } from './lab.ts';
import type { Finished } from './process.ts';

/** Prefers the docker CLI, because it also checks that the API is compatible. */
export const SWARM_CLI = findProgram('docker') === undefined ? 'shoal' : 'docker';

export function cli(lab: TestLab, node: string, ...args: readonly string[]): Promise<Finished> {
  return lab[SWARM_CLI](node, ...args);
}

/** Throws if the command fails. @returns Its output without trailing newlines. */
export async function cliMust(
  lab: TestLab,
  node: string,
  ...args: readonly string[]
): Promise<string> {
  const { code, stdout, stderr } = await cli(lab, node, ...args);
  if (code === 0) return stdout.trimEnd();
  throw new Error(`on ${node}: ${SWARM_CLI} ${args.join(' ')}: exit ${code}: ${stderr || stdout}`);
}
