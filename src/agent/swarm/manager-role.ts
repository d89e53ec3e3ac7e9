import { addHousekeeping } from '../../base/io/housekeeping.ts';
import type { Manager } from '../../control/index.ts';
import type { Log } from '../host/log.ts';
import type { SavedSwarm, StateFile } from '../host/state-file.ts';
import type { LocalManager } from './local-manager.ts';
import type { SwarmParts } from './swarm-view.ts';

/** Timeout of one attempt to join the raft group. */
const PROMOTE_MS_MAX = 60_000;
const PROMOTE_RETRY_MS = 2_000;

type Swarm = Pick<SwarmParts, 'identity' | 'session'>;

export interface ManagerRoleOptions {
  readonly log: Log;
  readonly state: StateFile;
  readonly local: LocalManager;
  /** Runs changes of the node's membership one at a time. */
  readonly queue: (work: () => Promise<void>) => Promise<void>;
  readonly isActive: (swarm: Swarm) => boolean;
}

/** Starts and stops the manager on this node when its role changes. */
export class ManagerRole {
  readonly #options: ManagerRoleOptions;
  #promoting = false;
  #joining: AbortController | undefined;

  constructor(options: ManagerRoleOptions) {
    this.#options = options;
  }

  get isPromoting(): boolean {
    return this.#promoting;
  }

  /** Applies role changes until the node leaves this swarm. */
  follow(swarm: Swarm, saved: SavedSwarm): void {
    const { local, isActive } = this.#options;
    swarm.session.onIdentity((identity) => {
      local.manager?.group.useIdentity(identity);
      // Managers refuse a demoted node; until the attempt ends, it delays leaving and shutdown.
      if (identity.role !== 'manager') this.#joining?.abort();
      this.#promoteSoon(swarm, saved);
    });
    this.#promoteSoon(swarm, saved);
    this.#followManager(swarm, saved);
    const unsubscribe = swarm.session.onAssignments(() => this.#check(swarm, saved));
    const stop = addHousekeeping(() => {
      if (isActive(swarm)) return this.#check(swarm, saved);
      stop();
      unsubscribe();
    });
  }

  /**
   * Compares the manager on this node with the assignments, so that no change of role has to be seen as it happens. A
   * manager that is no longer a member is stopped, and a node that should have one then joins as a new member.
   */
  #check(swarm: Swarm, saved: SavedSwarm): void {
    const { local, queue } = this.#options;
    const { manager } = local;
    if (manager === undefined) {
      if (roleOf(swarm) === 'manager') this.#promoteSoon(swarm, saved);
      return;
    }
    if (isFormerMember(swarm, manager) || isObsolete(swarm, manager))
      void queue(() => this.#demote(swarm, saved, manager));
  }

  #followManager(swarm: Swarm, saved: SavedSwarm): void {
    const { local, queue } = this.#options;
    const { manager } = local;
    manager?.onEnd(() => void queue(() => this.#demote(swarm, saved, manager)));
  }

  #promoteSoon(swarm: Swarm, saved: SavedSwarm): void {
    if (swarm.identity.role !== 'manager' || this.#options.local.manager !== undefined) return;
    if (this.#promoting) return;
    this.#promoting = true;
    void this.#options
      .queue(() => this.#promote(swarm, saved))
      .finally(() => {
        this.#promoting = false;
      });
  }

  async #promote(swarm: Swarm, saved: SavedSwarm): Promise<void> {
    const { log, state, local, isActive } = this.#options;
    if (!isActive(swarm) || local.manager !== undefined) return;
    if (swarm.identity.role !== 'manager') return;
    log.info('promoted to manager');
    const joining = new AbortController();
    this.#joining = joining;
    const timer = setTimeout(() => joining.abort(), PROMOTE_MS_MAX).unref();
    try {
      await local.join(
        state.swarm ?? saved,
        swarm.identity,
        () => swarm.session.managers(),
        joining.signal,
      );
    } catch (error) {
      if (swarm.identity.role !== 'manager') return log.info('demoted to worker');
      log.error({ err: error }, 'joining the managers failed, retrying');
      this.#promoteLater(swarm, saved);
      return;
    } finally {
      clearTimeout(timer);
      this.#joining = undefined;
    }
    state.setSwarm({ ...(state.swarm ?? saved), manager: true });
    this.#followManager(swarm, saved);
  }

  #promoteLater(swarm: Swarm, saved: SavedSwarm): void {
    setTimeout(() => this.#promoteSoon(swarm, saved), PROMOTE_RETRY_MS).unref();
  }

  /** @param manager Ignored if it was replaced in the meantime. */
  async #demote(swarm: Swarm, saved: SavedSwarm, manager: Manager): Promise<void> {
    const { log, state, local, isActive } = this.#options;
    if (!isActive(swarm) || local.manager !== manager) return;
    const { successor } = manager.eras;
    if (successor !== undefined) {
      log.warn({ node: successor.nodeId }, 'swarm was recovered by another manager');
      swarm.session.enterEra(successor.era, successor.remote);
    }
    log.info(
      roleOf(swarm) === 'manager'
        ? 'no longer a member of the managers: rejoining'
        : 'demoted to worker',
    );
    const managers = [...swarm.session.managers()];
    // A manager that others have demoted is one of several, and they have its log.
    await local.end(swarm.identity, isObsolete(swarm, manager));
    state.setSwarm({ ...(state.swarm ?? saved), managers, manager: false });
    // The session was with the local manager. Another manager issues the worker certificate.
    swarm.session.reopen();
  }
}

/** Whether the swarm was recovered from other state than this manager's. */
export function isObsolete(swarm: Swarm, manager: Manager): boolean {
  return swarm.session.era > manager.group.member.era;
}

/**
 * Whether the group has removed this manager. That deletes its store, so the evidence must be conclusive: a later state
 * of the same history, from a manager with a quorum, that does not list its Raft ID. IDs are never reused, and that
 * manager has everything that this one has applied. A recovery starts another era, whose versions prove nothing.
 */
function isFormerMember({ session, identity }: Swarm, manager: Manager): boolean {
  const { tables, hasQuorum } = session;
  if (!manager.isCutOff || !hasQuorum || tables === undefined) return false;
  const { member, replica } = manager.group;
  if (tables.era !== member.era || tables.version <= replica.state.version) return false;
  const own = tables.nodes.get(identity.nodeId);
  // A saved entry may lack the Raft ID. Then only a demotion justifies deleting the store.
  return own?.raftId === undefined ? own?.role === 'worker' : own.raftId !== member.raftId;
}

/** The node's role according to the latest assignments, unless a recovery has outdated them. */
function roleOf(swarm: Swarm): 'manager' | 'worker' | undefined {
  const { session, identity } = swarm;
  if (session.tables?.era !== session.era) return undefined;
  return session.tables.nodes.get(identity.nodeId)?.role;
}
