import type { InitRequest, JoinRequest, LocalSwarm } from '../../api/index.ts';
import { formatHostPort, type HostPort } from '../../base/host-port.ts';
import { FULL_VERSION } from '../../base/io/build-info.ts';
import { OperationQueue } from '../../base/io/operation-queue.ts';
import { waitAtMost } from '../../base/io/wait-at-most.ts';
import {
  foldersSetAside,
  hasStore,
  joinSwarm,
  type Manager,
  type ManagerFeature,
  ManagerSession,
  type ManagerTrust,
  type NodeIdentity,
  type NodeRegistration,
  parseSnapshotFile,
  prepareRestore,
  readSnapshotSettings,
} from '../../control/index.ts';
import { endProxies } from '../../data-process/processes.ts';
import { HostState } from '../../dataplane/host/index.ts';
import type { DetectedProblem } from '../../model/problem-codes.ts';
import { createProblem, formatProblem } from '../../model/problem-texts.ts';
import {
  invalidRequest,
  managerStarting,
  notManager,
  SwarmError,
} from '../../model/swarm-error.ts';
import type { NodeAvailability } from '../../model/swarm-model.ts';
import { awaitHomeAddress, watchNodeAddresses } from '../host/address-watch.ts';
import {
  type AddressOptions,
  localAddressOf,
  type NodeAddresses,
  parseRemote,
  resolveAddresses,
} from '../host/addresses.ts';
import type { StaticFacts } from '../host/facts.ts';
import { lacksAddress, updateAddresses } from '../host/home-address.ts';
import { hostAddresses } from '../host/interfaces.ts';
import type { SavedSwarm } from '../host/state-file.ts';
import { inWorkingFamily } from '../host/working-family.ts';
import type { Runtimes } from '../tasks/runtimes.ts';
import { NodeUplinks } from '../uplinks/node-uplinks.ts';
import { ActiveSwarm, type ActiveSwarmOptions } from './active-swarm.ts';
import { describeAdvertiseConflict } from './advertise-conflict.ts';
import { CloneGuard } from './clone-guard.ts';
import { describeDamage } from './damage.ts';
import { removeLeftovers } from './leftovers.ts';
import { LocalManager } from './local-manager.ts';
import { gossipAddress, watchManagers } from './manager-hints.ts';
import { isObsolete, ManagerRole } from './manager-role.ts';
import { type AgentHooks, type NodeFeature, removeFeatureFiles } from './node-feature.ts';
import { applyRecovery, checkRecovery, chooseAddresses } from './recovery-options.ts';
import { registrationOf } from './registration.ts';
import { describeDataPath, describeSwarm, findWarnings, NO_SWARM } from './status.ts';
import type { OwnNode, SwarmParts } from './swarm-view.ts';
import { TemporaryObjects } from './temporary-objects.ts';

/** Timeout for the first assignments, without which the data path cannot start. */
const FIRST_ASSIGNMENTS_MS = 15_000;
/** `docker swarm join` returns an error after this time; joining continues in the background. */
const JOIN_WAIT_MS = 20_000;
const LEAVE_SESSION_MS = 2000;
/** How long `docker info` shows a warning about the join. It expires because the setup may be intended. */
const JOIN_WARNING_MS = 600_000;

export interface SwarmNodeOptions
  extends Pick<ActiveSwarmOptions, 'config' | 'log' | 'state' | 'docker' | 'throttle'> {
  readonly facts: StaticFacts;
  readonly nodeFeatures: readonly NodeFeature[];
  readonly managerFeatures: readonly ManagerFeature[];
  readonly onFatal: (error: Error) => void;
  readonly pinImage?: (image: string) => Promise<string>;
  /** The runtimes and the features are opened after the node, and before its first operation. */
  runtimes(): Runtimes;
  features(): readonly AgentHooks[];
}

