import type { Log } from '../../agent/host/log.ts';
import type { OwnNode } from '../../agent/swarm/swarm-view.ts';
import { coalesce } from '../../base/io/coalesce.ts';
import type { Fault, ServiceTargets } from '../wire/messages.ts';
import { findTargets, followsProcesses } from './local-targets.ts';

const NOTHING: ServiceTargets = { links: [], targets: {}, processes: {} };
const POLL_MS = 1_000;

/** Keeps the injector's targets up to date while tasks start and stop during a fault between services. */
export class ServiceFaults {
  /** Resolves when the injector has the current targets. */
  readonly update = coalesce(() => this.#sendTargets());
  readonly #node: OwnNode;
  readonly #log: Log;
  readonly #send: (targets: ServiceTargets) => Promise<unknown>;
  #faults: readonly Fault[] = [];
  /** The injector has these targets, as JSON. */
  #sent = JSON.stringify(NOTHING);
  #poll: NodeJS.Timeout | undefined;

  constructor(node: OwnNode, log: Log, send: (targets: ServiceTargets) => Promise<unknown>) {
    this.#node = node;
    this.#log = log;
    this.#send = send;
    node.onActive.add(() => this.#follow());
  }

  setFaults(all: readonly Fault[]): void {
    const faults = all.filter(({ between }) => between !== undefined);
    const idsOf = (list: readonly Fault[]) => list.map(({ id }) => id).join();
    if (idsOf(faults) === idsOf(this.#faults)) return;
    this.#faults = faults;
    this.#follow();
  }

  async #sendTargets(): Promise<void> {
    const swarm = this.#node.active;
    if (swarm === undefined) return;
    // A restarting agent does not know its tasks yet, and leaves the injector's targets as they are.
    if (swarm.tasks === undefined && this.#faults.some(followsProcesses)) return;
    const targets = this.#faults.length > 0 ? await findTargets(swarm, this.#faults) : NOTHING;
    const json = JSON.stringify(targets);
    if (json === this.#sent) return;
    this.#sent = json;
    await this.#send(targets);
  }

  #follow(): void {
    const follower = () =>
      this.update().catch(({ message }: Error) =>
        this.#log.error({ error: message }, 'fault not applied to all tasks'),
      );
    const endpoints = this.#node.active?.endpoints;
    if (endpoints) endpoints.follower = this.#faults.length > 0 ? follower : undefined;
    clearInterval(this.#poll);
    if (this.#faults.some(followsProcesses)) this.#poll = setInterval(follower, POLL_MS).unref();
    void follower();
  }
}
