import { setTimeout as delay } from 'node:timers/promises';
import type { TLSSocket } from 'node:tls';
import * as z from 'zod';
import { assert } from '../../base/assert.ts';
import { Emitter } from '../../base/emitter.ts';
import { formatHostPort, parseHostPort } from '../../base/host-port.ts';
import { waitUntil } from '../../base/io/wait-until.ts';
import type { Logger } from '../../base/logger.ts';
import { OLD_RAFT_PROTOCOLS } from '../../migrate/store-migration.ts';
import type { Actor } from '../../model/history.ts';
import { currentRequest } from '../../model/io/writing-request.ts';
import { generationOf, PROTOCOL_VERSION } from '../../model/protocol-version.ts';
import { invalidRequest, SwarmError } from '../../model/swarm-error.ts';
import type { ClusterId, ClusterObject, NodeId, NodeObject } from '../../model/swarm-model.ts';
import type { ClaimKind } from '../../model/trust.ts';
import { changesPaused, mayForwardToPrevious } from '../../previous/paused-changes.ts';
import {
  ALPN_FORWARD,
  ForwardClients,
  type ForwardMethod,
  ForwardServer,
  LeaderClient,
  type LeaderHint,
  type LeaderLocation,
  NotLeader,
  proposeOutcome,
} from '../forward/index.ts';
import {
  type CaState,
  type NodeIdentity,
  PeerAuthorizer,
  parseCaState,
  trustBundle,
} from '../identity/index.ts';
import type { Orchestrator, TrafficReport } from '../orchestrate/index.ts';
import type { DiskStorage, KeyStore, Member, RaftId, RaftPurpose } from '../raft/index.ts';
import {
  type ClusterSecrets,
  type CommandBody,
  clusterOf,
  isCommand,
  ONLY_ROW,
  secretsOf,
  type Transaction,
} from '../store/index.ts';
import { discardStream } from '../transport/channel.ts';
import type { TlsCredentials } from '../transport/connect.ts';
import { Listener } from '../transport/listener.ts';
import {
  formatMemberContext,
  type MemberContext,
  parseMemberContext,
} from '../wire/member-context.ts';
import type { ControlAddress } from '../wire/model.ts';
import { ALPN_CA, ALPN_DISPATCH, ALPN_RAFT, ALPN_RAFT_SNAPSHOT } from '../wire/protocol.ts';
import { JOIN_CATCH_UP_MS_MAX, joinCancelled, requestJoin } from './join-request.ts';
import { connectManager } from './manager-connection.ts';
import { type MemberFile, openStorage, writeMember } from './manager-disk.ts';
import type { ManagerHooks } from './manager-feature.ts';
import { Replica } from './replica.ts';
import { StateChecks } from './state-checks.ts';

const NOTIFY_MS_MAX = 3_000;
const PROBE_MS_MAX = 2_000;
/** Time for a new member to apply everything that was committed before it joined. */
const JOINED_READ_MS_MAX = 10_000;
/** Time for another manager to hash its state. */
const HASH_MS_MAX = 10_000;
/** Time for a new leader to migrate the store, before a change is refused. */
const MIGRATION_MS_MAX = 3_000;

const RAFT_PROTOCOLS: Readonly<Record<RaftPurpose, string>> = {
  log: ALPN_RAFT,
  snapshot: ALPN_RAFT_SNAPSHOT,
};

export interface ManagerOptions {
  readonly dataDir: string;
  /** Port 0: any free port, also advertised if `advertise.port` is 0. */
  readonly listen: ControlAddress;
  readonly advertise: ControlAddress;
  readonly log: Logger;
  /** Called on an unrecoverable error: disk failure or a bug. */
  readonly onFatal: (error: Error) => void;
  /** Milliseconds since the Unix epoch. */
  readonly now?: () => number;
  /** Address of a node according to gossip, which follows nodes that change their address. */
  readonly addressHint?: (nodeId: NodeId) => string | undefined;
  readonly features?: readonly ManagerFeature[];
  /** Adds its registry's digest to an image, if possible. Never rejects. */
  readonly pinImage?: ((image: string) => Promise<string>) | undefined;
}

