/** Adds network counters to `docker stats`. An engine counts only the interfaces that it has created itself. */
import {
  type InterfaceCounters,
  readInterfaceCounters,
  type TrafficCounters,
} from '../../base/io/interface-counters.ts';
import { asNumber, asObject } from '../wire/json-values.ts';
import type { Reply } from './call.ts';
import { forward, optionalJson, type Upstream } from './upstream.ts';

const NETWORKS_KEY = '"networks":';

const prefixed = (prefix: string, counters: TrafficCounters) =>
  Object.entries(counters).map(([name, value]) => [`${prefix}_${name}`, value]);

/** Returns `networks` of a sample. */
export const networkStatsJson = (interfaces: readonly InterfaceCounters[]) =>
  Object.fromEntries(
    interfaces.map(({ name, rx, tx }) => [
      name,
      Object.fromEntries([...prefixed('rx', rx), ...prefixed('tx', tx)]),
    ]),
  );

/**
 * Sets `networks` in a sample of the engine. It edits the text, because `JSON.parse` would round a limit of 2^64 - 1 up,
 * and Go clients would then reject the sample.
 */
export function withNetworkStats(sample: string, interfaces: readonly InterfaceCounters[]): string {
  if (interfaces.length === 0 || !sample.endsWith('}')) return sample;
  const member = NETWORKS_KEY + JSON.stringify(networkStatsJson(interfaces));
  const start = sample.indexOf(NETWORKS_KEY);
  if (start < 0) return `${sample.slice(0, -1)},${member}}`;
  // The old value is empty, or a map of flat objects.
  const rest = sample.slice(start + NETWORKS_KEY.length);
  const length = /^(?:null|\{\})/.exec(rest)?.[0].length ?? rest.indexOf('}}') + 2;
  return sample.slice(0, start) + member + rest.slice(length);
}

const pidOf = (inspected: unknown) => asNumber(asObject(asObject(inspected)['State'])['Pid']);

export function containerStats(engine: Upstream, inspected: unknown): Reply {
  const path = `/containers/${asObject(inspected)['Id']}/json`;
  let pid = pidOf(inspected);
  const complete = async (sample: string) => {
    let interfaces = readInterfaceCounters(pid);
    if (interfaces === undefined) {
      // The stream outlives a restart of the container.
      pid = pidOf(await optionalJson(engine, { path }));
      interfaces = readInterfaceCounters(pid);
    }
    return withNetworkStats(sample, interfaces ?? []);
  };
  return {
    kind: 'raw',
    serve: (request, response) => forward(engine, request, response, undefined, complete),
  };
}
