/** The manager's side of the switch from live to staged data. `node/switch.ts` has the node's side. */
import { errorMessage } from '../../../../base/error.ts';
import type { StepResponse } from '../wire/requests.ts';

export interface SwitchParts {
  readonly item: string;
  /** The data goes to another node than the one to which the replica is pinned. */
  readonly isMove: boolean;
  step(name: 'fence' | 'install' | 'undo' | 'unfence'): Promise<StepResponse>;
  /** Has the tasks that use the data replaced. Returns a function that waits until the store shows them as stopped. */
  stopUsers(): Promise<() => Promise<void>>;
  changePins(): Promise<unknown>;
}

export const explainUnchanged = (item: string, error: unknown) =>
  new Error(`${errorMessage(error)}; the data of ${item} is unchanged`);

/** Returns where the replaced data is. */
export async function switchOver(parts: SwitchParts): Promise<readonly string[]> {
  const { item, step } = parts;
  let fenced: StepResponse | undefined;
  try {
    fenced = await step('fence');
    const awaitStopped = await parts.stopUsers();
    if (!fenced.canUndo) await awaitStopped();
  } catch (error) {
    // On a node of release 0.7, an earlier attempt's fence may guard a half-swapped set of volumes.
    if (fenced && !fenced.wasFenced) await step('unfence').catch(() => {});
    throw explainUnchanged(item, error);
  }
  if (!fenced.canUndo) return installWithoutUndo(parts);
  const undo = async (error: unknown): Promise<never> => {
    await step('undo').catch(() => {
      throw new Error(
        `${errorMessage(error)}; no data was deleted, but ${item} may have the previous or the restored data: see 'shoal status', and repeat the command`,
      );
    });
    throw explainUnchanged(item, error);
  };
  const { kept = [] } = await step('install').catch(undo);
  await parts.changePins().catch(async (error) => {
    if (!parts.isMove) return undo(error);
    // The write may have committed. An undo would then leave the replica pinned to a node without its data.
    await step('unfence').catch(() => {});
    throw new Error(
      `${errorMessage(error)}; the data is restored, but ${item} may not have moved to it: see 'shoal status', and repeat the command`,
    );
  });
  // The restore is complete. If this request is lost, the node lifts the fence when its lease ends.
  await step('unfence').catch(() => {});
  return kept;
}

/** A node of release 0.7 keeps its fence after a failure. */
async function installWithoutUndo({ item, step, changePins }: SwitchParts) {
  try {
    const { kept = [] } = await step('install');
    await changePins();
    await step('unfence');
    return kept;
  } catch (error) {
    throw new Error(
      `${errorMessage(error)}; no data was deleted, but ${item} may stay stopped until you repeat the command`,
    );
  }
}
