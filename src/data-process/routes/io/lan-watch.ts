import { attempt } from '../../../base/attempt.ts';
import { listNeighbors, probeNeighbor, withNetlink } from '../../../dataplane/io/index.ts';
import { LanCheck } from '../core/lan-check.ts';

/** Runs a `LanCheck` for each routed subnet on the host's own links. */
export class LanWatch {
  #checks = new Map<string, LanCheck>();

  isSilent(subnet: string): boolean {
    return this.#checks.get(subnet)?.isSilent === true;
  }

  /** Best effort: the next call repeats what has failed. */
  check(subnets: readonly string[]): void {
    this.#checks = new Map(subnets.map((one) => [one, this.#checks.get(one) ?? new LanCheck(one)]));
    const table = subnets.length > 0 && attempt(() => listNeighbors(undefined));
    if (!table) return;
    const probes = [...this.#checks.values()].flatMap((check) => check.step(table));
    if (probes.length === 0) return;
    withNetlink(undefined, (netlink) =>
      Promise.allSettled(probes.map(({ link, address }) => probeNeighbor(netlink, link, address))),
    ).catch(() => {});
  }
}
