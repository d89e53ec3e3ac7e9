import type { TaskObject } from '../../../src/model/service-model.ts';
import type { TaskId } from '../../../src/model/swarm-model.ts';
import { type Container, type Copy, type Host, volumeOf } from './host.ts';

/** Knows the last write to each volume and of each replica from the processes that have run, without pins and marks. */
export class Checker {
  readonly counts: Record<string, number> = {};
  failure: string | undefined;
  /** The last write to a volume of each name, which a replica must find if that volume is new to it. */
  readonly #ofVolume = new Map<string, number | undefined>();
  /** The last write that each replica must find, on whichever volume. */
  readonly #ofReplica = new Map<string, number | undefined>();
  /** The same for each replica and volume. A user's choice can make two replicas mean different data by one name. */
  readonly #ofMount = new Map<string, number | undefined>();
  /** These mounts stay pinned to this host, although the user has chosen a copy on another for a different replica. */
  readonly #forks = new Map<string, string>();
  /** The tasks that have started since the last restore of a snapshot and the last choice, with their replicas. */
  readonly #current = new Map<TaskId, string>();
  /** The user has given these tasks up. Their nodes may be cut off, and still run them. */
  readonly #abandoned = new Set<TaskId>();
  /** The tasks that were assigned before the last restore. */
  readonly #former = new Set<TaskId>();
  /** The mounts on which a replica has started according to the store, and according to the snapshot. */
  #started = new Set<string>();
  #startedAtSave = new Set<string>();
  readonly #chosenSinceSave = new Set<string>();
  /** The pairs of service ids that the user has deployed from one file. */
  readonly #sharers = new Set<string>();
  /** The volume of each replica's last write. */
  readonly #lastVolume = new Map<string, string>();
  #hasRestored = false;
  readonly #trace: (line: string) => void;
  #rows = 0;

  constructor(trace: (line: string) => void) {
    this.#trace = trace;
  }

  count(event: string): void {
    this.counts[event] = (this.counts[event] ?? 0) + 1;
  }

  fail(failure: string): void {
    this.#trace(failure);
    this.failure ??= failure;
  }

