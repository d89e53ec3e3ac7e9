import { DamagedFileError } from '../../base/damaged-file.ts';
import { formatHostPort, type HostPort } from '../../base/host-port.ts';
import { removeTemporaries } from '../../base/io/durable-files.ts';
import {
  type ControlAddress,
  createManager,
  forceNewGroup,
  forgetSwarm,
  hasStore,
  identityPath,
  joinManagers,
  type KeyStore,
  loadedBy,
  loadIdentity,
  type Manager,
  type ManagerCreation,
  type ManagerOptions,
  type NodeIdentity,
  type NodeRegistration,
  openManager,
  openVault,
  parseSnapshotFile,
  RaftStorageError,
  readSnapshotSettings,
  recoverIdentity,
  removeState,
  removeVault,
  reopenVault,
  restoreGroup,
  salvageSnapshotFile,
  savedBy,
  saveIdentity,
  setStoreAside,
  settleRecovered,
  storedEra,
} from '../../control/index.ts';
import { SwarmError } from '../../model/swarm-error.ts';
import type { Log } from '../host/log.ts';
import { STATE_FILE } from '../host/state-file.ts';

export interface LocalManagerOptions
  extends Pick<ManagerOptions, 'dataDir' | 'onFatal' | 'addressHint' | 'pinImage' | 'features'> {
  readonly log: Log;
}

type ManagerAddresses = Pick<ManagerOptions, 'listen' | 'advertise'>;

/** The manager on this node, if any, and the keys that encrypt its log. */
export class LocalManager {
  readonly #options: LocalManagerOptions;
  readonly #listeners = new Set<(manager: Manager) => void>();
  #vault: KeyStore | undefined;
  #unlockKey: string | undefined;
  #manager: Manager | undefined;
  /** Whether this agent has run a manager on the store that is in the data folder. */
  #hasOpenedStore = false;

  constructor(options: LocalManagerOptions) {
    this.#options = options;
  }

  get manager(): Manager | undefined {
    return this.#manager;
  }

