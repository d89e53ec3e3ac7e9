import type { DetectedProblem } from '../../../../model/problem-codes.js';
import { createProblem } from '../../../../model/problem-texts.js';
import type { Blocker } from '../wire/doctor.js';
import { allowRemedy, describeBlocker } from './firewall-rules.js';

/** How far a connection from a task to an address outside the host got. */
export interface EgressProbe {
  readonly address: string;
  /**
   * `sent`: the host has not seen the request. `received`: it has not passed it on. `unmasqueraded`: the request left
   * with the task's address. `left`: no answer came, which says nothing about this host. `answered`: the host has not
   * passed the answer on.
   */
  readonly stage: 'sent' | 'received' | 'unmasqueraded' | 'left' | 'answered' | 'complete';
  readonly blocker: Blocker | undefined;
}

/** One target that tasks can reach is enough: the operator may have closed the others on purpose. */
export function egressProblems(probes: readonly EgressProbe[]): DetectedProblem[] {
  if (probes.some(({ stage }) => stage === 'complete')) return [];
  const lost = probes.find(({ stage }) => stage === 'answered');
  if (lost === undefined && probes.some(({ stage }) => stage === 'left')) return [];
  const {
    address = '',
    stage,
    blocker,
  } = lost ?? probes.find((one) => one.blocker) ?? probes[0] ?? {};
  if (stage === undefined || stage === 'left' || stage === 'complete') return [];
  const drop =
    blocker === undefined || stage === 'sent' || stage === 'unmasqueraded'
      ? undefined
      : { place: describeBlocker(blocker), remedy: allowRemedy(blocker, { kind: 'egress' }) };
  return [createProblem('no_egress/lost', { address, stage, drop })];
}