  onStart(host: Host, container: Container): void {
    const { task, volume } = container;
    const copy = host.copies.get(volume);
    const place = `${nameReplica(task)} (${task.id}) on ${volume} of ${host.name}`;
    this.#trace(`start of ${place}: ${JSON.stringify(copy)}`);
    for (const { task: other } of host.listWriters(volume)) {
      if (this.#sharers.has(`${task.serviceId} ${other.serviceId}`)) this.count('shared start');
      else if (other !== task) this.fail(`${place} starts beside another writer`);
    }
    if (this.#abandoned.has(task.id)) return;
    const replica = nameReplica(task);
    if ((this.#lastVolume.get(replica) ?? volume) !== volume) {
      this.#ofReplica.delete(replica);
      this.count('start on another volume');
    }
    if (!this.hasLastRow(replica, volume, copy) || !this.hasOwnLastRow(replica, copy))
      this.fail(`${place} starts without the last write`);
    if (!this.#former.has(task.id)) this.#current.set(task.id, replica);
    this.#started.add(`${replica} ${volume}`);
    if (copy?.rows.length) this.count('starts on data');
    this.write(host, container);
  }

  write(host: Host, { task, volume }: Container): void {
    const copy = host.copies.get(volume);
    if (copy === undefined) return;
    copy.rows = [...copy.rows, ++this.#rows];
    if (this.#abandoned.has(task.id)) return;
    if (this.#current.has(task.id)) this.#ofVolume.set(volume, this.#rows);
    for (const [mount, row] of this.#ofMount) {
      const isOnItsSide = (this.#forks.get(mount) ?? host.name) === host.name;
      if (isOnItsSide && row !== undefined && copy.rows.includes(row))
        this.#ofMount.set(mount, this.#rows);
    }
    this.#ofMount.set(`${nameReplica(task)} ${volume}`, this.#rows);
    if (!this.#current.has(task.id)) return;
    this.#ofReplica.set(nameReplica(task), this.#rows);
    this.#lastVolume.set(nameReplica(task), volume);
  }

  /** A service that is created may start without the writes of which no copy is left. Existing services may not. */
  onCreated(service: string, copies: readonly Copy[]): void {
    const isGone = (row: number | undefined) => !copies.some((copy) => has(copy, row));
    for (const [volume, row] of this.#ofVolume) if (isGone(row)) this.#ofVolume.delete(volume);
    for (const rows of [this.#ofMount, this.#ofReplica])
      for (const [key, row] of rows)
        if (key.startsWith(`${service}.`) && isGone(row)) rows.set(key, undefined);
  }

  /**
   * The same holds for a volume that an update gives a service, if only removed services have written to it, or if a
   * restored snapshot is older than the replica's first start on it.
   */
  onUpdated(live: readonly string[], copies: readonly Copy[]): void {
    for (const [mount, row] of this.#ofMount) {
      const isForgotten = this.#hasRestored && !this.#started.has(mount);
      if (isForgotten && row !== undefined && !copies.some((copy) => has(copy, row)))
        this.#ofMount.delete(mount);
    }
    for (const [volume, row] of this.#ofVolume) {
      const isOfLiveService = [...this.#ofMount.keys()].some(
        (mount) =>
          mount.endsWith(` ${volume}`) && live.some((name) => mount.startsWith(`${name}.`)),
      );
      if (!isOfLiveService && !copies.some((copy) => has(copy, row))) this.#ofVolume.delete(volume);
    }
  }

  onSameFile(a: string, b: string): void {
    this.#sharers.add(`${a} ${b}`).add(`${b} ${a}`);
  }

  /** A deployment has given up a replica's data. No disk, mounted or not, may have its last write. */
  onReset(replica: string, volume: string, copies: readonly Copy[]): void {
    this.count('fresh start');
    const row = this.#ofMount.get(`${replica} ${volume}`);
    if (row !== undefined && copies.some((copy) => has(copy, row)))
      this.fail(`${replica} starts fresh on ${volume}, although its last write exists`);
    this.onChosen(replica, volume, undefined);
  }

  hasLastRow(replica: string, volume: string, copy: Copy | undefined): boolean {
    const mount = `${replica} ${volume}`;
    // After a user has forked a volume between two replicas, a third may join either at its last write.
    const isForkHead = ([other, row]: [string, number | undefined]) =>
      other.endsWith(` ${volume}`) && row !== undefined && has(copy, row);
    if (!this.#ofMount.has(mount) && [...this.#ofMount].some(isForkHead)) return true;
    return has(
      copy,
      this.#ofMount.has(mount) ? this.#ofMount.get(mount) : this.#ofVolume.get(volume),
    );
  }

  hasOwnLastRow(replica: string, copy: Copy | undefined): boolean {
    return has(copy, this.#ofReplica.get(replica));
  }

  /** A user has chosen the data with which a replica goes on. */
  onChosen(replica: string, volume: string, copy: Copy | undefined): void {
    const row = copy?.rows.at(-1);
    for (const mount of this.#ofMount.keys())
      if (mount.startsWith(`${replica} `)) this.#ofVolume.delete(mount.slice(replica.length + 1));
    for (const [id, owner] of this.#current) if (owner === replica) this.#current.delete(id);
    this.#ofVolume.set(volume, row);
    this.#lastVolume.set(replica, volume);
    this.#chosenSinceSave.add(volume);
    this.#ofReplica.set(replica, this.#hasRestored ? undefined : row);
    this.#ofMount.set(`${replica} ${volume}`, row);
  }

  /** A replica that has a pin stays where it is, so it need not find what others write to the copy that they were given. */
  onForked(replica: string, volume: string, hostname: string): void {
    const mount = `${replica} ${volume}`;
    this.#forks.set(mount, hostname);
    // One that has never run must still find what was written before the choice.
    if (!this.#ofMount.has(mount)) this.#ofMount.set(mount, this.#ofVolume.get(volume));
  }

  onPinChanged(replica: string): void {
    for (const mount of this.#forks.keys())
      if (mount.startsWith(`${replica} `)) this.#forks.delete(mount);
  }

  /** A replica without a pin, which a snapshot has lost, joins the data that the user has chosen for its volume. */
  forgetUnpinned(volume: string, pinned: readonly string[]): void {
    for (const mount of this.#ofMount.keys()) {
      const [replica = '', name] = mount.split(' ');
      if (name === volume && !pinned.includes(replica)) this.#ofMount.delete(mount);
    }
  }

  onSaved(): void {
    this.#chosenSinceSave.clear();
    this.#startedAtSave = new Set(this.#started);
  }

  /**
   * A snapshot has the former specs and choices, so the user goes back to the data that those name. A move is no choice.
   *
   * @param assigned The tasks that the nodes have, which the snapshot may lack.
   */
  onRestored(assigned: readonly TaskObject[]): void {
    this.#ofReplica.clear();
    this.#current.clear();
    this.#forks.clear();
    this.#started = new Set(this.#startedAtSave);
    this.#hasRestored = true;
    for (const task of assigned) this.#former.add(task.id);
    for (const task of assigned)
      if (this.#chosenSinceSave.has(volumeOf(task) ?? '')) this.abandon(task.id);
    for (const volume of this.#chosenSinceSave) {
      this.#ofVolume.delete(volume);
      for (const mount of this.#ofMount.keys())
        if (mount.endsWith(` ${volume}`)) this.#ofMount.delete(mount);
    }
  }

  abandon(id: TaskId): void {
    this.#abandoned.add(id);
  }
}

export const nameReplica = ({ serviceName, slot }: TaskObject) => `${serviceName}.${slot}`;

const has = (copy: Copy | undefined, row: number | undefined) =>
  row === undefined || copy?.rows.includes(row) === true;
