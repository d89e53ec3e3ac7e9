/** From feature level 12 on no rule reads a message. The raise to that level converts what older rows say only in text. */

import { compareText } from '../../../base/collections.ts';
import { isOlderTimeoutText } from '../../../model/older-texts.ts';
import { hasNodeLeft } from '../../../model/swarm-model.ts';
import type { UpdateFinding } from '../../../model/updates/verdict.ts';
import { change } from './decision.ts';
import type { ReadonlyState, StoreChange } from './state.ts';

const byId = (a: { readonly id: string }, b: { readonly id: string }) => compareText(a.id, b.id);

export const isOlderTimeout = (finding: UpdateFinding | undefined): boolean =>
  isOlderTimeoutText(finding?.evidence ?? '');

/** Versions stay as they are, so no client's update is out of sequence. */
export function addTypedFacts(state: ReadonlyState): StoreChange[] {
  const nodes = [...state.rows('node')]
    .filter((node) => node.state === 'down')
    .sort(byId)
    .map((node) => change(state, 'node', node.id, { ...node, hasLeft: hasNodeLeft(node) }));
  const services = [...state.rows('service')].sort(byId).flatMap((row) => {
    const status = row.updateStatus;
    if (!status?.verdict?.finding || !isOlderTimeout(status.verdict.finding)) return [];
    const finding = { ...status.verdict.finding, taskCauses: ['notReady'] };
    const updateStatus = { ...status, verdict: { ...status.verdict, finding } };
    return change(state, 'service', row.id, { ...row, updateStatus });
  });
  return [...nodes, ...services];
}
