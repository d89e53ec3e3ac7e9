import { appendFileSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { errorCode, errorMessage } from '../../../base/error.ts';
import { addHousekeeping } from '../../../base/io/housekeeping.ts';
import { SingleFlight } from '../../../base/io/single-flight.ts';
import { parseJson } from '../../../base/json.ts';
import type { Logger } from '../../../base/logger.ts';
import type { CountedFlows } from '../../../dataplane/overlay/index.ts';
import {
  type Edge,
  FlowHistory,
  type FlowLine,
  FlowTotals,
  flowLineSchema,
  isUsersFlow,
  type NodeFlows,
} from '../index.ts';
import type { OutsideFlows } from './outside-flows.ts';

export const FLOW_FILE = 'flows.jsonl';
/** The file is written anew when its appended lines exceed the first one by this much. */
const SLACK_BYTES = 256 << 10;

/** Keeps a node's counts for the next agent. The file is not synced, and its loss costs only the counts. */
export class FlowFile {
  readonly #path: string;
  readonly #log: Logger;
  /** This many bytes may still be appended. A new agent writes the file anew, because its last line may be cut. */
  #roomBytes = 0;
  #hasFailed = false;

  constructor(dataDir: string, log: Logger) {
    this.#path = join(dataDir, FLOW_FILE);
    this.#log = log;
  }

  /** Returns no lines if the file is missing or damaged, or if this host wrote it as another node. */
  read(nodeId: string): FlowLine[] {
    let texts: string[];
    try {
      // A killed agent may have left a last line without its end.
      texts = readFileSync(this.#path, 'utf8').split('\n').slice(0, -1);
    } catch (error) {
      if (errorCode(error) === 'ENOENT') return [];
      texts = [];
    }
    const lines = texts.flatMap((text) => flowLineSchema.safeParse(parseJson(text)).data ?? []);
    if (lines.length > 0 && lines.length === texts.length)
      return lines[0]?.start?.nodeId === nodeId ? lines : [];
    this.#log.warn({ path: this.#path }, 'saved flows are corrupt: ignored');
    return [];
  }

  /** @param whole Returns the whole history, which includes `line`. */
  append(line: FlowLine | undefined, whole: () => FlowLine): void {
    const text = `${JSON.stringify(line)}\n`;
    try {
      this.#roomBytes -= text.length;
      if (line !== undefined && this.#roomBytes > 0) appendFileSync(this.#path, text);
      else this.#replace(`${JSON.stringify(whole())}\n`);
      this.#hasFailed = false;
    } catch (error) {
      if (!this.#hasFailed) this.#log.warn({ error: errorMessage(error) }, 'flows not saved');
      this.#hasFailed = true;
      this.#roomBytes = 0;
    }
  }

  remove(): void {
    rmSync(this.#path, { force: true });
  }

  #replace(text: string): void {
    writeFileSync(`${this.#path}.partial`, text, { mode: 0o600 });
    renameSync(`${this.#path}.partial`, this.#path);
    this.#roomBytes = text.length + SLACK_BYTES;
  }
}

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
  readonly #taking = new SingleFlight<void>();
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
      void this.#taking.run(() =>
        this.#options
          .take()
          .then((counted) => this.#add(counted))
          // The counts stay with a data process that is being replaced.
          .catch(() => {})
          .finally(() => {
            this.#takenMs = now();
          }),
      );
    await Promise.race([this.#taking.current, delay(WAIT_MS_MAX, undefined, { ref: false })]);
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
