/** Finds the periods in which a client was not served, although its own site had the hardware to serve it. */
import { findService, type NodeName, type Probe, siteOf } from '../names.ts';
import {
  type Answer,
  type Disturbance,
  type Observations,
  overlaps,
  type Period,
  type Request,
  requestsOf,
} from '../observations.ts';

/** A node serves again within this time after its power returns, or after its tasks were killed. */
export const RECOVERY_MS_MAX = 30_000;
/** The manual gives 3 s until a lost host leaves load balancing. The rest is for six hosts on few processors. */
export const LOST_HOST_MS = 10_000;

/** Runs from the start of the first failed request to the start of the last. */
export interface Outage extends Probe, Period {
  readonly error: string;
  readonly before: Answer | undefined;
  /** Missing while the outage lasts. */
  readonly after: Answer | undefined;
}

export const stopsTasks = ({ kind }: Disturbance) => kind === 'power' || kind === 'tasks';

/** Returns the nodes without which the probe cannot be served. */
function listNeeded(probe: Probe, requests: readonly Request[], atMs: number): NodeName[] {
  if (findService(probe.service).replicas !== 1) return [probe.via];
  const home = requests.findLast(({ answer, fromMs }) => answer && fromMs < atMs)?.answer?.node;
  return [probe.via, home ?? probe.via];
}

/** Returns the periods in which a fault at the probe's own site explains a failure. */
export function listExcuses(seen: Observations, probe: Probe): Period[] {
  const requests = requestsOf(seen, probe);
  const isBalanced = findService(probe.service).portMode === 'ingress';
  return seen.disturbances.filter(stopsTasks).flatMap(({ node, fromMs, untilMs }) => {
    if (siteOf(node) !== siteOf(probe.via)) return [];
    const detection = isBalanced ? [{ fromMs, untilMs: fromMs + LOST_HOST_MS }] : [];
    if (!listNeeded(probe, requests, fromMs).includes(node)) return detection;
    // The excuse ends when the first answer arrives. Its request may have waited for the node, like those that failed.
    const servedMs = requests
      .filter((one) => one.answer && one.fromMs > untilMs)
      .reduce((first, one) => Math.min(first, one.untilMs), Infinity);
    return [...detection, { fromMs, untilMs: Math.min(servedMs, untilMs + RECOVERY_MS_MAX) }];
  });
}

export function listOutages(seen: Observations, probe: Probe): Outage[] {
  const excuses = listExcuses(seen, probe);
  const outages: Outage[] = [];
  let before: Answer | undefined;
  /** The outages since the last answer. An excuse splits them. */
  let open: Omit<Outage, 'after'>[] = [];
  let current: Period | undefined;
  for (const request of requestsOf(seen, probe)) {
    const { answer, fromMs, error = '' } = request;
    if (answer !== undefined) {
      outages.push(...open.map((outage) => ({ ...outage, after: answer })));
      [before, open, current] = [answer, [], undefined];
    } else if (excuses.some((excuse) => overlaps(excuse, request))) current = undefined;
    else if (current !== undefined) current.untilMs = fromMs;
    else {
      const outage = { ...probe, fromMs, untilMs: fromMs, error, before };
      open.push(outage);
      current = outage;
    }
  }
  return [...outages, ...open.map((outage) => ({ ...outage, after: undefined }))];
}
