/** The manager's side of the switch from live to staged data. `node/switch.ts` has the node's side. */
import { errorMessage } from '../../../../base/error.ts';
import type { StepResponse } from '../wire/requests.ts';

export interface SwitchParts {
  readonly item: string;
  /** The data goes to another node than the one to which the replica is pinned. */
  readonly isMove: boolean;
  step(name: 'fence' | 'install' | 'undo' | 'unfence'): Promise<StepResponse>;
  /** Has the tasks that use the data replaced. The step `install` waits until they have stopped. */
  stopUsers(): Promise<void>;
  changePins(): Promise<unknown>;
}

export const explainUnchanged = (item: string, error: unknown) =>
  new Error(`${errorMessage(error)}; the data of ${item} is unchanged`);

/** Returns where the replaced data is. */
export async function switchOver(parts: SwitchParts): Promise<readonly string[]> {
  const { item, step } = parts;
  let isFenced = false;
  try {
    await step('fence');
    isFenced = true;
    await parts.stopUsers();
  } catch (error) {
    if (isFenced) await step('unfence').catch(() => {});
    throw explainUnchanged(item, error);
  }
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