export type ManagerParts = Pick<
  ManagerGroup,
  | 'replica'
  | 'cluster'
  | 'options'
  | 'log'
  | 'nowMs'
  | 'ownClock'
  | 'propose'
  | 'proposeForCaller'
  | 'rejectedClaims'
>;

/** The running orchestrator: its clock, the stored times translated into it, and its input for findings. */
export interface OwnClock {
  readonly nowMs: () => number;
  readonly times: Orchestrator['times'];
  reportTraffic(report: TrafficReport): void;
}

/** Called once for each manager that has the complete state. @param wake Asks for a call of `settle` soon. */
export type ManagerFeature = (manager: ManagerParts, wake: () => void) => ManagerHooks;

export interface GroupParts {
  readonly vault: KeyStore;
  readonly member: MemberFile;
  readonly identity: NodeIdentity;
}

const eraSchema = z.object({ era: z.int().min(0) });
const joinSchema = z.object({
  raftId: z.int().min(1),
  address: z.string().max(300),
  featureLevel: z.int().min(1).exactOptional(),
});

/** State of one manager's log, to compare managers before a recovery. */
export type RaftReport = ReturnType<ManagerGroup['raftReport']>;

/** A demoted manager keeps a manager's certificate until it has left the raft group. */
export function certifiedRoleOf(node: NodeObject): 'manager' | 'worker' {
  return node.spec.role === 'manager' || node.manager !== undefined ? 'manager' : 'worker';
}

export type SocketHandler = (socket: TLSSocket, remoteAddress: string) => void;

/** Handlers that need the replicated state. */
export interface Services {
  readonly onCa: SocketHandler;
  readonly onDispatch: SocketHandler;
}

/**
 * This manager as a member of the raft group: control port, replica, and connections to the other
 * managers. Works without the replicated state, which a new member receives after joining.
 */
export class ManagerGroup {
  readonly options: ManagerOptions;
  readonly vault: KeyStore;
  member: MemberFile;
  /** Set while this manager runs the orchestrator. */
  ownClock: OwnClock | undefined;
  readonly storage: DiskStorage;
  readonly leader: LeaderClient;
  readonly managerAuthorizer: PeerAuthorizer;
  /** Accepts removed nodes too, so that the dispatcher can tell them why their session ends. */
  readonly agentAuthorizer: PeerAuthorizer;
  readonly replica: Replica;
  readonly stateChecks: StateChecks;
  readonly listener: Listener;
  /** This manager has rejected a node's false claim. The agent counts and reports it. */
  readonly rejectedClaims = new Emitter<[kind: ClaimKind, nodeId: string]>();
  readonly #clients: ForwardClients;
  readonly #server: ForwardServer;
  readonly #methods: Record<string, ForwardMethod>;
  /** Failed raft connections per manager; selects the next of its addresses. */
  readonly #failedDials = new Map<NodeId, number>();
  /** The address of each manager at the last raft connection, until a dial fails. */
  readonly #dialledAt = new Map<NodeId, ControlAddress>();
  readonly #contexts = new WeakMap<Member, MemberContext | undefined>();
  #movedTo: string | undefined;
  /** Parsed last. */
  #ca: { readonly stored: unknown; readonly state: CaState } | undefined;
  #identity: NodeIdentity;
  #services: Services | undefined;
  /** Resolves when no join request is running. */
  #joining: Promise<unknown> | undefined;

