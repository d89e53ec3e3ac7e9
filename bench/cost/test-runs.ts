/** Times a lab's tc programs with BPF_PROG_TEST_RUN, on the frames of one request and its answer. */

import { compileLoad } from '../../test/support/compile.ts';
import { outputOf, run, startIn } from '../../test/support/run.ts';
import type { Costs } from './programs.ts';

const CAPTURE_MS = 100;
/** A link with fewer frames than this share of the busiest one carries only the nodes' own traffic. */
const SHARE_MIN = 0.2;
const TC_ACT_UNSPEC = -1;
const PACKETS_PER_REQUEST = 2;

/** A frame, and the programs at the ingress of its link in their order. */
export interface Arrival {
  readonly netns: string;
  readonly link: number;
  readonly hex: string;
  readonly programs: readonly number[];
}

const parseLines = <Row>(text: string) =>
  text.split('\n').flatMap((line) => (line === '' ? [] : [JSON.parse(line) as Row]));

function findPrograms(netns: string, link: number): number[] {
  const links: { ifindex: number; ifname: string }[] = JSON.parse(
    run('ip', '-n', netns, '-j', 'link'),
  );
  const name = links.find(({ ifindex }) => ifindex === link)?.ifname ?? '';
  const filters: { protocol: string; options?: { prog: { id: number } } }[] = JSON.parse(
    run('tc', '-n', netns, '-j', 'filter', 'show', 'dev', name, 'ingress') || '[]',
  );
  // Shoal also has a filter for an EtherType that no frame has.
  return filters.flatMap(({ protocol, options }) =>
    protocol === 'all' && options ? options.prog.id : [],
  );
}

/** Call it while a client sends requests. Its connection must stay open until the frames have been timed. */
export async function captureArrivals(hosts: readonly string[]): Promise<Arrival[]> {
  const argv = [compileLoad('program-run'), 'capture', String(CAPTURE_MS)];
  const arrivals: Arrival[] = [];
  for (const netns of hosts) {
    const { done } = startIn(netns, 30_000, ...argv);
    const frames = parseLines<{ link: number; count: number; hex: string }>(await done);
    const most = Math.max(...frames.map(({ count }) => count));
    for (const { link, count, hex } of frames)
      if (count >= most * SHARE_MIN)
        arrivals.push({ netns, link, hex, programs: findPrograms(netns, link) });
  }
  return arrivals;
}

/** Returns the rounds of each build. One process times all builds in turn. */
export async function timeArrivals(
  builds: readonly (readonly Arrival[])[],
  rounds: number,
  nameOf: (program: number) => string,
): Promise<Costs[][]> {
  const jobs = builds
    .flat()
    .flatMap(({ netns, link, hex, programs }) =>
      programs.flatMap((id) => [`/run/netns/${netns}`, String(link), String(id), hex]),
    );
  const output = await outputOf([compileLoad('program-run'), 'time', String(rounds), ...jobs]);
  const samples = builds.map((): Costs[] => []);
  for (const results of parseLines<[verdict: number, nanos: number][]>(output))
    for (const [build, arrivals] of builds.entries()) {
      const costs: Costs = {};
      for (const { programs } of arrivals)
        for (const [i, [verdict, nanos]] of results.splice(0, programs.length).entries()) {
          const name = nameOf(programs[i] as number);
          costs[name] = (costs[name] ?? 0) + nanos / PACKETS_PER_REQUEST;
          // The kernel runs no further program on this frame.
          if (verdict !== TC_ACT_UNSPEC) break;
        }
      samples[build]?.push(costs);
    }
  return samples;
}
