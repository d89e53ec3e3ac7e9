import { asObject, asText, asTextMap } from '../../../api/wire/json-values.ts';
import { errorMessage } from '../../../base/error.ts';
import type { Logger } from '../../../base/logger.ts';
import type { LocatedContainer } from '../core/node.ts';
import { FORMER_LABEL, replacementLabel, rescheduleOf } from '../core/reschedule.ts';
import type { ClassicCluster, ClassicNodeState } from './cluster.ts';
import type { ClassicPlacer } from './placer.ts';

/**
 * Interval at which the nodes' containers are read, as in the classic Swarm. The last state read before a
 * failure is what is rescheduled.
 */
const REFRESH_INTERVAL_MS = 30_000;
/** Interval at which the managers' view of the nodes is checked. */
const CHECK_INTERVAL_MS = 1_000;
/** Delay of all endpoints but the first, so that only one reschedules. */
const SECONDARY_DELAY_MS = 15_000;
/** After a node fails or recovers, containers are read at each check until this long after the delay. */
const ALERT_AFTER_MS = 5_000;

/** Applies `reschedule:on-node-failure` while this node's endpoint is open. */
export class Rescheduler {
  readonly #cluster: ClassicCluster;
  readonly #placer: ClassicPlacer;
  readonly #log: Logger;
  readonly #closing: AbortSignal;
  #lastRefreshMs = Number.NEGATIVE_INFINITY;
  /** Time of failure, by node id. */
  readonly #failedSinceMs = new Map<string, number>();
  #alertUntilMs = Number.NEGATIVE_INFINITY;
  #isBusy = false;
  /** Ids of containers whose failure to move was logged. */
  readonly #logged = new Set<string>();

  constructor(cluster: ClassicCluster, placer: ClassicPlacer, log: Logger, closing: AbortSignal) {
    this.#cluster = cluster;
    this.#placer = placer;
    this.#log = log;
    this.#closing = closing;
    const timer = setInterval(() => void this.#tick(), CHECK_INTERVAL_MS).unref();
    closing.addEventListener('abort', () => clearInterval(timer), { once: true });
  }

  /** Called after a container with a policy was created or changed: reads it before its node may fail. */
  refreshSoon(): void {
    this.#lastRefreshMs = Number.NEGATIVE_INFINITY;
  }

  onContainerChange(id: string): void {
    if (this.#cluster.hasPolicy(id)) this.refreshSoon();
  }

  async #tick(): Promise<void> {
    if (this.#isBusy) return;
    this.#isBusy = true;
    try {
      const nowMs = performance.now();
      const isAlert = this.#trackFailures(nowMs);
      if (!isAlert && nowMs - this.#lastRefreshMs < REFRESH_INTERVAL_MS) return;
      this.#lastRefreshMs = nowMs;
      await this.#act(await this.#cluster.refresh(), nowMs);
    } catch (error) {
      // This node is not a manager, or there is no quorum. The next tick retries.
      this.#log.debug({ error: errorMessage(error) }, 'rescheduling skipped');
    } finally {
      this.#isBusy = false;
    }
  }

  /** @returns Whether a node has failed or recovered recently. */
  #trackFailures(nowMs: number): boolean {
    const failed = new Set(
      this.#cluster
        .members()
        .flatMap(({ id, problem, isRestarting }) =>
          problem === undefined || isRestarting === true ? [] : [id],
        ),
    );
    const isNew = failed.values().some((id) => !this.#failedSinceMs.has(id));
    const isRecovered = this.#failedSinceMs.keys().some((id) => !failed.has(id));
    if (isNew || isRecovered) this.#alertUntilMs = nowMs + SECONDARY_DELAY_MS + ALERT_AFTER_MS;
    for (const id of failed) this.#failedSinceMs.set(id, this.#failedSinceMs.get(id) ?? nowMs);
    for (const id of this.#failedSinceMs.keys())
      if (!failed.has(id)) this.#failedSinceMs.delete(id);
    return nowMs < this.#alertUntilMs;
  }

  async #act(nodes: readonly ClassicNodeState[], nowMs: number): Promise<void> {
    const delayMs = this.#cluster.backend.isFirst() ? 0 : SECONDARY_DELAY_MS;
    const { move, remove } = rescheduleOf(nodes, ({ id, hasFailed }) => {
      // A node whose agent restarts has a problem, but no time of failure.
      const sinceMs = this.#failedSinceMs.get(id);
      return hasFailed && sinceMs !== undefined && nowMs - sinceMs >= delayMs;
    });
    for (const one of move) await this.#move(one);
    for (const { node, container } of remove) {
      await this.#cluster.request(node.id, {
        method: 'DELETE',
        path: `/containers/${container.id}?force=1`,
      });
      this.#log.info({ node: node.name, container: container.id }, 'Removed rescheduled container');
    }
  }

  async #move({ node, container }: LocatedContainer<ClassicNodeState>): Promise<void> {
    const { id } = container;
    const body = node.inspected.get(id)?.body;
    if (body === undefined) return;
    const Labels = { ...asTextMap(body['Labels']), [FORMER_LABEL]: replacementLabel(container) };
    try {
      const made = await this.#placer.create(
        { ...body, Labels },
        new URLSearchParams(container.names[0] === undefined ? {} : { name: container.names[0] }),
        {},
        this.#closing,
        id,
      );
      const answer = asObject(made.json);
      const replacement = asText(answer['Id']);
      if (replacement === '') throw new Error(asText(answer['message']));
      const to = this.#cluster.members().find((member) => member.id === made.nodeId)?.name;
      this.#log.info(
        {},
        `Rescheduled container ${id} from ${node.name} to ${to} as ${replacement}`,
      );
      if (container.state !== 'running') return;
      const path = `/containers/${replacement}/start`;
      const started = await this.#cluster.request(made.nodeId, { method: 'POST', path });
      if (started.status >= 400) throw new Error(asText(asObject(started.json)['message']));
    } catch (error) {
      if (this.#logged.has(id)) return;
      this.#logged.add(id);
      this.#log.error({ error: errorMessage(error) }, `Failed to reschedule container ${id}`);
    }
  }
}
