/**
 * Decides when a member of a declared cluster may be stopped. The rules are explained in `src/control/README.md`.
 *
 * Invariants:
 * - Without the user's override, no stop leaves fewer members up than the cluster needs.
 * - At most one working member at a time has an unproven version.
 * - A member that does not work anyway never waits for its turn or for the majority, so a repair is not blocked.
 */

import { compareNames } from '../../../base/compare-names.ts';
import type { ClusterWait } from '../../../model/clusters.ts';
import type { Member } from './members.ts';

const NAMES_MAX = 3;

const isBroken = ({ condition }: Member) => condition === 'failing' || condition === 'missing';
const isRunning = ({ condition }: Member) => condition === 'up' || condition === 'joining';
const rank = (member: Member) => (isBroken(member) ? 0 : isRunning(member) ? 2 : 1);

/** Members that do not run come first, because replacing them costs nothing. */
const compareMembers = (a: Member, b: Member) =>
  rank(a) - rank(b) || compareNames(a.name, b.name) || (a.name < b.name ? -1 : 1);

export function describeAbsence({ name, condition, hostname, isLeaving }: Member): string {
  if (condition === 'unreachable') return `${name} is out of reach on ${hostname ?? 'its node'}`;
  if (condition === 'missing') return `${name} is not running`;
  if (condition === 'failing') return `${name} keeps failing`;
  return isLeaving ? `${name} is on the drained node ${hostname}` : `${name} is still starting`;
}

export interface ClusterFacts {
  readonly members: readonly Member[];
  /** The number of members that the specs ask for. */
  readonly size: number;
  /** This many members are about to be scaled away. Which ones is not known here. */
  readonly surplus: number;
  /** Returns whether the member's update is going ahead, so that later members can wait for it. */
  readonly isQueued: (member: Member) => boolean;
}

/** The turns of one cluster during one pass. `take` records a stop, so that the rest of the pass accounts for it. */
export class MemberTurns {
  readonly #facts: ClusterFacts;
  readonly #absent: Member[];
  readonly #up: Set<Member>;
  readonly #onTrial: Set<Member>;
  readonly #leaving: readonly Member[];
  readonly #next: Member | undefined;
  /** Every stop takes the majority of one or two members, so these only need all others to be up. */
  readonly #needed: number;
  /** Too few members could even be running, so there is no majority to protect. One of two may still serve. */
  readonly #isLost: boolean;
  readonly #isDown: boolean;

  constructor(facts: ClusterFacts) {
    const { size, isQueued } = facts;
    const members = facts.members.toSorted(compareMembers);
    const majority = Math.floor(size / 2) + 1;
    this.#facts = facts;
    this.#absent = members.filter(({ condition }) => condition !== 'up');
    this.#up = new Set(members.filter(({ condition }) => condition === 'up'));
    this.#onTrial = new Set(members.filter(({ isOnTrial }) => isOnTrial));
    this.#leaving = members.filter(({ isLeaving }) => isLeaving);
    this.#next = members.find((one) => one.isOutdated && one.isReplaceable && isQueued(one));
    this.#needed = Math.min(majority, size - 1);
    this.#isLost = members.filter((one) => !isBroken(one) || one.isCutOff).length < this.#needed;
    this.#isDown = !members.some((one) => isRunning(one) || one.condition === 'unreachable');
  }

  /** A member that was interrupted during the update may have met a power cut, and needs no repair. */
  needsRepair(member: Member): boolean {
    return isBroken(member) || (this.#isDown && member.task?.keptAt === undefined);
  }

  /** @param isOverridden The user has chosen to continue anyway. Members that make progress are still awaited. */
  findUpdateWait(member: Member, isOverridden: boolean): ClusterWait | undefined {
    if (this.needsRepair(member)) return undefined;
    if (!member.isReplaceable)
      return isOverridden ? undefined : { cause: 'turn', evidence: describeAbsence(member) };
    for (const other of this.#onTrial) {
      const isStuck = other.condition === 'failing' || other.condition === 'unreachable';
      if (other === member || (isStuck && isOverridden)) continue;
      return isStuck
        ? { cause: 'member', evidence: describeAbsence(other) }
        : { cause: 'turn', evidence: `${other.name} has yet to rejoin` };
    }
    const next = this.#next ?? member;
    const lack = isOverridden || this.#isLost ? undefined : this.#findLack(member, []);
    const turn = { cause: 'turn', evidence: `${next.name} is updated first` } as const;
    // The repair of a member may be all that the majority lacks.
    if (next !== member && !isRunning(next)) return turn;
    return lack ?? (next === member ? undefined : turn);
  }

  /** Members leave drained nodes in a stable order, so each one counts the earlier ones as gone. */
  findDrainWait(member: Member): ClusterWait | undefined {
    const position = Math.max(0, this.#leaving.indexOf(member));
    return this.#findLack(member, this.#leaving.slice(0, position));
  }

  take(member: Member): void {
    if (this.#up.delete(member)) this.#absent.push(member);
    this.#onTrial.add(member);
  }

  #findLack(member: Member, gone: readonly Member[]): ClusterWait | undefined {
    const { size, surplus } = this.#facts;
    const lost = [member, ...gone].filter((one) => this.#up.has(one)).length;
    const left = Math.max(0, this.#up.size - lost - surplus);
    if (left >= this.#needed) return undefined;
    const absent = new Set([...this.#absent.slice(0, NAMES_MAX + 1), ...gone])
      .values()
      .filter((one) => one !== member)
      .toArray()
      .slice(0, NAMES_MAX);
    const why = absent.length > 0 ? ` (${absent.map(describeAbsence).join(', ')})` : '';
    return {
      cause: 'majority',
      evidence: `stopping ${member.name} would leave ${left} of ${size} members up${why}`,
    };
  }
}