  private constructor(
    options: ManagerOptions,
    parts: GroupParts,
    storage: DiskStorage,
    replica: Replica,
    listener: Listener,
  ) {
    this.options = options;
    this.vault = parts.vault;
    this.member = parts.member;
    this.storage = storage;
    this.replica = replica;
    this.#identity = parts.identity;
    this.listener = listener;
    const { log } = options;
    this.stateChecks = new StateChecks({
      log,
      ask: async (request) => {
        // A manager keeps one connection from this node, so a second one would end the join request.
        await this.#joining;
        const answers = await this.#callPeers('state.hashes', request, HASH_MS_MAX);
        return answers.filter((answer) => answer.kind === 'result');
      },
      waitApplied: (index, signal) => replica.waitApplied(index, signal),
    });
    this.#methods = {
      'state.hashes': (params, _from, signal) => this.stateChecks.answer(params, signal),
      'raft.join': (params, from) => this.#onJoin(params, from),
      'raft.holds': () => Promise.resolve(this.raftReport()),
    };
    const rules = {
      clusterId: this.clusterId,
      log,
      nowMs: () => this.nowMs(),
      trust: () => this.trust,
    };
    this.managerAuthorizer = new PeerAuthorizer({
      ...rules,
      isRemoved: (nodeId) => replica.state.row('removed', nodeId) !== undefined,
      roleOf: (nodeId, issuedByMs) => {
        const node = replica.state.row('node', nodeId);
        if (node === undefined) return undefined;
        // This manager may have missed the promotion of the present leader, and only that one can send it the log.
        const mayBeStale = replica.current.leader === 0 && node.updatedAtMs < issuedByMs;
        return mayBeStale ? undefined : certifiedRoleOf(node);
      },
    });
    this.agentAuthorizer = new PeerAuthorizer({ ...rules, isRemoved: () => false });
    this.#clients = new ForwardClients({
      log,
      dial: (nodeId, address, signal) => this.#dialForward(nodeId, address, signal),
    });
    const propose = (dedupe: string, command: unknown) => {
      const proposed = isCommand(command)
        ? replica.propose({ dedupe, command })
        : Promise.reject(unknownCommand());
      return proposeOutcome(proposed, () => this.leaderHint());
    };
    this.#server = new ForwardServer({
      log,
      propose: (dedupe, command) =>
        propose(dedupe, command).finally(() => replica.raft.announceCommit()),
      methods: this.#methods,
    });
    // Certificates are checked when a connection opens; close those of demoted managers.
    replica.store.watch((changes) => {
      for (const { table, key } of changes) {
        if (table !== 'node') continue;
        const node = replica.state.row('node', key);
        if (node === undefined || certifiedRoleOf(node) === 'worker')
          this.#server.drop(key as NodeId);
      }
    });
    this.leader = new LeaderClient({
      self: this.nodeId,
      log,
      leader: () => this.leaderLocation(),
      onLeaderChange: replica.onStatus,
      propose,
      methods: this.#methods,
      createAgentClient: (hint) => this.#clients.of(hint),
      appliedIndex: () => replica.raft.appliedIndex,
      waitApplied: (index, signal) => replica.waitApplied(index, signal),
    });
  }

  /** @throws SwarmError `SWARM_PORT_TAKEN`, `SWARM_BAD_ADDRESS`; RaftStorageError for the disk. */
  static async open(options: ManagerOptions, parts: GroupParts): Promise<ManagerGroup> {
    const { keyPem, certPem, caPem } = parts.identity;
    let group: ManagerGroup | undefined;
    const accept: SocketHandler = (socket, remoteAddress) => {
      if (group === undefined) discardStream(socket);
      else group.#accept(socket, remoteAddress);
    };
    const listener = await Listener.open({
      listen: options.listen,
      keyPem,
      certPem,
      caPem,
      log: options.log,
      protocols: [
        ALPN_DISPATCH,
        ALPN_CA,
        ALPN_FORWARD,
        ...[RAFT_PROTOCOLS, OLD_RAFT_PROTOCOLS].flatMap(Object.values),
      ],
      onSocket: accept,
    });
    let storage: DiskStorage | undefined;
    try {
      // No snapshot is removed while the setting is unknown.
      const oldSnapshots = () =>
        group?.replica.state.row('cluster', ONLY_ROW)?.spec.raft.keepOldSnapshots ??
        Number.POSITIVE_INFINITY;
      storage = await openStorage(options.dataDir, parts.vault, options.log, oldSnapshots);
      const replica = await Replica.open({
        raftId: parts.member.raftId,
        storage,
        log: options.log,
        dial: (nodeId, address, purpose, signal, raftId) => {
          if (group === undefined) return Promise.reject(new Error('not open yet'));
          return group.#dialRaft(nodeId, address, purpose, signal, raftId);
        },
        onFatal: options.onFatal,
        onCheck: (index, state) => void group?.stateChecks.check(index, state),
      });
      group = new ManagerGroup(options, parts, storage, replica, listener);
      return group;
    } catch (error) {
      await listener.close();
      await storage?.close();
      throw error;
    }
  }

  get log(): Logger {
    return this.options.log;
  }

  get nodeId(): NodeId {
    return this.#identity.nodeId;
  }

  get clusterId(): ClusterId {
    return this.#identity.clusterId;
  }

  /** Milliseconds since the Unix epoch. */
  nowMs(): number {
    return (this.options.now ?? Date.now)();
  }

  get advertised(): ControlAddress {
    const { address, port } = this.options.advertise;
    return { address: this.#movedTo ?? address, port: port || this.listener.port };
  }

  move(address: string): void {
    this.#movedTo = address;
  }

  get identity(): NodeIdentity {
    return this.#identity;
  }

  get cluster(): ClusterObject {
    return clusterOf(this.replica.state);
  }

  get secrets(): ClusterSecrets {
    return secretsOf(this.replica.state);
  }

  get ca(): CaState {
    const stored = this.secrets.ca;
    const state = stored === this.#ca?.stored ? this.#ca?.state : parseCaState(stored);
    assert(state !== undefined, 'the CA state is valid');
    this.#ca = { stored, state };
    return state;
  }

  /** PEM of all trusted root CAs. */
  get trust(): string {
    const { caPem } = this.#identity;
    if (this.replica.state.row('cluster', ONLY_ROW) === undefined) return caPem;
    return trustBundle(this.ca);
  }

  get credentials(): TlsCredentials {
    const { keyPem, certPem } = this.#identity;
    return { keyPem, certPem, caPem: this.trust };
  }

  /** Resolves when the command is committed and applied here. @throws SwarmError */
  propose(body: CommandBody | Transaction, actor?: Actor): Promise<{ readonly id: string }> {
    return this.#propose(body, actor, actor !== undefined);
  }

  /** Proposes in the name of the client whose request is being served. Work of Shoal's own must call `propose`. */
  proposeForCaller(body: CommandBody | Transaction): Promise<{ readonly id: string }> {
    const request = currentRequest();
    if (request !== undefined) request.isRecorded = true;
    return this.#propose(body, request?.actor, true);
  }

  async #propose(body: CommandBody | Transaction, actor: Actor | undefined, isForCaller: boolean) {
    const { store, onStatus, id: proposer } = this.replica;
    const isAllowed = () =>
      !store.needsMigration ||
      (store.format === 'previous' && mayForwardToPrevious(body, isForCaller));
    if (!isAllowed() && !(await waitUntil(isAllowed, onStatus, MIGRATION_MS_MAX)))
      throw changesPaused();
    const origin = actor && { by: actor.by, actor, proposer };
    return await this.leader.propose({ ...body, atMs: this.nowMs(), ...origin });
  }

  /** Applies to new connections only. */
  useIdentity(identity: NodeIdentity): void {
    this.#identity = identity;
    this.listener.setCertificate(identity.keyPem, identity.certPem, identity.caPem);
  }

  /** Starts to serve agents and joining nodes. The replicated state must be complete. */
  serve(services: Services, methods: Readonly<Record<string, ForwardMethod>>): void {
    this.#services = services;
    Object.assign(this.#methods, methods);
  }

  leaderLocation(): LeaderLocation | undefined {
    const { role, leaderReady } = this.replica.current;
    if (role === 'leader') return leaderReady ? { local: true } : undefined;
    const hint = this.leaderHint();
    return hint && { local: false, ...hint };
  }

  leaderHint(): LeaderHint | undefined {
    const { leader, members } = this.replica.current;
    const member = members.find(({ id }) => id === leader);
    if (member === undefined) return undefined;
    // Every forwarded request asks for this.
    const context = this.#contexts.getOrInsertComputed(member, () =>
      parseMemberContext(member.context),
    );
    if (context === undefined) return undefined;
    const stored = this.replica.state.row('node', context.nodeId)?.manager?.address;
    const address =
      parseHostPort(stored ?? '') ?? this.addressesOf(context.nodeId, context.address)[0];
    return address && { nodeId: context.nodeId, address };
  }

  /** Possible addresses of a manager, the most likely first. */
  addressesOf(nodeId: NodeId, known?: string): ControlAddress[] {
    const row = this.replica.state.row('node', nodeId);
    const port = parseHostPort(row?.manager?.address ?? known ?? '')?.port;
    const hint = this.options.addressHint?.(nodeId);
    const texts = [
      row?.manager?.address,
      known,
      hint === undefined || port === undefined
        ? undefined
        : formatHostPort({ address: hint, port }),
    ];
    return [...new Set(texts)].flatMap((text) => parseHostPort(text ?? '') ?? []);
  }

  /** Addresses of all managers, this one first. */
  managers(): ControlAddress[] {
    return [this.advertised, ...this.#peers().map(({ address }) => address)];
  }

  /** Tells a manager that it was removed from the group. Best effort: this only saves its agent some seconds. */
  notifyRemoved(member: Member): void {
    const { nodeId, address } = parseMemberContext(member.context) ?? {};
    if (nodeId === undefined) return;
    const [remote] = this.addressesOf(nodeId, address);
    if (remote === undefined) return;
    void this.#clients
      .of({ nodeId, address: remote })
      .call('raft.removed', { raftId: member.id }, { timeoutMs: NOTIFY_MS_MAX });
  }

  /** Returns the state of this manager's log, to compare managers before a recovery. */
  raftReport() {
    const { id, term, role, leader, commitIndex, appliedIndex, lastIndex, lastTerm, members } =
      this.replica.status;
    return {
      nodeId: this.nodeId,
      address: formatHostPort(this.advertised),
      raftId: id,
      role,
      term,
      /** 0 if unknown. */
      leader,
      lastIndex,
      lastTerm,
      commitIndex,
      appliedIndex,
      version: this.replica.state.version,
      members: members.map(({ id: raftId, voter, context }) => ({
        raftId,
        voter,
        ...parseMemberContext(context),
      })),
    };
  }

  /** `raftReport` of each other manager, or `{ nodeId, unreachable: reason }`. */
  async peerReports(timeoutMs: number): Promise<readonly unknown[]> {
    return (await this.#callPeers('raft.holds', {}, timeoutMs)).map((outcome) => {
      if (outcome.kind === 'result') return outcome.result;
      const unreachable = outcome.kind === 'unanswered' ? outcome.reason : outcome.kind;
      return { nodeId: outcome.nodeId, unreachable };
    });
  }

  /** Resolves to the result of another manager's method, or to `undefined` if there is none. */
  async callManager(nodeId: NodeId, method: string, params: object, timeoutMs: number) {
    const peer = this.#peers().find((one) => one.nodeId === nodeId);
    const outcome = peer && (await this.#clients.of(peer).call(method, params, { timeoutMs }));
    return outcome?.kind === 'result' ? outcome.result : undefined;
  }

  /** Resolves to whether a new connection to another manager succeeds. */
  async probe(nodeId: NodeId): Promise<boolean> {
    const remote = this.#likelyAddressOf(nodeId);
    if (remote === undefined) return false;
    const { credentials } = this;
    const signal = AbortSignal.timeout(PROBE_MS_MAX);
    try {
      discardStream(await connectManager({ nodeId, remote, alpn: ALPN_CA, credentials, signal }));
      return true;
    } catch {
      return false;
    }
  }

  #callPeers(method: string, params: object, timeoutMs: number) {
    return Promise.all(
      this.#peers().map(async (peer) => ({
        nodeId: peer.nodeId,
        ...(await this.#clients.of(peer).call(method, params, { timeoutMs })),
      })),
    );
  }

  /**
   * Joins the raft group; resolves when the replicated state has arrived.
   * @param remotes Returns the addresses to try, which may change meanwhile.
   * @throws SwarmError a refusal; `SWARM_NO_MANAGER` when cancelled.
   */
  async join(remotes: () => readonly ControlAddress[], signal: AbortSignal): Promise<void> {
    const joining = requestJoin({
      request: {
        raftId: this.member.raftId,
        featureLevel: PROTOCOL_VERSION,
        address: formatHostPort(this.advertised),
      },
      remotes,
      credentials: () => this.credentials,
      log: this.log,
      signal,
    });
    this.#joining = joining.catch(() => {});
    const era = eraSchema.safeParse(await joining).data?.era ?? 0;
    this.member = { ...this.member, era };
    await writeMember(this.options.dataDir, this.member);
    // A member that was removed again meanwhile never catches up. Its agent finds that out once the manager runs.
    const hasState = () => this.replica.state.row('cluster', ONLY_ROW) !== undefined;
    const untilMs = performance.now() + JOINED_READ_MS_MAX;
    const isOver = () => signal.aborted || (hasState() && performance.now() > untilMs);
    while (!(await this.replica.catchUp()) && !isOver()) await delay(10);
    if (!hasState()) throw joinCancelled();
  }

  /** Runs on the leader, and adds another manager to the raft group. */
  async #onJoin(params: unknown, from: NodeId): Promise<unknown> {
    const request = joinSchema.safeParse(params).data;
    if (request === undefined)
      throw invalidRequest('a join request needs the raft id and the address of the manager');
    const { raft, status, state } = this.replica;
    if (status.role !== 'leader') throw new NotLeader(this.leaderHint());
    await raft.read();
    const node = state.row('node', from);
    if (node === undefined || node.spec.role !== 'manager')
      throw invalidRequest('the node does not have the role of manager');
    if (generationOf(request) !== 'current') {
      const { hostname } = node.description;
      throw invalidRequest(
        `${hostname} runs an older release than the managers: run 'shoal node upgrade ${hostname}'`,
      );
    }
    const { raftId, address } = request;
    const context = formatMemberContext({ nodeId: from, address });
    for (const member of raft.status().members)
      if (member.id !== raftId && parseMemberContext(member.context)?.nodeId === from)
        await raft.changeMembers({ kind: 'remove', id: member.id });
    await raft.addVoter(raftId as (typeof status)['id'], context, {
      timeoutMs: JOIN_CATCH_UP_MS_MAX,
    });
    await this.propose({
      kind: 'node_role',
      nodeId: from,
      role: 'manager',
      manager: { raftId, address },
    });
    this.log.info({ node: from, raftId, address }, 'manager joined the group');
    return { era: this.member.era };
  }

  async close(): Promise<void> {
    this.leader.close();
    await this.replica.close();
    this.stateChecks.close();
    this.#clients.close();
    this.#server.close();
    await this.listener.close();
  }

  /** The other members of the group that have a known address. */
  #peers(): readonly LeaderHint[] {
    return this.replica.status.members.flatMap((member) => {
      const { nodeId, address: known } = parseMemberContext(member.context) ?? {};
      if (nodeId === undefined || nodeId === this.nodeId) return [];
      const [address] = this.addressesOf(nodeId, known);
      return address === undefined ? [] : [{ nodeId, address }];
    });
  }

  #accept(socket: TLSSocket, remoteAddress: string): void {
    const { alpnProtocol } = socket;
    if (alpnProtocol === ALPN_CA || alpnProtocol === ALPN_DISPATCH) {
      const handler = alpnProtocol === ALPN_CA ? this.#services?.onCa : this.#services?.onDispatch;
      if (handler === undefined) discardStream(socket);
      else handler(socket, remoteAddress);
      return;
    }
    const peer = this.managerAuthorizer.authorize(socket, remoteAddress, 'manager');
    if (peer === undefined) discardStream(socket);
    else if (alpnProtocol === ALPN_FORWARD) this.#server.accept(socket, peer.nodeId);
    else {
      const member = this.replica.status.members.find(
        ({ context }) => parseMemberContext(context)?.nodeId === peer.nodeId,
      );
      const isSnapshot = [ALPN_RAFT_SNAPSHOT, OLD_RAFT_PROTOCOLS.snapshot].includes(
        `${alpnProtocol}`,
      );
      const purpose = isSnapshot ? 'snapshot' : 'log';
      if (this.#admits(socket, purpose, member?.id))
        this.replica.raft.accept(socket, purpose, member?.id);
    }
  }

  /** Closes a Raft connection with a manager that cannot read this manager's log. */
  #admits(socket: TLSSocket, purpose: RaftPurpose, raftId: RaftId | undefined): boolean {
    if (
      socket.alpnProtocol === RAFT_PROTOCOLS[purpose] ||
      this.replica.migration.admit(socket, raftId)
    )
      return true;
    discardStream(socket);
    return false;
  }

  /** Raft tries all addresses of a manager, so other connections use the one at which it has succeeded. */
  #likelyAddressOf(nodeId: NodeId): ControlAddress | undefined {
    const addresses = this.addressesOf(nodeId);
    const dialled = this.#dialledAt.get(nodeId);
    return addresses.find(({ address }) => address === dialled?.address) ?? addresses[0];
  }

  async #dialForward(nodeId: NodeId, known: ControlAddress, signal: AbortSignal) {
    const remote = this.#likelyAddressOf(nodeId) ?? known;
    const { credentials } = this;
    try {
      return await connectManager({ nodeId, remote, alpn: ALPN_FORWARD, credentials, signal });
    } catch (error) {
      this.#dialledAt.delete(nodeId);
      if (this.leaderHint()?.nodeId === nodeId) this.replica.raft.retestLeaderDial();
      throw error;
    }
  }

  async #dialRaft(
    nodeId: NodeId,
    known: string,
    purpose: RaftPurpose,
    signal: AbortSignal,
    raftId: RaftId,
  ): Promise<TLSSocket> {
    const addresses = this.addressesOf(nodeId, known);
    const failures = this.#failedDials.get(nodeId) ?? 0;
    const remote = addresses[failures % Math.max(1, addresses.length)];
    if (remote === undefined) throw new Error(`the address of manager ${nodeId} is unknown`);
    const protocols = { alpn: RAFT_PROTOCOLS[purpose], fallbackAlpn: OLD_RAFT_PROTOCOLS[purpose] };
    try {
      const { credentials } = this;
      const socket = await connectManager({ nodeId, remote, ...protocols, credentials, signal });
      if (!this.#admits(socket, purpose, raftId))
        throw new Error('the manager runs an older release');
      this.#dialledAt.set(nodeId, remote);
      return socket;
    } catch (error) {
      this.#dialledAt.delete(nodeId);
      this.#failedDials.set(nodeId, failures + 1);
      throw error;
    }
  }
}

const unknownCommand = () =>
  new SwarmError(
    { code: 'SWARM_UNSUPPORTED' },
    'the leader does not support this change: upgrade Shoal on all managers',
  );
