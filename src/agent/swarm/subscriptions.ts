import { performance } from 'node:perf_hooks';
import { setTimeout as delay } from 'node:timers/promises';
import type { Assignments } from '../../control/index.ts';
import type { Records } from '../../gossip/index.ts';
import { compareTaskStates } from '../../model/service-model.ts';
import type { Attachments } from '../network/attachments.ts';
import type { NodeAcknowledgements } from '../peers/acknowledgements.ts';
import { networkOfTopic, type SiteTopics } from './site-topics.ts';

/** Networks that one node takes part in. Must not exceed gossip's own limit of topics. */
const TOPICS_MAX = 500;
/** A subscription outlasts the last endpoint by one to two such periods: tasks are often replaced. */
const LINGER_MS = 60_000;
/** Timeout for the first exchange of a network's records. */
const JOIN_MS_MAX = 2000;
const JOIN_POLL_MS = 20;

export interface SubscriptionsOptions {
  readonly records: Pick<Records, 'topics' | 'subscribe' | 'unsubscribe' | 'version' | 'sync'>;
  readonly assignments: () => Pick<Assignments, 'networks' | 'attachments' | 'tasks'>;
  readonly siteTopics: Pick<SiteTopics, 'needed'>;
  readonly attachments: Pick<Attachments, 'list'>;
  readonly acknowledgements: Pick<NodeAcknowledgements, 'published' | 'peersOn'>;
  /** Called after idle subscriptions were ended. */
  readonly onExpired: () => void;
  readonly lingerMs?: number;
}

/**
 * Subscribes to the endpoint records of the networks that this node takes part in: the ingress network, and those
 * of its attachments and assigned tasks.
 */
export class Subscriptions {
  readonly #options: SubscriptionsOptions;
  /** The key is the topic. */
  readonly #joins = new Map<string, Promise<unknown>>();
  /** Subscriptions that were not needed in the current period. */
  #idle = new Set<string>();
  readonly #timer: NodeJS.Timeout;

  constructor(options: SubscriptionsOptions) {
    this.#options = options;
    this.#timer = setInterval(() => this.#expire(), options.lingerMs ?? LINGER_MS).unref();
  }

  /** Applies changed assignments and attachments. @param endsIdle A period has ended. */
  update(endsIdle = false): void {
    const { records, assignments } = this.#options;
    const needed = this.#needed();
    const existing = new Set<string>(assignments().networks.map(({ id }) => id));
    const subscribed = new Set(records.topics());
    for (const id of needed) this.#idle.delete(id);
    const lingering = subscribed
      .values()
      .filter((id) => existing.has(networkOfTopic(id)) && !(endsIdle && this.#idle.has(id)))
      .toArray();
    const wanted = new Set([...new Set([...needed, ...lingering])].slice(0, TOPICS_MAX));
    for (const id of subscribed) {
      if (wanted.has(id)) continue;
      records.unsubscribe(id);
      this.#joins.delete(id);
    }
    for (const id of wanted) if (!subscribed.has(id)) records.subscribe(id);
  }

  /**
   * Resolves when this node and the others on these topics have each other's records, or after a timeout.
   * Waits once per subscription.
   */
  async joined(topics: readonly string[]): Promise<void> {
    const { acknowledgements } = this.#options;
    const join = (id: string) =>
      Promise.all([this.#received(id), acknowledgements.published([id], JOIN_MS_MAX)]);
    await Promise.all(topics.map((id) => this.#joins.getOrInsertComputed(id, () => join(id))));
  }

  close(): void {
    clearInterval(this.#timer);
  }

  /** Returns the topics that this node needs, in the order of priority. */
  #needed(): ReadonlySet<string> {
    const { networks, attachments, tasks } = this.#options.assignments();
    const endpoints = [
      ...this.#options.attachments.list().map(({ saved }) => saved),
      ...attachments,
      ...tasks.flatMap((task) =>
        compareTaskStates(task.desiredState, 'shutdown') < 0 ? task.networks : [],
      ),
    ];
    const ingress = networks.filter(({ spec }) => spec.ingress).map(({ id }) => id);
    const { needed } = this.#options.siteTopics;
    return new Set([...ingress, ...needed, ...endpoints.map(({ networkId }) => networkId)]);
  }

  #expire(): void {
    const { records, onExpired } = this.#options;
    const count = records.topics().length;
    this.update(true);
    const needed = this.#needed();
    this.#idle = new Set(records.topics().filter((id) => !needed.has(id)));
    if (records.topics().length !== count) onExpired();
  }

  async #received(topic: string): Promise<void> {
    const { records, acknowledgements } = this.#options;
    for (const endMs = performance.now() + JOIN_MS_MAX; performance.now() < endMs;) {
      const missing = acknowledgements
        .peersOn([topic])
        .find((id) => records.version(topic, id) === undefined);
      if (missing === undefined) return;
      records.sync(missing);
      await delay(JOIN_POLL_MS);
    }
  }
}
