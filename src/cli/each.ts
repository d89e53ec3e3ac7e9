import { printable } from '../base/printable.ts';
import type { BlobCollection } from './client/docker-json.ts';
import { SwarmApi } from './client/swarm-api.ts';
import { CliError } from './error.ts';
import { createAgentClient, type SocketFlags } from './flags.ts';

/** Goes on with the other arguments if the agent refuses one, as docker does. It prints all refusals but the last, which it throws. */
export async function forEachArgument(
  refs: readonly string[],
  work: (ref: string) => Promise<void>,
): Promise<void> {
  let refusal: CliError | undefined;
  for (const ref of refs) {
    try {
      await work(ref);
    } catch (error) {
      if (refusal !== undefined) console.error(`shoal: ${printable(refusal.message)}`);
      if (!(error instanceof CliError) || error.code !== 'CLI_REFUSED') throw error;
      refusal = error;
    }
  }
  if (refusal !== undefined) throw refusal;
}

export function removeEach(kind: 'services' | BlobCollection, refs: string[], flags: SocketFlags) {
  const api = new SwarmApi(createAgentClient(flags));
  return forEachArgument(refs, (ref) => api.remove(kind, ref).then(() => console.log(ref)));
}
