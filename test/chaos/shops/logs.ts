/** Writes what is needed to find the cause of a failure without repeating the run. */
import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import { progress } from '../../support/command-line.ts';
import { formatTime } from '../life/checkers.ts';
import { SURVEY } from '../life/logs.ts';
import { NODES, PROBES } from './names.ts';
import { type Observations, type Request, requestsOf } from './observations.ts';
import type { World } from './world.ts';

export type Log = (file: string, text: string) => void;

/** Without a directory, nothing is written. */
export const openLog =
  (directory: string | undefined, isVerbose: boolean): Log =>
  (file, text) => {
    const line = `${formatTime(Date.now())} ${text}`;
    if (isVerbose && file === 'steps') progress(line);
    if (directory !== undefined) appendFileSync(join(directory, file), `${line}\n`);
  };

const describe = ({ answer, error }: Request) =>
  answer ? `${answer.version} from ${answer.node} ${answer.instance}` : `FAILED ${error}`;

/** Lists each request whose result is not among the last two of its probe; balanced replicas take turns. */
function listChanges(seen: Observations): string[] {
  return PROBES.flatMap((probe) =>
    requestsOf(seen, probe)
      .filter((request, index, all) => {
        const recent = all.slice(Math.max(0, index - 2), index);
        if (Boolean(recent.at(-1)?.answer) !== Boolean(request.answer)) return true;
        return !recent.some((one) => describe(one) === describe(request));
      })
      .map((one) => `${formatTime(one.fromMs)} ${one.service} on ${one.via}: ${describe(one)}`),
  ).sort();
}

export function logAnswers(log: Log, seen: Observations): void {
  log('answers', `changes of each client's answers:\n${listChanges(seen).join('\n')}`);
  const visits = seen.visits.flatMap(({ from, fromMs, error }) =>
    error === undefined ? [] : `${formatTime(fromMs)} from ${from}: ${error}`,
  );
  log('answers', `failed of ${seen.visits.length} visits to a neighbour:\n${visits.join('\n')}`);
  const readings = seen.meter.map(
    (one) => `${formatTime(one.atMs)} ${one.markedPackets} ${one.tunnelBytes}`,
  );
  log('meter', `marked packets and bytes of the tunnel's port on LTE:\n${readings.join('\n')}`);
}

export async function logNodes(log: Log, world: World): Promise<void> {
  const scripts = { journal: 'journalctl -q -o short-precise', state: SURVEY };
  await Promise.all(
    NODES.map(async (node) => {
      for (const [name, script] of Object.entries(scripts))
        log(`${node}.${name}`, await world.on(node, script).catch(String));
    }),
  );
}
