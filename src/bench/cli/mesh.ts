import { sumOf } from '../../base/collections.ts';
import { isEncryptedHere } from '../../cli/client/docker-json.ts';
import { SwarmApi } from '../../cli/client/swarm-api.ts';
import { usage } from '../../cli/error.ts';
import { ENCRYPTION_OPTION } from '../../model/encryption.ts';
import { likelyLimit } from '../core/limit.ts';
import { ConditionReader } from './conditions.ts';
import {
  FLOOD_SHARE,
  type MeshPath,
  measureIdle,
  measureLoaded,
  measureMtu,
  probeTcp,
} from './mesh-trials.ts';
import type { BenchNode } from './nodes.ts';
import { type BenchSession, phasesOf } from './session.ts';

/** Reserved before trials are extended: requests and draining queues make a round longer than its trials. */
const ROUND_OVERHEAD_MS = 3000;
const RUN_RESERVE_MS = 15_000;

/** Groups pairs into rounds of at most `size`, in which no node occurs twice. */
export function roundsOf<Pair extends { readonly from: unknown; readonly to: unknown }>(
  pairs: readonly Pair[],
  size: number,
): Pair[][] {
  const rounds: { pairs: Pair[]; busy: Set<unknown> }[] = [];
  for (const pair of pairs) {
    const round = rounds.find(
      ({ pairs, busy }) => pairs.length < size && !busy.has(pair.from) && !busy.has(pair.to),
    ) ?? { pairs: [] as Pair[], busy: new Set() };
    if (round.pairs.push(pair) === 1) rounds.push(round);
    round.busy.add(pair.from).add(pair.to);
  }
  return rounds.map((round) => round.pairs);
}

/** Says whether all pairs of so many nodes can be measured in time, if the round trips are short. */
export function meshFits(
  count: number,
  { durationMs, parallel, lifeMs }: BenchSession['settings'],
): boolean {
  const pairMs = 4 * phasesOf(durationMs).totalMs + 2 * FLOOD_SHARE * durationMs;
  const rounds = (count * (count - 1)) / Math.min(parallel, count >> 1);
  return count * durationMs + rounds * pairMs < lifeMs;
}

export async function benchMesh(session: BenchSession, nodes: readonly BenchNode[]): Promise<void> {
  const { durationMs, parallel, bitsPerSecond } = session.settings;
  const network = await networkOf(session);
  const [overlay, underlay] = await Promise.all([
    session.openEndpoints(nodes, network),
    session.openEndpoints(nodes),
  ]);
  const conditions = new ConditionReader(session, underlay, await isEncrypted(session, network));
  const pairs = nodes.flatMap((from, i) =>
    nodes.flatMap((to, j) => {
      if (i === j) return [];
      const row = session.addRow(from, to);
      const paths: MeshPath[] = [
        { from: overlay[i]!, to: overlay[j]!, figures: row },
        { from: underlay[i]!, to: underlay[j]!, figures: row.baseline! },
      ];
      return { from, to, row, paths, distance: (j - i + nodes.length) % nodes.length };
    }),
  );
  // In each round, every node sends to one other node.
  const idleRounds = nodes
    .slice(1)
    .map((_, i) => pairs.filter(({ distance }) => distance === i + 1));
  const rounds = roundsOf(pairs, parallel);
  const pathsOf = (some: typeof pairs) =>
    some.flatMap(({ paths }) => paths).filter(({ figures }) => figures.problem === undefined);
  const streamsMs = (paths: readonly MeshPath[]) =>
    sumOf(paths, ({ figures }) => 2 * phasesOf(durationMs, figures.values['p50']).totalMs);
  const floodsMs = 2 * FLOOD_SHARE * durationMs;
  const loadedMs = (from: number) =>
    sumOf(rounds.slice(from), (round) => streamsMs(pathsOf(round)) / round.length + floodsMs);
  session.needsTime(
    idleRounds.length * durationMs + loadedMs(0),
    'use --parallel, fewer --nodes or --seconds',
  );

  for (const [i, round] of idleRounds.entries()) {
    session.progress(`latency, loss and MTU, ${i + 1} of ${idleRounds.length}`);
    const onEachPath = (measure: typeof measureIdle) =>
      pathsOf(round).map((path) => session.attempt(path.figures, () => measure(session, path)));
    await Promise.all(onEachPath(measureIdle));
    await Promise.all([
      ...onEachPath(measureMtu),
      ...round.map(({ paths }) => probeTcp(session, paths[1]!)),
    ]);
  }
  const working = pathsOf(pairs);
  // The nearest pair is likely the fastest.
  const [nearest] = working.toSorted(
    (a, b) => (a.figures.values['p50'] ?? 0) - (b.figures.values['p50'] ?? 0),
  );
  if (nearest !== undefined) await session.planVolume(streamsMs(working), nearest.from, nearest.to);
  for (const [i, round] of rounds.entries()) {
    const names = round.map(({ from, to }) => `${from.name} → ${to.name}`).join(', ');
    session.progress(
      `throughput, ${i + 1} of ${rounds.length}, about ${Math.ceil(loadedMs(i) / 1000)} s left: ${names}`,
    );
    // The remaining trials share the spare time equally; what one does not use goes to the later ones.
    const roundMs = (session.leftMs - RUN_RESERVE_MS - loadedMs(i)) / (rounds.length - i);
    const spareMs = (roundMs - ROUND_OVERHEAD_MS) / 2;
    await Promise.all(
      round.map(async ({ row, paths }) => {
        const [onOverlay, onUnderlay] = paths as [MeshPath, MeshPath];
        const measure = (path: MeshPath) =>
          session.attempt(path.figures, () => measureLoaded(session, path, spareMs));
        row.conditions = await conditions.around(onUnderlay.from, onUnderlay.to, () =>
          measure(onOverlay),
        );
        await measure(onUnderlay);
        row.limit = likelyLimit(row, bitsPerSecond);
      }),
    );
  }
}

async function networkOf(session: BenchSession): Promise<string> {
  const { network: name } = session.settings;
  if (name === undefined) return session.createNetwork();
  const network = await new SwarmApi(session.client).network(name);
  if (network?.Scope !== 'swarm')
    throw usage(`--network: no overlay network '${name}': see 'shoal network ls'`);
  if (!network.Attachable)
    throw usage(
      `--network: ${name} is not attachable: create one with the same options and --attachable`,
    );
  return network.Id;
}

async function isEncrypted(session: BenchSession, networkId: string): Promise<boolean> {
  const options = (await new SwarmApi(session.client).network(networkId))?.Options ?? {};
  return isEncryptedHere({ Options: options }) || options[ENCRYPTION_OPTION] === 'sending';
}
