/** Reports a task that was killed at the end of its grace period, and may not have saved its data. */
import { exactly, serviceRule } from '../../../health/problems/core/rule.ts';
import { hasLastingData } from '../../../model/lasting-data.ts';
import { defineProblems } from '../../../model/problem-texts.ts';
import { slotName } from '../../../model/service-model.ts';
import { hasCause } from '../../../model/task-causes.ts';

const REPORTED_MS = 3_600_000;

const createProblem = defineProblems({
  task_killed: (f: { name: string; replica: string; error: string; hasData: boolean }) => ({
    text: `the previous task of ${f.replica} did not stop by itself${f.hasData ? ', and may not have saved its data' : ''}`,
    evidence: [f.error],
    remedy: `if it needs longer, run 'shoal service update --stop-grace-period 5m ${f.name}'; if it ignores the signal, set --stop-signal or --init`,
  }),
});

export const killedTasks = serviceRule(({ name, tasks }, context) => {
  const [last] = tasks
    .filter(({ endedAtMs, runningAtMs }) => endedAtMs !== undefined && runningAtMs !== undefined)
    .sort((a, b) => (b.endedAtMs ?? 0) - (a.endedAtMs ?? 0));
  if (last === undefined || !hasCause(last.status, 'killedAtStop')) return undefined;
  if (Math.abs(context.atMs - (last.endedAtMs ?? 0)) > REPORTED_MS) return undefined;
  const hasData = hasLastingData(last);
  const error = context.quote(last.status.error ?? '');
  return {
    ...createProblem('task_killed', { name, replica: slotName(last), error, hasData }),
    ...(hasData && { severity: 'warning' as const }),
    since: exactly(context, last.endedAtMs),
  };
});
