import { setTimeout as delay } from 'node:timers/promises';
import { addHousekeeping } from '../../../base/io/housekeeping.js';
import type { Logger } from '../../../base/logger.js';
import type { CountedFlows } from '../../../dataplane/overlay/index.js';
import { type Edge, FlowHistory, FlowTotals, isUsersFlow, type NodeFlows } from '../index.js';
import { FlowFile } from './flow-file.js';
import type { OutsideFlows } from './outside-flows.js';

const TAKE_INTERVAL_MS = 15_000;
/** Readers that ask within this time of each other get the same counts. */
const TAKE_INTERVAL_MS_MIN = 250;
/** A reader does not wait longer for a data process that is frozen. */
const WAIT_MS_MAX = 700;

export interface FlowRecorderOptions {
  readonly dataDir: string;
  readonly nodeId: string;
  readonly log: Logger;
  take(): Promise<CountedFlows>;
  readonly outside: Pick<OutsideFlows, 'take'>;
  /** The data process is not woken for counts that cannot have changed. */
  mayHaveTraffic(): boolean;
  networks(): readonly { readonly vni: number; readonly spec: { readonly name: string } }[];
}

/** Unix time that no step of the clock disturbs while the agent runs. */
const now = () => performance.timeOrigin + performance.now();

/** Takes the counts of flows from the data process, and keeps them for an hour (ADR 50). */
export class FlowRecorder {
  /** The metrics read these. They begin with the agent. */
  readonly totals = new FlowTotals();
  readonly #options: FlowRecorderOptions;
  readonly #file: FlowFile;
  readonly #history: FlowHistory;
  readonly #stopTimer: () => void;
  /** The map has the names of the networks at the previous take, for those that were removed since. */
  #networkNames = new Map<number, string>();
  #taking: Promise<void> | undefined;
  #takenMs = Number.NEGATIVE_INFINITY;
  #isForgotten = false;

  constructor(options: FlowRecorderOptions) {
    const { dataDir, log, nodeId } = options;
    this.#options = options;
    this.#file = new FlowFile(dataDir, log);
    const lines = this.#file.read(nodeId);
    this.#history = FlowHistory.restore(lines, Math.floor(now()));
    if (lines.length === 0) this.#file.append(undefined, () => this.#history.save(nodeId));
    let hadTraffic = true;
    let dueMs = now() + TAKE_INTERVAL_MS;
    this.#stopTimer = addHousekeeping(() => {
      if (now() < dueMs) return;
      dueMs = now() + TAKE_INTERVAL_MS;
      const hasTraffic = options.mayHaveTraffic();
      if (hasTraffic || hadTraffic) void this.refresh();
      hadTraffic = hasTraffic;
    });
  }

  /** Adds the flows that have begun since the last take. */
  async refresh(): Promise<void> {
    if (now() - this.#takenMs >= TAKE_INTERVAL_MS_MIN)
      this.#taking ??= this.#options
        .take()
        .then((counted) => this.#add(counted))
        // The counts stay with a data process that is being replaced.
        .catch(() => {})
        .finally(() => {
          this.#taking = undefined;
          this.#takenMs = now();
        });
    await Promise.race([this.#taking, delay(WAIT_MS_MAX, undefined, { ref: false })]);
  }

  /** Adds the flows to the outside, which the firewall forgets when its rules change. */
  takeOutside(): void {
    this.#record(
      this.#options.outside.take().map((edge) => ({ ...edge, count: 0 })),
      0,
    );
  }

  /** @param period It is the last `sinceMs`, or all after the cursor of an earlier answer. */
  read(
    period: { readonly sinceMs: number; readonly after?: number | undefined },
    isWanted?: (edge: Edge) => boolean,
  ): NodeFlows {
    const nowMs = now();
    const flows = this.#history.read(period.after ?? nowMs - period.sinceMs, nowMs, isWanted);
    // A cursor is as old as the node's last flow, and says nothing about the period.
    return period.after === undefined ? flows : { ...flows, coveredMs: 0 };
  }

  /** @param forget The node leaves its swarm, so the file is deleted. */
  close(forget: boolean): void {
    this.#stopTimer();
    this.#isForgotten = forget;
    if (forget) this.#file.remove();
  }

  #add({ flows, overflow }: CountedFlows): void {
    const before = this.#networkNames;
    this.#networkNames = new Map(this.#options.networks().map(({ vni, spec }) => [vni, spec.name]));
    const edges = flows.filter(isUsersFlow).map(({ vni, ...flow }) => ({
      network: this.#networkNames.get(vni) ?? before.get(vni) ?? `vni-${vni}`,
      ...flow,
    }));
    this.totals.add(edges, overflow, now());
    this.#record(edges, overflow);
    this.takeOutside();
  }

  #record(edges: readonly (Edge & { count: number })[], overflow: number): void {
    if (this.#isForgotten || edges.length + overflow === 0) return;
    const line = this.#history.add(edges, overflow, now());
    this.#file.append(line, () => this.#history.save(this.#options.nodeId));
  }
}
