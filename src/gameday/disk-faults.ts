/** Applies disk faults to the volumes of a lab's tasks. The agents take no part in them. */
import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { attempt } from '../base/attempt.ts';
import { parseMounts } from '../base/mountinfo.ts';
import { resolveNames } from '../faults/core/parties.ts';
import { completeFault } from '../faults/core/plan.ts';
import { askDiskServer } from '../faults/io/disk-client.ts';
import { DISK_FILESYSTEM, volumeKeyOf } from '../faults/wire/disk-messages.ts';
import type { Fault, FaultRequest, ListedFault } from '../faults/wire/messages.ts';
import { parseFault } from '../faults/wire/syntax.ts';
import { STACK } from './compose-names.ts';
import { isOnFirstSide } from './core/exposure.ts';
import type { ScenarioTask } from './tasks.ts';

/** The task's own mount table also has templated and anonymous volumes. */
function listVolumes({ pid }: ScenarioTask): string[] {
  const mounts = parseMounts(attempt(() => readFileSync(`/proc/${pid}/mountinfo`, 'utf8')) ?? '');
  return mounts.flatMap(({ type, device, root }) => {
    const [, name = '', data] = root.split('/');
    return type === DISK_FILESYSTEM && data === '_data' ? volumeKeyOf(device, name) : [];
  });
}

const toListed = (fault: Fault, count: number): ListedFault => ({
  ...fault,
  state: fault.afterMs > 0 ? 'waiting' : 'active',
  leftMs: fault.afterMs + fault.forMs,
  subjects: [],
  affected: { count, unit: 'operations', isPartial: false },
});

export class DiskFaults {
  readonly #socket: string;
  readonly #started: Fault[] = [];
  #ended: Promise<ListedFault[]> = Promise.resolve([]);

  constructor(socket: string) {
    this.#socket = socket;
  }

  /** A fault stays with the volumes that its tasks have now, so it also hits a restarted task. @throws AgentError */
  async start(requests: readonly FaultRequest[], running: readonly ScenarioTask[]) {
    const parties = running.map(({ terms, aliases }) => ({
      names: terms,
      aliases: aliases.filter((alias) => typeof alias === 'string'),
      networkIds: [],
      nodeIds: [],
    }));
    const faults = requests.map((request) => {
      const parsed = resolveNames(parseFault(request), parties, STACK);
      const origin = { id: randomBytes(4).toString('hex'), by: 'gameday' };
      const fault = completeFault(parsed, parsed.between?.sides.map(String) ?? [], origin);
      const isNamed = (task: ScenarioTask) =>
        isOnFirstSide({ fault: toListed(fault, 0), nodeIds: [] }, task);
      const volumes = running.filter(isNamed).flatMap(listVolumes);
      const warnings = running
        .filter((task) => !isNamed(task) && listVolumes(task).some((one) => volumes.includes(one)))
        .map(({ name }) => `${fault.text} also affects ${name}, which mounts the same volume`);
      return { fault, volumes, warnings };
    });
    await askDiskServer(this.#socket, { op: 'start', faults });
    this.#started.push(...faults.map(({ fault }) => fault));
    // With `warnings`, even empty, a replica that moves to another node ends the effect, as it leaves its disk behind.
    return faults.map(({ fault, warnings }) => ({ ...toListed(fault, 0), warnings }));
  }

  /** Ends all faults. Idempotent. @returns Those since the last call of `start`, with their counts. @throws CliError */
  end(): Promise<ListedFault[]> {
    const started = this.#started.splice(0);
    if (started.length > 0)
      this.#ended = askDiskServer(this.#socket, { op: 'end' }).then((counts) =>
        started.map((fault) => toListed(fault, counts[fault.id] ?? 0)),
      );
    return this.#ended;
  }
}
