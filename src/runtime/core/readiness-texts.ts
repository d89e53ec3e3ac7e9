/** Writes the messages of a task that is not ready, or is ready with a warning. */
import type { ProbeAnswer } from '../../model/readiness-evidence.ts';
import { writeReason } from '../../model/task-reasons.ts';
import { type OverdueReport, REPORT_CHARS_MAX } from '../../model/updates/overdue.ts';
import type { TaskListeners } from './probes.ts';
import { type Assessment, isWorse, type Lack } from './readiness.ts';

const NAMED_PORTS_MAX = 8;
const WARNINGS_MAX = 3;

export interface UnreadyTask {
  readonly lack: Lack;
  readonly open: TaskListeners;
  /** The TCP ports that only the task itself can reach. */
  readonly onLoopback: readonly number[];
  readonly service: string;
  /** The task replaces one of another version. */
  readonly isUpdate: boolean;
}

function describeAnswer(answer: ProbeAnswer): string {
  if (answer === 'loop') return 'redirects in a loop';
  return answer === 'silent' ? 'gives no HTTP answer' : `answers ${answer}`;
}

function describeLack(lack: Lack): string {
  const { port } = lack;
  switch (lack.kind) {
    case 'closed':
      return `port ${port} is closed`;
    case 'inherited':
      return `port ${port}/${lack.protocol} of the previous task is closed`;
    case 'check':
      return typeof lack.answer === 'number'
        ? `port ${port} answers the check with ${lack.answer}`
        : `port ${port} ${describeAnswer(lack.answer)}`;
    case 'response': {
      const { answer, reference, route } = lack;
      const own = `port ${port} ${describeAnswer(answer)} for ${route}`;
      if (reference === undefined || reference === 'accepted') return own;
      const link = isWorse(answer, reference) ? 'but' : 'and';
      return `${own}, ${link} the previous task ${describeAnswer(reference)}`;
    }
  }
}

const failsLikeOthers = (lack: Lack) =>
  lack.kind === 'response' && lack.reference !== undefined && !isWorse(lack.answer, lack.reference);

function suggestFix({ lack, service }: UnreadyTask): string {
  if (failsLikeOthers(lack)) return `check the services that ${service} depends on`;
  if (lack.kind === 'closed')
    return `listen on 0.0.0.0:${lack.port}, or name the port in shoal.http.port or shoal.check.port`;
  if (lack.kind !== 'inherited' && lack.answer === 'silent')
    return 'serve plain HTTP there, or set shoal.http.port or shoal.http.protocol';
  if (lack.kind === 'check') return 'correct shoal.check.path or shoal.check.status';
  return `see 'shoal service logs ${service}'`;
}

function listFields({ lack, open, onLoopback }: UnreadyTask) {
  const all = [
    ...onLoopback.map((port) => `${port} (loopback only)`),
    ...Array.from(open.tcp, String),
    ...Array.from(open.udp, (port) => `${port}/udp`),
  ];
  return { lack: describeLack(lack), ports: all.slice(0, NAMED_PORTS_MAX).join(', ') || 'no port' };
}

/** @param limitMs The timeout, if the task would fail at it. */
export function describeWait(task: UnreadyTask, limitMs: number | undefined): string {
  const message = writeReason('awaitsReady', listFields(task));
  if (limitMs === undefined) return message;
  return writeReason('withDeadline', { message, seconds: Math.round(limitMs / 1000) });
}

/** Returns the texts of the report on an overdue task. */
export function describeOverdue(task: UnreadyTask): Pick<OverdueReport, 'lack' | 'ports' | 'fix'> {
  const { lack, ports } = listFields(task);
  // A port that the previous version served is not misconfigured.
  const isSlow = task.isUpdate && task.lack.kind === 'closed';
  const fix = isSlow ? `see 'shoal service logs ${task.service}'` : suggestFix(task);
  return { lack: lack.slice(0, REPORT_CHARS_MAX), ports, fix };
}

export function describeFailure(task: UnreadyTask, waitedMs: number): string {
  const remedy = `${suggestFix(task)}; raise the label shoal.ready-timeout for a slow start, or deploy with --continue-anyway if this is intended`;
  const seconds = Math.round(waitedMs / 1000);
  return writeReason('notReady', { ...listFields(task), remedy, seconds });
}

/** Returns what a ready task still lacks, or an empty string. */
export function describeWarnings({ warnings, standbyPorts }: Omit<Assessment, 'blocking'>): string {
  const standby = standbyPorts.map((port) => `only another replica serves port ${port}`);
  return [...warnings.map(describeLack), ...standby].slice(0, WARNINGS_MAX).join('; ');
}
