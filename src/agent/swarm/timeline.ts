import { dropOldest, setOrDelete } from '../../base/collections.ts';
import type { Assignments } from '../../control/index.ts';
import type { GossipMemberChange } from '../../gossip/index.ts';

const CRASHES_KEPT = 8;
const REMOVED_VIPS = { max: 256, keptMs: 86_400_000 };

type Services = readonly Pick<Assignments['services'][number], 'name' | 'virtualIps'>[];

interface Vip {
  readonly service: string;
  readonly networkId: string;
  readonly address: string;
}

const listVips = (services: Services): Vip[] =>
  services.flatMap(({ name, virtualIps }) =>
    virtualIps.flatMap(({ networkId, address: cidr }) => {
      const address = cidr?.split('/')[0];
      return address === undefined ? [] : { service: name, networkId, address };
    }),
  );

const keyOf = ({ networkId, address }: Vip) => `${networkId} ${address}`;

/** Remembers when things went wrong, so that a problem has its true start when somebody asks. Times are monotonic. */
export class Timeline {
  /** The node became active at this time, and knows nothing earlier. */
  readonly startMs = performance.now();
  /** `quorumLostMs` is absent while the node reaches a quorum, and if it never has. */
  quorumLostMs: number | undefined;
  /** The data process was replaced after a crash at these times. */
  crashesMs: readonly number[] = [];
  /** The node used the kernel path when it became active. */
  readonly hadKernelPath: boolean;
  readonly #away = new Map<string, number>();
  readonly #removedVips = new Map<string, Vip & { readonly atMs: number }>();

  constructor(hadKernelPath: boolean) {
    this.hadKernelPath = hadKernelPath;
  }

  /** Returns when gossip last saw the member alive, if it was alive in this agent's time and is not now. */
  unreachableSinceMs(id: string): number | undefined {
    return this.#away.get(id);
  }

  onMember({ member: { id, state }, from, forgotten }: GossipMemberChange): void {
    if (forgotten || state === 'alive' || from === 'alive')
      setOrDelete(this.#away, id, forgotten || state === 'alive' ? undefined : performance.now());
  }

  /** Returns the virtual IPs that were removed within the last day, the oldest first. */
  listRemovedVips(nowMs: number): (Vip & { readonly ageMs: number })[] {
    return Array.from(this.#removedVips.values(), ({ atMs, ...vip }) => ({
      ...vip,
      ageMs: nowMs - atMs,
    })).filter(({ ageMs }) => ageMs < REMOVED_VIPS.keptMs);
  }

  onServices(before: Services, after: Services): void {
    if (before === after) return;
    const [old, now] = [new Set(before), new Set(after)];
    for (const vip of listVips(before.filter((one) => !now.has(one))))
      this.#removedVips.set(keyOf(vip), { ...vip, atMs: performance.now() });
    for (const vip of listVips(after.filter((one) => !old.has(one))))
      this.#removedVips.delete(keyOf(vip));
    while (this.#removedVips.size > REMOVED_VIPS.max)
      dropOldest(this.#removedVips, REMOVED_VIPS.max);
  }

  onQuorum(hasQuorum: boolean): void {
    this.quorumLostMs = hasQuorum ? undefined : performance.now();
  }

  onCrash(): void {
    this.crashesMs = [...this.crashesMs.slice(1 - CRASHES_KEPT), performance.now()];
  }
}
