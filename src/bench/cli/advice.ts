/** Says what to do about a pair whose baseline could not be measured. */
import type { BenchName } from '../core/metrics.ts';
import { classifyUnderlayFailure } from '../core/underlay-failure.ts';
import { noFigures, type ResultRow } from './result.ts';

export function adviseOnBaseline(bench: BenchName, row: ResultRow, port: unknown): string {
  const needsPort = `They need TCP and UDP port ${port} (--port) open between the nodes.`;
  if (bench !== 'mesh') return needsPort;
  const failure = classifyUnderlayFailure(row.baseline ?? noFigures(), row.conditions);
  switch (failure.kind) {
    case 'no-udp':
      return `${needsPort} A node behind NAT needs it forwarded.`;
    case 'no-tcp':
      return `UDP passes, but TCP does not connect: open TCP port ${port} (--port) between the nodes.`;
    case 'mtu-black-hole':
      return `The path's MTU is only ${failure.pathBytes} and the nodes' is ${failure.linkBytes}, so TCP stalls in an MTU black hole: raise the MTU of the links in between, or lower that of the nodes.`;
    case 'loss':
      return 'The nodes reach each other, but the path loses packets even when idle: check its links, or retry with --seconds 10.';
    case 'unknown':
      return "The nodes reached each other before this trial: repeat the run, and check the path with 'shoal doctor'.";
  }
}
