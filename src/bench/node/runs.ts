import type { OwnNode } from '../../agent/swarm/swarm-view.ts';
import { conflict } from '../../api/index.ts';
import { errorCode } from '../../base/error.ts';
import { BENCH_LABEL, BENCH_NAME } from '../../model/temporary-objects.ts';
import type { RunAnswer } from '../wire/protocol.ts';

/** @param ended Ends the run, and removes its objects. @throws ApiError API_CONFLICT during another run. */
export async function openBenchRun(
  { manager, temporary }: Pick<OwnNode, 'manager' | 'temporary'>,
  ended: AbortSignal,
): Promise<RunAnswer> {
  const { id, run } = temporary.openRun(manager, ended);
  const labels = { [BENCH_LABEL]: run };
  try {
    await manager.createConfig({ name: BENCH_NAME, labels }, btoa('A benchmark is running.'));
  } catch (error) {
    if (errorCode(error) !== 'SWARM_NAME_TAKEN') throw error;
    throw conflict(
      `another benchmark is running (the config ${BENCH_NAME} exists): wait until it ends`,
    );
  }
  return { id, labels };
}
