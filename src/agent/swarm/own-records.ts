import {
  closeSync,
  constants,
  fstatSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import * as z from 'zod';
import { dropOldest } from '../../base/collections.ts';
import { errorMessage } from '../../base/error.ts';
import type { Logger } from '../../base/logger.ts';
import type { Assignments } from '../../control/index.ts';
import {
  decodeEndpointRecord,
  type EndpointRecord,
  encodeEndpointRecord,
  endpointStateOf,
} from '../../dataplane/overlay/index.ts';
import type { Records } from '../../gossip/index.ts';
import { localIdOf } from '../../model/endpoint-grants.ts';
import { hostPortLinkId, isHostPortLink } from '../../model/host-port-subnet.ts';
import { compareTaskStates } from '../../model/service-model.ts';

/** Interval of the checks whether inherited endpoints still exist. */
const SWEEP_INTERVAL_MS = 2000;
const RELEASED_ROWS_MAX = 1024;

type AttachmentRow = Assignments['attachments'][number];

const fileSchema = z.object({
  schema: z.literal(1),
  netns: z.string().optional(),
  netnsId: z.string(),
  record: z.looseObject({}),
});

export interface OwnEndpoint {
  /** The path of the network namespace, or `undefined` for the host's. */
  readonly netns?: string | undefined;
  readonly netnsId: string;
  readonly record: EndpointRecord;
}

export interface OwnRecordsOptions {
  readonly dataDir: string;
  readonly records: Pick<Records, 'publish'>;
  readonly log: Logger;
  /** Identity of the namespace that is at this path now; `undefined` if there is none. */
  identityOf(netns: string | undefined): string | undefined;
  isIngress(networkId: string): boolean;
  topicOf(networkId: string, serviceId: string | undefined): string;
  /** `undefined` until a manager has sent them. */
  confirmedAssignments(): Pick<Assignments, 'attachments' | 'tasks'> | undefined;
}

/**
 * Publishes the endpoint records of this node, and saves them for the next agent.
 *
 * The first records of a new agent replace all those of the previous one on other nodes, while adopting tasks
 * takes a while, or waits for a container engine. So the agent starts with the saved records, and keeps each
 * until its endpoint is attached again or has gone. Files are not synced: no endpoint outlives its host.
 */
export class OwnRecords {
  readonly #options: OwnRecordsOptions;
  readonly #folder: string;
  /** Endpoints of the previous agent that this one has not attached yet. */
  readonly #inherited = new Map<string, OwnEndpoint>();
  readonly #attached = new Map<string, OwnEndpoint>();
  readonly #published = new Map<string, EndpointRecord>();
  /** The gossip topic of each published record. */
  readonly #topics = new Map<string, string>();
  /** The managers' rows, by the ids of the endpoints. */
  #granted = new Map<string, AttachmentRow>();
  /**
   * Rows that the managers released while they had no record. A slow node can still finish attaching one, and without
   * its grant other nodes would report the record as forged.
   */
  readonly #released = new Map<string, AttachmentRow>();
  #sweeper: NodeJS.Timeout | undefined;
  #isClosed = false;

  constructor(options: OwnRecordsOptions) {
    this.#options = options;
    this.#folder = join(options.dataDir, 'endpoints');
  }

  get inherited(): ReadonlyMap<string, OwnEndpoint> {
    return this.#inherited;
  }

  /** Returns the attached and the inherited endpoints by their ids. */
  list(): [string, OwnEndpoint][] {
    return [...this.#attached, ...this.#inherited];
  }

  /** Publishes the saved records. Call in the event loop turn in which gossip admits its first peers. */
  restore(networkIds: ReadonlySet<string>, vtepAddress: string): void {
    for (const id of this.#onDisk(() => readdirSync(this.#folder)) ?? []) {
      const endpoint = this.#read(id);
      if (!endpoint || !networkIds.has(endpoint.record.networkId) || !this.#exists(endpoint)) {
        this.#delete(id);
        continue;
      }
      const { record } = endpoint;
      const state = endpointStateOf(record, 'restarting');
      this.#inherited.set(id, endpoint);
      this.#send(id, { ...record, vtepAddress, state });
    }
    this.#sweeper = setInterval(() => this.sweep(), SWEEP_INTERVAL_MS).unref();
  }

  publish(id: string, endpoint: OwnEndpoint): void {
    if (this.#isClosed) return;
    this.#inherited.delete(id);
    this.#attached.set(id, endpoint);
    this.#send(id, endpoint.record);
    this.#onDisk(() =>
      overwrite(join(this.#folder, id), JSON.stringify({ schema: 1, ...endpoint })),
    );
  }

  /** Publishes the records whose grants have changed. A record keeps its last grant until it is withdrawn. */
  setGrants(attachments: Assignments['attachments']): void {
    const before = this.#granted;
    this.#granted = new Map(attachments.map((row) => [localIdOf(row), row]));
    for (const [id, record] of this.#isClosed ? [] : this.#published) {
      const [former, current] = [before.get(id), this.#granted.get(id)];
      if (current === undefined && former !== undefined) this.#granted.set(id, former);
      else if (current?.grant !== former?.grant) this.#send(id, record);
    }
    for (const [id, row] of before)
      if (!this.#granted.has(id)) dropOldest(this.#released.set(id, row), RELEASED_ROWS_MAX);
  }

  /** Moves the records whose service has changed its site. */
  updateTopics(): void {
    for (const [id, record] of this.#isClosed ? [] : this.#published)
      if (this.#topics.get(id) !== this.#topicOf(record)) this.#send(id, record);
  }

  /** Publishes all records with a new address. The saved ones get it in `restore`. */
  move(vtepAddress: string): void {
    for (const [id, record] of this.#published) this.#send(id, { ...record, vtepAddress });
  }

  withdraw(networkId: string, id: string): void {
    if (this.#isClosed) return;
    const { record } = this.#attached.get(id) ?? this.#inherited.get(id) ?? {};
    this.#inherited.delete(id);
    this.#attached.delete(id);
    const mayWait = this.#isUnused(this.#published.get(id));
    this.#published.delete(id);
    if (record === undefined || !isHostPortLink(record))
      this.#options.records.publish(this.#topics.get(id) ?? networkId, id, undefined, mayWait);
    this.#topics.delete(id);
    this.#delete(id);
  }

  /** Withdraws the inherited records of a task that has ended. */
  withdrawTask(taskId: string): void {
    for (const [id, { record }] of this.#inherited)
      if (record.service?.taskId === taskId) this.withdraw(record.networkId, id);
  }

  /** Withdraws inherited records whose namespace is gone, or that the managers no longer assign. */
  sweep(): void {
    if (this.#inherited.size === 0) clearInterval(this.#sweeper);
    const assignments = this.#options.confirmedAssignments();
    const assigned = assignments && assignedIds(assignments);
    for (const [id, endpoint] of this.#inherited)
      if (
        (assigned?.has(id) === false && !isContainerLink(endpoint.record)) ||
        !this.#exists(endpoint)
      )
        this.withdraw(endpoint.record.networkId, id);
  }

  /**
   * Ignores further changes: the records stay published while the agent closes its attachments.
   *
   * @param forget Deletes the saved records.
   */
  close(forget: boolean): void {
    this.#isClosed = true;
    clearInterval(this.#sweeper);
    if (forget) this.#onDisk(() => rmSync(this.#folder, { recursive: true }));
  }

  #send(id: string, record: EndpointRecord): void {
    // Such a link is saved for the next agent, but means nothing to other nodes.
    if (isHostPortLink(record)) return;
    const mayWait =
      !this.#published.has(id) && record.state === 'starting' && this.#isUnused(record);
    this.#published.set(id, record);
    const value = encodeEndpointRecord(this.#withGrant(id, record));
    const [former, topic] = [this.#topics.get(id), this.#topicOf(record)];
    this.#topics.set(id, topic);
    this.#options.records.publish(topic, id, value, mayWait);
    if (former !== undefined && former !== topic)
      this.#options.records.publish(former, id, undefined);
  }

  #topicOf({ networkId, service }: EndpointRecord): string {
    return this.#options.topicOf(networkId, service?.id);
  }

  #withGrant(id: string, record: EndpointRecord): EndpointRecord {
    const row = this.#granted.get(id) ?? this.#released.get(id);
    if (row?.grant === undefined) return record;
    this.#granted.set(id, row);
    // An attachment that was requested again after a restore has a new creation time.
    const { createdAtMs } = row.id === id ? record : row;
    return { ...record, createdAtMs: Math.floor(createdAtMs), grant: row.grant };
  }

  /**
   * Every node has the records of the ingress network, where a task that is not ready neither sends nor gets new flows.
   * So its first record and its withdrawal can share a later message.
   */
  #isUnused(record: EndpointRecord | undefined): boolean {
    const { state = 'ready', networkId = '' } = record ?? {};
    return state !== 'ready' && this.#options.isIngress(networkId);
  }

  #exists({ netns, netnsId }: OwnEndpoint): boolean {
    return this.#options.identityOf(netns) === netnsId;
  }

  /** `undefined` if the file is damaged, as after a power failure. */
  #read(id: string): OwnEndpoint | undefined {
    if (!/^[0-9a-z]{1,64}$/.test(id)) return undefined;
    try {
      const file = fileSchema.parse(JSON.parse(readFileSync(join(this.#folder, id), 'utf8')));
      const record = decodeEndpointRecord(Buffer.from(JSON.stringify(file.record)));
      if (record !== undefined) return { ...file, record };
    } catch {
      // The warning below covers this case.
    }
    this.#options.log.warn({ path: join(this.#folder, id) }, 'saved endpoint is corrupt: ignored');
    return undefined;
  }

  #delete(id: string): void {
    this.#onDisk(() => rmSync(join(this.#folder, id), { force: true }));
  }

  /** A failure only interrupts the endpoint at the next restart. */
  #onDisk<Result>(operation: () => Result): Result | undefined {
    try {
      mkdirSync(this.#folder, { recursive: true, mode: 0o700 });
      return operation();
    } catch (error) {
      this.#options.log.warn({ error: errorMessage(error) }, 'endpoint records not saved');
      return undefined;
    }
  }
}

/**
 * Pads with spaces: replacing or truncating a file makes ext4 write it to disk at once. A record is smaller than a page,
 * so a process that is killed has written all of it or nothing.
 */
function overwrite(path: string, json: string): void {
  const fd = openSync(path, constants.O_WRONLY | constants.O_CREAT, 0o600);
  try {
    writeFileSync(fd, json + ' '.repeat(Math.max(0, fstatSync(fd).size - Buffer.byteLength(json))));
  } finally {
    closeSync(fd);
  }
}

/** The managers know nothing of a standalone container's ports. */
const isContainerLink = (record: EndpointRecord) =>
  isHostPortLink(record) && record.service === undefined;

function assignedIds({
  attachments,
  tasks,
}: Pick<Assignments, 'attachments' | 'tasks'>): Set<string> {
  const wanted = tasks.filter(
    ({ desiredState }) => compareTaskStates(desiredState, 'shutdown') < 0,
  );
  return new Set([
    ...attachments.map(localIdOf),
    ...tasks.map(({ id }) => hostPortLinkId(id)),
    ...wanted.flatMap(({ networks }) => networks.map(({ attachmentId }) => attachmentId)),
  ]);
}