type Phase =
  | { readonly kind: 'inactive' }
  /** Reconnecting to its swarm after a restart. */
  | { readonly kind: 'returning'; readonly remotes: readonly HostPort[] }
  | {
      readonly kind: 'pending';
      readonly cancel: AbortController;
      readonly remotes: readonly HostPort[];
    }
  | { readonly kind: 'active'; readonly swarm: ActiveSwarm }
  /** A manager whose log is encrypted with an unlock key that was not entered yet. */
  | { readonly kind: 'locked' }
  /** Removed from its swarm, or a stored file is damaged. */
  | {
      readonly kind: 'error';
      readonly cause: 'damaged' | 'removed';
      readonly problem: DetectedProblem;
    };

/** This node's membership in a swarm: init, join, leave, and restore after a restart, one at a time. */
export class SwarmNode implements OwnNode {
  readonly onActive = new Set<(swarm: SwarmParts) => void>();
  readonly temporary: TemporaryObjects;
  readonly #options: SwarmNodeOptions;
  readonly #local: LocalManager;
  readonly #clones: CloneGuard;
  readonly #uplinks: NodeUplinks | undefined;
  #phase: Phase;
  readonly #operations = new OperationQueue();
  readonly #role: ManagerRole;
  /** The latest session; it exists before the swarm is active. */
  #session: ManagerSession | undefined;
  /** Identifies the managers until the swarm is active. */
  #trust: ManagerTrust | undefined;

  /** Says what a pending join is waiting for. */
  #joinReason = '';
  #joinWarning: { nodeId: string; text: string; untilMs: number } | undefined;

