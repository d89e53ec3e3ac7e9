import { LocalVolumes } from '../../../src/features/volumes/storage/local-volumes.ts';
import {
  Marks,
  type StoredCopy,
  type StoredMark,
} from '../../../src/features/volumes/storage/marks.ts';
import type { StoredVolume } from '../../../src/features/volumes/storage/stores.ts';
import { listData, toMounting } from '../../../src/model/pins.ts';
import type { TaskObject } from '../../../src/model/service-model.ts';
import type { TaskId } from '../../../src/model/swarm-model.ts';

/** One copy of a volume. Each write adds a row with a number of its own. */
export interface Copy {
  rows: readonly number[];
  mark?: StoredMark | undefined;
}

export interface Container {
  readonly task: TaskObject;
  readonly volume: string;
  /** The node whose agent created the container. */
  readonly owner: string;
  state: 'prepared' | 'running' | 'exited';
}

export const volumeOf = (task: TaskObject) => listData(toMounting(task), task.slot)[0];

/** A disk and a container engine, which outlive the installations of the agent. */
export class Host {
  readonly name: string;
  readonly copies = new Map<string, Copy>();
  readonly containers = new Map<TaskId, Container>();
  /** The volumes whose disk is not mounted. */
  readonly unmounted = new Map<string, Copy>();

  constructor(name: string) {
    this.name = name;
  }

  listCopies(): Copy[] {
    return [...this.copies.values(), ...this.unmounted.values()];
  }

  listWriters(volume: string): Container[] {
    return [...this.containers.values()].filter(
      (one) => one.volume === volume && one.state === 'running',
    );
  }

  /** Returns the product's view of this disk. */
  openVolumes(findTasks: (volume: string) => string[]): LocalVolumes {
    const describe = (name: string): StoredVolume => ({
      name,
      folder: name,
      labels: {},
      isForeign: false,
      containers: this.listWriters(name).map(({ task: { id } }) => ({
        name: id,
        isWriter: true,
        taskId: id,
      })),
    });
    const store = {
      runtime: 'engine',
      list: async () => [...this.copies.keys()].map(describe),
      create: async (name: string) => name,
      remove: async (name: string) => void this.copies.delete(name),
    } as const;
    const recorded = new Set<string>();
    const disks = {
      record: async ({ name }: { readonly name: string }) => void recorded.add(name),
      listDeleted: async () =>
        [...recorded]
          .filter((name) => !this.copies.get(name)?.rows.length && !this.unmounted.has(name))
          .map((name) => ({ name, runtime: store.runtime })),
    };
    return new LocalVolumes(
      { stores: () => [store], findTasks: ({ name }) => findTasks(name), disks },
      new MemoryMarks(this.copies),
    );
  }
}

class MemoryMarks extends Marks {
  readonly #copies: Host['copies'];

  constructor(copies: Host['copies']) {
    super();
    this.#copies = copies;
  }

  override async read({ folder }: { folder: string }): Promise<StoredCopy> {
    const copy = this.#copies.get(folder);
    if (copy === undefined) return { mark: 'unreadable', isEmpty: false };
    return { mark: copy.mark, isEmpty: copy.rows.length === 0 };
  }

  override async write(folder: string, mark: StoredMark): Promise<void> {
    const copy = this.#copies.get(folder);
    if (copy !== undefined) copy.mark = mark;
  }
}