  /** Calls `listener` with the current manager, if any, and with each later one. */
  onManager(listener: (manager: Manager) => void): void {
    this.#listeners.add(listener);
    if (this.#manager !== undefined) listener(this.#manager);
  }

  #setManager(manager: Manager): void {
    this.#manager = manager;
    // A recovery reopens the store, and could not unlock the keys again. The unlock key may change until then.
    this.#vault = manager.group.vault;
    this.#unlockKey = undefined;
    this.#hasOpenedStore = true;
    for (const listener of this.#listeners) listener(manager);
  }

  /** The address by which this node connects to its own manager. */
  address(listen: HostPort): ControlAddress | undefined {
    if (this.#manager === undefined) return undefined;
    return { ...listen, port: this.#manager.group.listener.port };
  }

  /** Options for saving the node's private key, which is encrypted like the log on a manager. */
  saveOptions(): ReturnType<typeof savedBy> {
    return this.#manager === undefined ? {} : savedBy(this.#manager.group.vault);
  }

  /** Whether the log's keys are encrypted with an unlock key. */
  async isLocked(): Promise<boolean> {
    this.#vault = await reopenVault(this.#options.dataDir);
    return this.#vault.locked;
  }

  /** @throws SwarmError SWARM_UNLOCK_KEY_REFUSED, SWARM_NOT_LOCKED */
  unlock(key: string): void {
    if (this.#vault?.locked !== true)
      throw new SwarmError({ code: 'SWARM_NOT_LOCKED' }, 'swarm is not locked');
    try {
      this.#vault.unlock(key);
      this.#unlockKey = key;
    } catch (error) {
      if (!(error instanceof RaftStorageError) || error.code !== 'RAFT_STORAGE_KEY') throw error;
      throw new SwarmError(
        { code: 'SWARM_UNLOCK_KEY_REFUSED' },
        'wrong unlock key: docker swarm unlock-key prints the right one on another manager',
      );
    }
  }

  /** Loads the identity of a member of a swarm; that of a manager after `isLocked`. @throws DamagedFileError */
  async loadIdentity(): Promise<NodeIdentity> {
    const { dataDir } = this.#options;
    // A copy that a crash has left may have the key from before autolock, in plain text.
    await removeTemporaries(identityPath(dataDir));
    const loaded = await loadIdentity(dataDir, loadedBy(this.#vault));
    if (loaded === undefined || 'locked' in loaded)
      throw new DamagedFileError(identityPath(dataDir), loaded ? 'damaged' : 'missing');
    return loaded;
  }

  /** Clears the data folder for another swarm. Only a store that this agent has opened is deleted. */
  async forget(): Promise<void> {
    const { dataDir } = this.#options;
    if (!this.#hasOpenedStore && hasStore(dataDir)) await this.#setAside();
    await forgetSwarm(dataDir);
    this.#reset();
  }

  async #setAside(): Promise<void> {
    const { dataDir, log } = this.#options;
    log.warn({ folder: await setStoreAside(dataDir, [STATE_FILE]) }, 'manager state moved aside');
  }

  #reset(): void {
    this.#vault = undefined;
    this.#unlockKey = undefined;
    this.#hasOpenedStore = false;
  }

  /** The state in the store as a snapshot file. The manager must be closed. */
  async salvage(): Promise<Uint8Array> {
    const { dataDir, log } = this.#options;
    this.#vault ??= await reopenVault(dataDir);
    return salvageSnapshotFile(dataDir, this.#vault, log);
  }

  async create(
    addresses: ManagerAddresses,
    creation: Omit<ManagerCreation, keyof ManagerOptions>,
  ): Promise<NodeIdentity> {
    const { manager, identity } = await createManager({
      ...this.#managerOptions(addresses),
      ...creation,
    });
    this.#setManager(manager);
    return identity;
  }

  async open(addresses: ManagerAddresses, identity: NodeIdentity): Promise<void> {
    this.#vault ??= await openVault(this.#options.dataDir);
    const opened = await openManager({
      ...this.#managerOptions(addresses),
      identity,
      vault: this.#vault,
      unlockKey: this.#unlockKey,
    });
    this.#setManager(opened.manager);
  }

  async join(
    addresses: ManagerAddresses,
    identity: NodeIdentity,
    remotes: () => readonly ControlAddress[],
    signal: AbortSignal,
  ): Promise<void> {
    const options = this.#managerOptions(addresses);
    this.#setManager(await joinManagers({ ...options, identity, remotes, signal }));
  }

  /**
   * Stops the manager and deletes its state.
   * @param isUnique The state may hold changes that no other manager has: it is moved aside instead.
   */
  async end(identity: NodeIdentity, isUnique: boolean): Promise<void> {
    await this.close();
    if (isUnique) await this.#setAside();
    this.#reset();
    await saveIdentity(this.#options.dataDir, identity);
    await removeState(this.#options.dataDir);
    await removeVault(this.#options.dataDir);
  }

  async close(): Promise<void> {
    const manager = this.#manager;
    this.#manager = undefined;
    await manager?.close();
  }

  /**
   * Creates a raft group with this node as its only member from the local log. The manager must be closed.
   */
  async forceNew(
    addresses: ManagerAddresses,
    identity: NodeIdentity,
    registration: NodeRegistration,
  ): Promise<NodeIdentity> {
    const { dataDir, log } = this.#options;
    this.#vault ??= await openVault(dataDir);
    await forceNewGroup({
      dataDir,
      log,
      vault: this.#vault,
      nodeId: identity.nodeId,
      advertise: addresses.advertise,
    });
    return this.#openRecovered(addresses, identity, registration);
  }

  /**
   * Creates a raft group with this node as its only member from a snapshot. The manager must be closed.
   * @param identity The node's identity, if any. Reused only if it belongs to the snapshot's swarm.
   */
  async restore(
    bytes: Uint8Array,
    addresses: ManagerAddresses,
    identity: NodeIdentity | undefined,
    registration: NodeRegistration,
  ): Promise<NodeIdentity> {
    const { dataDir, log } = this.#options;
    const file = parseSnapshotFile(bytes);
    const own = identity?.clusterId === file.head.clusterId ? identity : undefined;
    const era = await storedEra(dataDir);
    const used = own ?? (await recoverIdentity(file, Date.now()));
    if (own === undefined) await this.forget();
    else await removeState(dataDir);
    // With autolock, the new keys are encrypted before they first reach the disk.
    this.#vault ??= await openVault(dataDir, readSnapshotSettings(file).unlockKey);
    await saveIdentity(dataDir, used, savedBy(this.#vault));
    const { advertise } = addresses;
    const group = { dataDir, log, vault: this.#vault, nodeId: used.nodeId, advertise };
    await restoreGroup(group, file, era);
    return this.#openRecovered(addresses, used, registration);
  }

  async #openRecovered(
    addresses: ManagerAddresses,
    identity: NodeIdentity,
    registration: NodeRegistration,
  ): Promise<NodeIdentity> {
    await this.open(addresses, identity);
    const manager = this.manager;
    if (manager === undefined) return identity;
    const { raftId } = manager.group.member;
    const address = formatHostPort(manager.group.advertised);
    await settleRecovered(manager.group, { raftId, address }, registration);
    return identity;
  }

  #managerOptions({ listen, advertise }: ManagerAddresses): ManagerOptions {
    const log = this.#options.log.child({ part: 'control' });
    return { ...this.#options, listen, advertise, log };
  }
}
