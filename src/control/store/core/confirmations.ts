/** Nodes confirm each change of keys or phases by reporting the swarm's `encryptionStep`. */
import type { NodeObject } from '../../../model/swarm-model.ts';
import { change, secretsOf } from './decision.ts';
import type { ClusterSecrets } from './rows.ts';
import { ONLY_ROW, type ReadonlyState, type StoreChange } from './state.ts';

/** Stores `secrets`, and asks all nodes for a new confirmation. */
export function nextEncryptionStep(
  state: ReadonlyState,
  secrets: ClusterSecrets = secretsOf(state),
): StoreChange {
  return change(state, 'secrets', ONLY_ROW, { ...secrets, encryptionStep: state.version + 1 });
}

/** Includes a node whose agent is unreachable for less than its restart grace. */
export const isUp = ({ state }: NodeObject): boolean => state !== 'down';

/** Includes nodes that are down. */
export function unconfirmedNodes(state: ReadonlyState): NodeObject[] {
  const { encryptionStep } = secretsOf(state);
  if (encryptionStep === undefined) return [];
  return [...state.rows('node')].filter(
    ({ description }) => description.encryption?.step !== encryptionStep,
  );
}