  constructor(options: SwarmNodeOptions) {
    this.#options = options;
    const { config, log, onFatal } = options;
    this.#clones = new CloneGuard(config.dataDir);
    if (config.uplinks.length > 0)
      this.#uplinks = new NodeUplinks({
        names: config.uplinks,
        isMetered: (uplink) =>
          config.linkProfile === 'wan' || config.meteredUplinks.includes(uplink),
        gossipPort: config.gossipPort,
        dataDir: config.dataDir,
        log,
        managers: {
          addresses: () =>
            'remotes' in this.#phase
              ? this.#phase.remotes
              : (this.active?.session.managers() ?? []),
          trust: () => this.active?.identity ?? this.#trust,
          sessionAddress: () =>
            this.#session?.connected ? this.#session.remoteAddress : undefined,
        },
      });
    this.#local = new LocalManager({
      dataDir: config.dataDir,
      log,
      onFatal,
      features: options.managerFeatures,
      pinImage: options.pinImage,
      addressHint: (nodeId) => this.active && gossipAddress(this.active, nodeId),
    });
    this.#role = new ManagerRole({
      log,
      state: options.state,
      local: this.#local,
      queue: (work) => this.#operations.run(work),
      isActive: (swarm) => this.active === swarm,
    });
    const saved = options.state.swarm;
    // Set the phase before `restore` runs, because an `init` or `join` request may arrive first and must be refused.
    this.#phase =
      saved === undefined ? { kind: 'inactive' } : { kind: 'returning', remotes: saved.managers };
    this.temporary = new TemporaryObjects(log);
    this.onManager((manager) => this.temporary.watch(manager));
    this.onManager(({ group }) =>
      group.rejectedClaims.on((...claim) => this.active?.claims.reject(...claim)),
    );
  }

  onManager(listener: (manager: Manager) => void): void {
    this.#local.onManager(listener);
  }

  /** Sends the node's description again, also while the swarm is not active yet. */
  refreshRegistration(): void {
    this.#session?.refreshRegistration();
  }

  get active(): ActiveSwarm | undefined {
    return this.#phase.kind === 'active' ? this.#phase.swarm : undefined;
  }

  requireActive(): ActiveSwarm {
    const phase = this.#phase;
    if (phase.kind === 'active') return phase.swarm;
    if (phase.kind === 'locked') throw lockedError();
    if (phase.kind === 'error') {
      const reason = formatProblem(phase.problem);
      throw new SwarmError({ code: 'SWARM_INACTIVE', reason }, reason);
    }
    if (phase.kind === 'returning') throw returningError();
    throw new SwarmError(
      { code: 'SWARM_INACTIVE' },
      "this node is not part of a swarm: run 'shoal swarm init' or 'shoal swarm join' first",
    );
  }

  get manager(): Manager {
    if (this.#isManagerStarting) throw managerStarting();
    const { manager } = this.requireActive();
    if (manager === undefined) throw notManager();
    return manager;
  }

  /** The manager is starting after a restart of the agent, and during a promotion. */
  get #isManagerStarting(): boolean {
    if (this.#phase.kind === 'returning') return this.#options.state.swarm?.manager === true;
    return this.#role.isPromoting && this.active?.manager === undefined;
  }

  get isReturning(): boolean {
    return this.#phase.kind === 'returning';
  }

  /** Resolves when the node has reconnected to its swarm. @throws SwarmError SWARM_STARTING after `timeoutMs` */
  async awaitReturn(timeoutMs: number): Promise<void> {
    if (this.isReturning) await waitAtMost(timeoutMs, this.#operations.idle());
    if (this.isReturning) throw this.#isManagerStarting ? managerStarting() : returningError();
  }

  /** Reconnects to the swarm that this node was in when the agent stopped. */
  async restore(): Promise<void> {
    const { state, log, config } = this.#options;
    const saved = state.swarm;
    if (saved === undefined) {
      if (hasStore(config.dataDir)) {
        log.warn({ dataDir: config.dataDir }, "a manager's state is unused: see docker info");
        // The store can be recovered only after it was unlocked.
        if (await this.#local.isLocked().catch(() => false)) this.#phase = { kind: 'locked' };
      }
      return endProxies(config.dataDir);
    }
    await this.#operations
      .run(async () => {
        if (saved.manager && (await this.#local.isLocked())) {
          log.warn('swarm is locked: run docker swarm unlock');
          this.#phase = { kind: 'locked' };
          return;
        }
        await this.#reconnect(saved);
      })
      .catch((error) => this.#onDamage(error));
  }

  /** The agent keeps running, because the remedies are requests to it. @throws The error, if it has another cause. */
  #onDamage(error: unknown): void {
    const { state, log } = this.#options;
    const problem = describeDamage(error, state.swarm?.manager === true);
    if (problem === undefined) throw error;
    log.error({ error: formatProblem(problem) }, 'stored state is damaged');
    this.#phase = { kind: 'error', cause: 'damaged', problem };
  }

  /** @throws SwarmError SWARM_NOT_LOCKED, SWARM_UNLOCK_KEY_REFUSED */
  unlock(key: string): Promise<void> {
    return this.#operations.run(async () => {
      const saved = this.#options.state.swarm;
      if (this.#phase.kind !== 'locked')
        throw new SwarmError({ code: 'SWARM_NOT_LOCKED' }, 'swarm is not locked');
      this.#local.unlock(key);
      this.#phase = { kind: 'inactive' };
      if (saved === undefined) return;
      this.#phase = { kind: 'returning', remotes: saved.managers };
      await this.#reconnect(saved).catch((error) => this.#onDamage(error));
      this.requireActive();
    });
  }

  async #reconnect(saved: SavedSwarm): Promise<void> {
    const { log, state, config } = this.#options;
    const identity = await this.#local.loadIdentity();
    this.#trust = identity;
    this.#uplinks?.search();
    // A manager's agent has its session with its own manager, at the address that a copy has saved as its own.
    await this.#clones.check(
      [...saved.managers, ...(saved.manager ? [saved.advertise] : [])],
      identity,
    );
    log.info(
      { node: identity.nodeId, manager: saved.manager },
      'restoring the connection to the swarm',
    );
    const host = hostAddresses();
    const now = updateAddresses(saved, host, config.uplinks);
    if (now.advertise.address !== saved.advertise.address)
      log.warn(
        { from: saved.advertise.address, to: now.advertise.address },
        'advertised address changed',
      );
    if (now !== saved) state.setSwarm(now);
    if (saved.manager) await this.#local.open(now, identity);
    await this.#activate(now, identity);
    this.#awaitHome(lacksAddress(now, host));
  }

  /** Connects again when the node's own interface is up. An agent that started without it did not know its MTU. */
  #awaitHome(wasMissing = false): void {
    const { log, state, config, onFatal } = this.#options;
    const swarm = this.active;
    if (swarm === undefined) return;
    const reconnect = async () => {
      if (this.active !== swarm || state.swarm === undefined) return;
      await this.#suspend();
      await this.#reconnect(state.swarm);
    };
    swarm.session.onEnd(
      awaitHomeAddress({
        state,
        log,
        uplinks: config.uplinks,
        wasMissing,
        onReady: () => void this.#operations.run(reconnect).catch(onFatal),
      }),
    );
  }

  init(request: InitRequest): Promise<string> {
    return this.#operations.run(async () => {
      if (request.forceNewCluster && this.#options.state.swarm !== undefined)
        return this.#forceNew(request);
      if (request.forceNewCluster && this.#phase.kind === 'locked') throw lockedError();
      this.#refuseIfMember();
      const addresses = this.#resolveAddresses(request);
      if (request.forceNewCluster && hasStore(this.#options.config.dataDir))
        return this.#salvage(addresses, request);
      await this.#local.forget();
      this.#clones.trust();
      const identity = await this.#local.create(addresses, {
        clusterSpec: { ...request.spec, autolock: request.autolock },
        ...(request.defaultAddressPool.length > 0
          ? { defaultAddressPool: [...request.defaultAddressPool] }
          : {}),
        subnetSize: request.subnetSize,
        dataPathPort: request.dataPathPort,
        node: this.#registration(addresses, request.availability),
      });
      const saved: SavedSwarm = { ...addresses, managers: [addresses.advertise], manager: true };
      try {
        await this.#activate(saved, identity);
      } catch (error) {
        await this.#forget();
        throw error;
      }
      this.#options.state.setSwarm(saved);
      this.#awaitHome();
      return identity.nodeId;
    });
  }

  /**
   * Joins a swarm. Rejects with SWARM_JOIN_TIMEOUT after 20 s, as Docker does, but keeps trying.
   *
   * @throws SwarmError SWARM_TOKEN_MALFORMED, SWARM_TOKEN_REFUSED, SWARM_CA_MISMATCH, SWARM_JOIN_TIMEOUT, …
   */
  async join(request: JoinRequest): Promise<void> {
    this.#refuseIfMember();
    if (request.remoteAddresses.length === 0) {
      throw new SwarmError(
        { code: 'SWARM_BAD_ADDRESS', kind: 'remote' },
        'specify the address of at least one manager',
      );
    }
    const remotes = request.remoteAddresses.map(parseRemote);
    const addresses = this.#resolveAddresses(request);
    const cancel = new AbortController();
    this.#phase = { kind: 'pending', cancel, remotes };
    this.#joinReason = `connecting to ${remotes.map(formatHostPort).join(', ')}`;
    const attempt = this.#operations.run(() => this.#join(request, remotes, addresses, cancel));
    // After the timeout the caller no longer sees the result.
    attempt.catch((error: Error) =>
      this.#options.log.warn({ error: error.message }, 'joining the swarm failed'),
    );
    const hasJoined = attempt.then(() => true);
    if (await waitAtMost(JOIN_WAIT_MS, hasJoined)) return;
    throw new SwarmError(
      { code: 'SWARM_JOIN_TIMEOUT', reason: this.#joinReason },
      'no manager answered in time: still trying in the background',
    );
  }

  async leave(force: boolean): Promise<void> {
    const phase = this.#phase;
    if (phase.kind === 'inactive') {
      throw new SwarmError({ code: 'SWARM_NOT_PART' }, 'this node is not part of a swarm');
    }
    if (phase.kind === 'pending') {
      phase.cancel.abort();
      this.#phase = { kind: 'inactive' };
      return;
    }
    await this.#operations.run(async () => {
      if (this.#phase.kind === 'active') {
        await this.#leaveActive(this.#phase.swarm, force);
      } else if (this.#options.state.swarm?.manager === true && !force) {
        throw managerLeave(false);
      } else {
        const { runtimes, state, config, log } = this.#options;
        await removeLeftovers(
          runtimes().all,
          state.attachments,
          new HostState(config.dataDir, log),
        );
        removeFeatureFiles(this.#options.nodeFeatures, config.dataDir);
      }
      await this.#local.close();
      await this.#forget();
      this.#phase = { kind: 'inactive' };
    });
  }

  /** Stops without leaving the swarm. */
  async close(): Promise<void> {
    if (this.#phase.kind === 'pending') this.#phase.cancel.abort();
    await this.#operations.run(async () => {
      if (this.#phase.kind !== 'active') return;
      const { swarm } = this.#phase;
      this.#phase = { kind: 'inactive' };
      await swarm.close();
      await swarm.session.close();
      await this.#local.close();
    });
    this.#uplinks?.close();
  }

  describe(): LocalSwarm {
    return { ...this.#describePhase(), isManagerStarting: this.#isManagerStarting };
  }

  #describePhase(): LocalSwarm {
    const phase = this.#phase;
    if (phase.kind === 'error')
      return { ...NO_SWARM, state: 'error', error: formatProblem(phase.problem) };
    if (phase.kind === 'locked') return { ...NO_SWARM, state: 'locked' };
    if (phase.kind === 'pending' || phase.kind === 'returning') {
      const remoteManagers = phase.remotes.map((remote) => ({
        nodeId: '',
        address: formatHostPort(remote),
      }));
      const error = phase.kind === 'pending' ? this.#joinReason : '';
      return { ...NO_SWARM, state: 'pending', remoteManagers, error };
    }
    if (phase.kind === 'inactive') return { ...NO_SWARM, state: 'inactive' };
    return describeSwarm(phase.swarm, this.#options.state.swarm?.advertise.address ?? '');
  }

  /** `shoal status`. */
  status(): unknown {
    const warnings = this.problems();
    if (this.active !== undefined) return describeDataPath(this.active, warnings);
    return { ...this.health().detail, warnings, version: FULL_VERSION };
  }

  /** Problems that need an operator, each with its remedy. */
  problems(): string[] {
    const { active } = this;
    // A manager knows the routes of all nodes.
    const warnings = active ? findWarnings(active, active.manager?.subnetConflicts()) : [];
    // Many healthy hosts have these notes, which may need no action.
    const urgent = warnings.filter(
      (one) =>
        !['egress_failing', 'subnet_overlap', 'data_port_open', 'host_state'].includes(one.code) ||
        one.severity !== 'note',
    );
    const texts = [...urgent, ...this.unusedState()].map(formatProblem);
    const ofJoin = this.#joinWarning;
    if (ofJoin && ofJoin.nodeId === active?.identity.nodeId && performance.now() < ofJoin.untilMs)
      texts.push(ofJoin.text);
    return texts;
  }

  get failure() {
    return this.#phase.kind === 'error' ? this.#phase : undefined;
  }

  unusedState(): DetectedProblem[] {
    const { dataDir } = this.#options.config;
    const isUnused = this.#phase.kind === 'inactive' && hasStore(dataDir);
    const setAside = foldersSetAside(dataDir).map((folder) =>
      createProblem('unused_state/set_aside', { folder }),
    );
    return isUnused ? [createProblem('unused_state/store', { dataDir }), ...setAside] : setAside;
  }

  health(): { readonly ok: boolean; readonly detail: object } {
    const { state, error } = this.describe();
    return { ok: state !== 'error', detail: { state, ...(error === '' ? {} : { error }) } };
  }

  #refuseIfMember(): void {
    if (this.#phase.kind === 'inactive') return;
    throw new SwarmError(
      { code: 'SWARM_ALREADY_ACTIVE' },
      'this node is already part of a swarm: leave it first',
    );
  }

  #resolveAddresses(options: AddressOptions): NodeAddresses {
    return resolveAddresses(options, hostAddresses(), this.#options.config.uplinks);
  }

  #registration(addresses: NodeAddresses, availability: NodeAvailability): NodeRegistration {
    const { config, facts, state, runtimes } = this.#options;
    const node = {
      config,
      facts,
      state,
      runtimes: runtimes(),
      active: this.active,
      uplinks: this.#uplinks,
    };
    return registrationOf(node, addresses, availability);
  }

  async #join(
    request: JoinRequest,
    remotes: readonly HostPort[],
    addresses: NodeAddresses,
    cancel: AbortController,
  ): Promise<void> {
    const { config, log, state } = this.#options;
    try {
      await this.#local.forget();
      this.#clones.trust();
      this.#trust = { token: request.joinToken };
      await this.#uplinks?.beforeJoin();
      const { identity, managers } = await joinSwarm({
        token: request.joinToken,
        remotes: [...remotes],
        node: this.#registration(addresses, request.availability),
        dataDir: config.dataDir,
        log: log.child({ part: 'control' }),
        signal: cancel.signal,
        onRetry: (reason) => {
          this.#joinReason = reason;
        },
      });
      this.#trust = identity;
      const manager = identity.role === 'manager';
      // The given addresses are kept: a name, or one of the other family, may work when the advertised ones do not.
      const known = [
        ...new Map([...managers, ...remotes].map((one) => [formatHostPort(one), one])).values(),
      ];
      const chosen = await inWorkingFamily(request, addresses, known);
      const saved: SavedSwarm = { ...chosen, managers: known, manager };
      if (manager) {
        this.#joinReason = `joining the managers: they need a quorum, and must reach this node at ${formatHostPort(chosen.advertise)}`;
        await this.#local.join(chosen, identity, () => managers, cancel.signal);
      }
      this.#joinReason = 'admitted: waiting for the first assignments';
      await this.#activate(saved, identity);
      state.setSwarm(saved);
      this.#awaitHome();
      this.#warnOfAdvertiseConflict(saved, identity);
    } catch (error) {
      // `leave` may have reset the phase during the awaits.
      if (this.#phase.kind === 'pending' && this.#phase.cancel === cancel)
        this.#phase = { kind: 'inactive' };
      if (this.#phase.kind !== 'active') {
        await this.#forget();
        await this.#uplinks?.afterFailedJoin();
      }
      throw error;
    }
  }

  #warnOfAdvertiseConflict(saved: SavedSwarm, { nodeId }: NodeIdentity): void {
    const nodes = this.active?.assignments.nodes ?? [];
    const own = nodes.find(({ id }) => id === nodeId);
    const text = own && describeAdvertiseConflict(own, nodes, !saved.advertiseGiven);
    if (text === undefined) return;
    this.#options.log.warn({ problem: text }, 'another node advertises the same address');
    this.#joinWarning = { nodeId, text, untilMs: performance.now() + JOIN_WARNING_MS };
  }

  async #activate(saved: SavedSwarm, identity: NodeIdentity): Promise<void> {
    const { config, log, state, runtimes } = this.#options;
    let extraManagers = (): readonly HostPort[] => [];
    const session = await ManagerSession.open({
      identity,
      managers: saved.managers,
      registration: () => this.#registration(state.swarm ?? saved, 'active'),
      dataDir: config.dataDir,
      log: log.child({ part: 'control' }),
      saveOptions: () => this.#local.saveOptions(),
      // Use the local address: behind NAT the host may be unable to connect to its advertised one.
      localManager: () => this.#local.address(localAddressOf((state.swarm ?? saved).listen)),
      localGroup: () => this.#local.manager?.group,
      beforeHello: () => this.#checkForClone(),
      onReplaced: () => this.#clones.suspect(),
      extraManagers: () => extraManagers(),
    });
    this.#session = session;
    try {
      const assignments = await session.firstAssignments(FIRST_ASSIGNMENTS_MS);
      const swarm = await ActiveSwarm.open({
        ...this.#options,
        saved,
        identity,
        manager: () => this.#local.manager,
        session,
        assignments,
        uplinks: this.#uplinks,
        runtimes: runtimes(),
        features: this.#options.features(),
      });
      this.#phase = { kind: 'active', swarm };
      // The registrations so far could not include what the swarm found while it opened.
      if (swarm.features.some((one) => one.describe?.())) session.refreshRegistration();
      extraManagers = watchManagers(swarm, config.linkProfile === 'wan', log);
      this.#follow(swarm, saved);
      for (const listener of this.onActive) listener(swarm);
      log.info(
        { node: identity.nodeId, manager: this.#local.manager !== undefined },
        'connected to the swarm',
      );
    } catch (error) {
      // After a failed join the managers would wait for this node's agent to return.
      if (this.#phase.kind === 'pending' && session.connected)
        await session.leave(LEAVE_SESSION_MS).catch(() => {});
      await session.close();
      await this.#local.close();
      throw error;
    }
  }

  /** The check at the start may have reached no manager, or not all. @returns Whether it was due. */
  async #checkForClone(): Promise<boolean> {
    const session = this.#session;
    if (!this.#clones.isDue) this.#clones.recordHost(this.#options.log);
    if (!this.#clones.isDue || session === undefined) return false;
    try {
      await this.#clones.check(session.managers(), session.identity);
      this.#clones.recordHost(this.#options.log);
      this.#clones.trust();
    } catch (error) {
      await session.close();
      this.#options.onFatal(error as Error);
    }
    return true;
  }

  #follow(swarm: ActiveSwarm, saved: SavedSwarm): void {
    swarm.session.onEnd((end) => {
      if (end === 'removed') void this.#operations.run(() => this.#onRemoved(swarm));
    });
    this.#role.follow(swarm, saved);
    const { log, onFatal } = this.#options;
    swarm.session.onEnd(
      watchNodeAddresses(
        saved,
        log,
        (moved) => void this.#operations.run(() => this.#move(swarm, moved)).catch(onFatal),
      ),
    );
  }

  async #move(
    swarm: ActiveSwarm,
    { listen, advertise, dataPathAddress }: NodeAddresses,
  ): Promise<void> {
    const { state, log } = this.#options;
    const saved = state.swarm;
    if (this.active !== swarm || saved === undefined) return;
    const { home } = saved;
    const moved = {
      ...saved,
      ...(home?.address === saved.advertise.address && {
        home: { ...home, address: advertise.address },
      }),
      listen,
      advertise,
      dataPathAddress,
    };
    log.warn(
      { from: saved.advertise.address, to: advertise.address, dataPathAddress },
      'advertised address changed',
    );
    state.setSwarm(moved);
    if (!saved.manager || listen.address === saved.listen.address) return swarm.move(moved);
    // The control port is bound to the old address.
    await this.#suspend();
    await this.#reconnect(moved);
  }

  /** Recovers from the loss of a quorum: this node becomes the only manager. @returns This node's id. */
  async #forceNew(request?: InitRequest): Promise<string> {
    const { state } = this.#options;
    if (state.swarm?.manager !== true)
      throw invalidRequest(
        'this node is not a manager: --force-new-cluster needs the state of a manager',
      );
    if (this.#phase.kind === 'locked') throw lockedError();
    const saved = request ? chooseAddresses(state.swarm, request, hostAddresses()) : state.swarm;
    if (this.#phase.kind === 'error') return this.#salvage(saved, request);
    if (request && this.#local.manager) checkRecovery(request, this.#local.manager.cluster());
    const identity = this.active?.identity ?? (await this.#local.loadIdentity());
    await this.#suspend();
    const registration = this.#registration(saved, 'active');
    const renewed = await this.#local.forceNew(saved, identity, registration);
    const alone: SavedSwarm = { ...saved, managers: [saved.advertise], manager: true };
    state.setSwarm(alone);
    await this.#activate(alone, renewed);
    if (request) await applyRecovery(request, this.manager);
    return renewed.nodeId;
  }

  /** Recovers from the store of a manager that cannot start. */
  async #salvage(addresses: NodeAddresses, request: InitRequest | undefined): Promise<string> {
    const bytes = await this.#local.salvage();
    if (request) checkRecovery(request, readSnapshotSettings(parseSnapshotFile(bytes)).cluster);
    const nodeId = await this.#restore(bytes, addresses, request?.availability);
    if (request) await applyRecovery(request, this.manager);
    return nodeId;
  }

  /** @returns This node's id. @throws SwarmError SWARM_INVALID, SWARM_LOCKED */
  forceNewCluster(): Promise<string> {
    return this.#operations.run(() => this.#forceNew());
  }

  /** Restores the cluster state from a snapshot, with this node as the only manager. */
  restoreSnapshot(file: Uint8Array): Promise<{ nodeId: string; notes: readonly string[] }> {
    return this.#operations.run(async () => {
      const { state } = this.#options;
      await this.#local.manager?.fresh();
      const { bytes, notes } = prepareRestore(file, this.#local.manager);
      const automatic = { listenAddress: '', advertiseAddress: '', dataPathAddress: '' };
      const addresses = state.swarm ?? this.#resolveAddresses(automatic);
      return { nodeId: await this.#restore(bytes, addresses), notes };
    });
  }

  initFromSnapshot(bytes: Uint8Array, advertiseAddress: string): Promise<string> {
    return this.#operations.run(async () => {
      this.#refuseIfMember();
      const request = { listenAddress: '0.0.0.0', advertiseAddress, dataPathAddress: '' };
      return this.#restore(bytes, this.#resolveAddresses(request), 'pause');
    });
  }

  async #restore(
    bytes: Uint8Array,
    addresses: NodeAddresses,
    availability: InitRequest['availability'] = 'active',
  ): Promise<string> {
    const identity = this.active?.identity;
    await this.#suspend();
    const registration = this.#registration(addresses, availability);
    const used = await this.#local.restore(bytes, addresses, identity, registration);
    const saved = { ...addresses, managers: [addresses.advertise], manager: true };
    this.#options.state.setSwarm(saved);
    await this.#activate(saved, used);
    return used.nodeId;
  }

  /** Stops everything without leaving the swarm. */
  async #suspend(): Promise<void> {
    if (this.#phase.kind === 'pending') this.#phase.cancel.abort();
    const { active } = this;
    this.#phase = { kind: 'returning', remotes: [] };
    await active?.close();
    await active?.session.close();
    await this.#local.close();
  }

  async #leaveActive(swarm: ActiveSwarm, force: boolean): Promise<void> {
    const { manager } = swarm;
    if (manager !== undefined && !force) {
      const managers = manager.nodes().filter((node) => node.manager !== undefined);
      throw managerLeave(managers.length <= 1);
    }
    await manager?.leaveGroup();
    await swarm.leave();
    await swarm.session.leave(LEAVE_SESSION_MS).catch(() => undefined);
    await swarm.session.close();
  }

  /** Another manager removed this node with `docker node rm`. */
  async #onRemoved(swarm: ActiveSwarm): Promise<void> {
    if (this.active !== swarm) return;
    const problem = createProblem('swarm_state/removed');
    this.#options.log.error(formatProblem(problem));
    this.#phase = { kind: 'error', cause: 'removed', problem };
    await swarm.leave();
    await swarm.session.close();
    // A restored snapshot lacks the managers that joined after it.
    if (swarm.manager && isObsolete(swarm, swarm.manager))
      await this.#local.end(swarm.identity, true);
    await this.#local.close();
    await this.#forget();
  }

  /** Deletes the state of the former swarm. */
  async #forget(): Promise<void> {
    const { state, config } = this.#options;
    // Do this first, so that a store that is moved aside gets a copy of the membership.
    await this.#local.forget();
    state.setSwarm(undefined);
    state.setAttachments([]);
    await endProxies(config.dataDir);
  }
}

function returningError(): SwarmError {
  return new SwarmError(
    { code: 'SWARM_STARTING' },
    'this node is reconnecting to its swarm: try again in a few seconds',
  );
}

function lockedError(): SwarmError {
  return new SwarmError(
    { code: 'SWARM_LOCKED' },
    'swarm is locked: unlock it first (docker swarm unlock)',
  );
}

function managerLeave(last: boolean): SwarmError {
  return new SwarmError(
    { code: 'SWARM_MANAGER_LEAVE', last },
    'this node is a manager: demote it first, or leave with --force',
  );
}
