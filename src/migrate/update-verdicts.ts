/**
 * Gives a stored update status its verdict. Releases before 0.8 stored none, and 0.8 and 0.9 none until the leader had
 * evaluated the update. The templates are the words of those releases, whatever today's messages say.
 */
import { readSentence } from '../base/sentence.ts';
import type { UpdateStatus } from '../model/service-model.ts';
import { REFUSED_ROLLBACK_REMEDY } from '../model/updates/texts.ts';
import type { UpdateFinding, UpdateVerdict } from '../model/updates/verdict.ts';

type StoredStatus = Omit<UpdateStatus, 'verdict'> & { readonly verdict?: UpdateVerdict };

const HELD = '{what} held: requests fail with 5xx, and {finding}; {remedy}';
const AWAITS_NODES = [
  'update waiting for the agent on {nodes}, which is not responding',
  'update paused: the agent on {nodes} is not responding, so clients there could not reach new tasks; {remedy}',
];
const SERVER_ERRORS =
  'update rolled back: {after} of the requests were answered with 5xx while its tasks ran, and {before} before';
const ROLLBACK_REFUSED = 'the spec before cannot be used any more: {why}';
const TASK_FAILED = '{what} due to failure or early termination of task {task}';

/** Returns the same object if the status needs no change. */
export function convertUpdateStatus(status: StoredStatus, service: string): UpdateStatus {
  const verdict = withRemedy(status.verdict ?? deriveVerdict(status), service);
  return verdict === status.verdict ? (status as UpdateStatus) : { ...status, verdict };
}

function deriveVerdict({ state, message }: StoredStatus): UpdateVerdict {
  const kind = state.startsWith('rollback') && ({ isRollback: true } as const);
  const held = readSentence(HELD, message);
  if (held) {
    const finding = { cause: 'server-errors', evidence: held.finding } as const;
    return { state: 'held', ...kind, finding, remedy: held.remedy };
  }
  if (AWAITS_NODES.some((template) => readSentence(template, message)))
    return { state: 'held', ...kind, finding: { cause: 'agent-down', evidence: message } };
  const failure = readFailure(message);
  if (state.endsWith('paused'))
    return { state: 'paused', ...kind, ...(failure && { finding: failure }) };
  if (state.endsWith('completed')) return { state: 'completed', ...kind };
  return { state: 'progressing', ...kind, ...(failure && { rolledBackFor: failure }) };
}

function readFailure(evidence: string): UpdateFinding | undefined {
  if (readSentence(SERVER_ERRORS, evidence)) return { cause: 'server-errors', evidence };
  if (readSentence(ROLLBACK_REFUSED, evidence)) return { cause: 'rollback-refused', evidence };
  const failed = readSentence(TASK_FAILED, evidence);
  return failed && { cause: 'task-failed', evidence, task: failed.task };
}

/** The store of 0.8 and 0.9 wrote no advice when it refused a rollback. */
function withRemedy(verdict: UpdateVerdict, service: string): UpdateVerdict {
  if (verdict.state !== 'paused' || verdict.remedy !== undefined) return verdict;
  if (verdict.finding?.cause === 'rollback-refused')
    return { ...verdict, steps: ['redeploy'], remedy: REFUSED_ROLLBACK_REMEDY };
  const remedy = `correct the service, or run 'shoal service rollback ${service}'`;
  return { ...verdict, steps: ['redeploy', 'rollback'], remedy };
}
