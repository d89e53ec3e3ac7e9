import type { Blocker, Finding } from '../wire/doctor.js';
import { allowRemedy, describeBlocker } from './firewall-rules.js';
import { warning } from './host-rules.js';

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

const SHOW = "see 'shoal host show' and the agent's log on this node";
const LOSSES = {
  sent: "do not reach the host's bridge",
  received: 'do not leave the host',
  unmasqueraded: 'leave the host without masquerading',
  answered: 'get answers that the host does not pass on',
} as const;

export const NO_EGRESS_LINK = warning('no_egress', 'tasks have no link to the outside', SHOW);

/** One target that tasks can reach is enough: the operator may have closed the others on purpose. */
export function egressFindings(probes: readonly EgressProbe[]): Finding[] {
  if (probes.some(({ stage }) => stage === 'complete')) return [];
  const lost = probes.find(({ stage }) => stage === 'answered');
  if (lost === undefined && probes.some(({ stage }) => stage === 'left')) return [];
  const { address, stage, blocker } = lost ?? probes.find((one) => one.blocker) ?? probes[0] ?? {};
  if (stage === undefined || stage === 'left' || stage === 'complete') return [];
  const text = `tasks have no egress: their connections to ${address} ${LOSSES[stage]}`;
  if (blocker === undefined || stage === 'sent' || stage === 'unmasqueraded')
    return [warning('no_egress', text, SHOW)];
  return [
    warning(
      'no_egress',
      `${text}; the firewall drops them ${describeBlocker(blocker)}`,
      allowRemedy(blocker, { kind: 'egress' }),
    ),
  ];
}
