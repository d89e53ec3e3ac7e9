/** Puts the measurements of paths into words. */

import { formatHostPort } from '../../base/host-port.ts';
import { isOffered, type LocalNode, type PathReport } from '../../dataplane/paths/index.ts';
import { PATH_LABELS, type PathStatus } from '../../model/path-status.ts';

/** One label names at most this many nodes. */
const NAMES_MAX = 8;

export type PathFacts = Omit<PathStatus, 'node' | 'hostname' | 'changedAt'>;

export function describePath(
  report: PathReport | undefined,
  isDown: boolean,
  local: LocalNode,
  nameOf: (node: string) => string,
): PathFacts {
  const transport = report?.route.kind ?? 'vxlan';
  if (isDown)
    return { state: 'unreachable', transport, cause: 'node_down', reason: 'the node is down' };
  const silence = `no answer on ${local.port}/udp, through a relay or over TCP: check the link and the firewalls`;
  switch (report?.state) {
    case 'working':
      return describeWorking(report, local, nameOf);
    case 'unreachable':
      return { state: 'unreachable', transport, cause: 'port_blocked', reason: silence };
    case 'silent':
      return { state: 'unknown', transport, cause: 'port_blocked', reason: silence };
    default:
      return { state: 'unknown', transport, cause: 'not_probed', reason: 'not probed yet' };
  }
}

function describeWorking(
  report: PathReport,
  local: LocalNode,
  nameOf: (node: string) => string,
): PathFacts {
  const { peer, route, rttMs, loss, mtuBytes, innerMtuBytes, hasNat, uplink, peerUplink } = report;
  const { port } = local;
  const measured = {
    transport: route.kind,
    ...(uplink !== undefined && { uplink }),
    ...(peerUplink !== undefined && { peerUplink }),
    ...(rttMs !== undefined && { rttMs: Number(rttMs.toFixed(2)) }),
    loss: Number(loss.toFixed(3)),
    ...(mtuBytes && innerMtuBytes && { mtuBytes, innerMtuBytes }),
  };
  const obstacle = (how: string) =>
    hasNat && route.kind !== 'tcp'
      ? ({ cause: 'nat', reason: `NAT between the nodes: ${how}` } as const)
      : ({
          cause: 'port_blocked',
          reason: `${port}/udp is blocked: ${how}; open the port in both directions`,
        } as const);
  if (route.kind === 'tcp')
    return { state: 'relayed', ...measured, ...obstacle('carried over TCP on the gossip port') };
  if (route.kind === 'relay')
    return {
      state: 'relayed',
      via: route.via,
      ...measured,
      ...obstacle(`relayed through ${nameOf(route.via)}`),
    };
  const endpoint = formatHostPort(route.kind === 'udp' ? route.endpoint : { ...peer, port });
  const direct = { state: 'direct', endpoint, ...measured } as const;
  if (route.kind === 'udp') {
    const { address } = route.endpoint;
    if (isOffered(route, peer))
      return {
        ...direct,
        cause: 'other_address',
        reason: `connected through its address ${address}, because ${peer.address} does not reply on ${port}/udp`,
      };
    const source =
      address === peer.address ? '' : `; it sends from ${address}, but advertises ${peer.address}`;
    return { ...direct, ...obstacle(`connected by hole punching${source}`) };
  }
  if (mtuBytes === undefined || mtuBytes >= local.mtuBytes)
    return { ...direct, cause: 'none', reason: 'probes are answered' };
  return {
    ...direct,
    cause: 'small_mtu',
    reason: `path MTU is ${mtuBytes}, not ${local.mtuBytes}: TCP adapts, larger packets are split`,
  };
}

/** Engine labels for the paths that are not ordinary. Each change is a write to the store, so they hold no latency. */
export function labelsOfPaths(paths: readonly PathStatus[]): Readonly<Record<string, string>> {
  const names = new Map(paths.map(({ node, hostname }) => [node, hostname]));
  const entries = paths.flatMap(
    ({ hostname, state, transport, via = '', cause, mtuBytes }): [string, string][] => {
      if (cause === 'small_mtu') return [[PATH_LABELS.mtu, `${hostname} ${mtuBytes}`]];
      if (cause === 'other_address') return [[PATH_LABELS.punched, `${hostname} (other address)`]];
      if (cause !== 'nat' && cause !== 'port_blocked') return [];
      const why = cause === 'nat' ? 'NAT' : 'data port blocked';
      if (state === 'direct') return [[PATH_LABELS.punched, `${hostname} (${why})`]];
      if (state !== 'relayed') return [[PATH_LABELS.unreachable, hostname]];
      return [
        [
          PATH_LABELS.relayed,
          `${hostname} via ${transport === 'tcp' ? 'TCP' : names.get(via)} (${why})`,
        ],
      ];
    },
  );
  return Object.fromEntries(
    Object.values(PATH_LABELS).flatMap((label) => {
      const texts = entries
        .filter(([key]) => key === label)
        .map(([, text]) => text)
        .sort();
      const more = texts.length > NAMES_MAX ? ' and more' : '';
      return texts.length === 0 ? [] : [[label, texts.slice(0, NAMES_MAX).join(', ') + more]];
    }),
  );
}
