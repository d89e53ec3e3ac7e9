import { createHash } from 'node:crypto';
import type { CountedFlows } from '../../core/policy.ts';
import { KernelPolicy } from '../core/kernel-policy.ts';
import { decode, encode, indexKey } from '../wire/layout.ts';
import type { Programs } from './programs.ts';

/** Adopted maps and their counts hold these numbers, so later versions must keep them. */
const hashName = (name: string) => createHash('sha256').update(name).digest().readUIntBE(0, 6) || 1;

/** Maintains the BPF maps for network policy, and reads the flow counts that the programs record. */
export class BpfPolicyMaps extends KernelPolicy {
  readonly #maps: Programs['maps'];

  constructor({ maps }: Pick<Programs, 'maps'>) {
    super(maps, hashName);
    this.#maps = maps;
  }

  /** Returns the counts since the last call of any process. */
  takeCounts(): CountedFlows {
    const { flow_counts, denials } = this.#maps;
    const { overflow } = decode('policy_state', denials.get(indexKey(0)) as Buffer);
    if (overflow > 0) denials.set(indexKey(0), encode('policy_state', {}));
    return { flows: this.decodeCounts(flow_counts.drain()), overflow };
  }
}
