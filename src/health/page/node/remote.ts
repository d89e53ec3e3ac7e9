/** Asks other nodes for what only one view needs: a node's load, and the end of a task's log. */

import { stripVTControlCharacters } from 'node:util';
import * as z from 'zod';
import type { PeerClient } from '../../../agent/peers/peer-client.ts';
import { askAgent, type Upstream } from '../../../api/index.ts';
import type { TaskObject } from '../../../model/service-model.ts';
import { amount, type NodeUsage, nodeUsage } from '../../../model/usage.ts';
import type { DatedTimeline } from '../core/history.ts';
import { LOAD_PATH } from '../index.ts';

const ASK_MS_MAX = 2000;
export const LOG_LINES_MAX = 20;
const LINE_BYTES_MAX = 1000;
const POINTS_MAX = 256;
const AGE_MS_MAX = 86_400_000;
const SERIES_MAX = 256;

/** A starting node has no usage yet. */
const nodeLoad = z.object({
  usage: nodeUsage.optional(),
  timeline: z.object({
    // The browser's plots need times in order, and within the range of a date.
    agesMs: z
      .array(amount.max(AGE_MS_MAX))
      .max(POINTS_MAX)
      .refine((ages) => ages.every((age, i) => i === 0 || age < ages[i - 1]!)),
    series: z
      .array(
        z.object({ name: z.string().max(256), values: z.array(amount.nullable()).max(POINTS_MAX) }),
      )
      .max(SERIES_MAX),
  }),
});

export interface NodeUsageView {
  readonly usage?: NodeUsage | undefined;
  readonly timeline: DatedTimeline;
}

/** Resolves to `undefined` if the node is silent, or its answer is not understood. */
export async function askLoad(upstream: Upstream): Promise<NodeUsageView | undefined> {
  const request = { path: LOAD_PATH, timeoutMs: ASK_MS_MAX };
  const load = await askAgent(upstream, request, nodeLoad);
  if (typeof load === 'string') return undefined;
  // Ages stand for times, because the clocks of nodes may differ.
  return { ...load, timeline: { ...load.timeline, atMs: Date.now() } };
}

/** Resolves to the last lines of both streams, or to the reason why they cannot be read. */
export async function readLogEnd(
  peers: Pick<PeerClient, 'openLogs'>,
  { id, nodeId }: Pick<TaskObject, 'id' | 'nodeId'>,
): Promise<readonly string[] | Error> {
  const query = { stdout: true, stderr: true, follow: false, tail: LOG_LINES_MAX };
  const signal = AbortSignal.timeout(ASK_MS_MAX);
  const silence = new Error('its node does not answer');
  const lines: string[] = [];
  try {
    for await (const block of peers.openLogs(signal)(nodeId ?? '', [id], query))
      for (const item of block) {
        if ('failed' in item) return new Error(item.failed.slice(0, LINE_BYTES_MAX));
        if (lines.push(decodeLine(item.record.data)) > LOG_LINES_MAX) lines.shift();
      }
  } catch {
    return silence;
  }
  return signal.aborted ? silence : lines;
}

function decodeLine(data: Uint8Array): string {
  // The browser shows control characters as escapes, which would make colours and tabs hard to read.
  const text = stripVTControlCharacters(new TextDecoder().decode(data.subarray(0, LINE_BYTES_MAX)));
  return text.trimEnd().replaceAll('\t', '    ') + (data.length > LINE_BYTES_MAX ? '…' : '');
}
