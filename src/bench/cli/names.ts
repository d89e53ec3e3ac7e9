import { setTimeout as delay } from 'node:timers/promises';
import { medianOf } from '../../base/quantile.ts';
import { CLIENTS } from '../core/metrics.ts';
import type { BenchNode } from './nodes.ts';
import { failedPercent, setLatency } from './result.ts';
import type { BenchSession } from './session.ts';

const RESOLVER = { address: '127.0.0.11', port: 53 };
const RESOLVE_MS_MAX = 20_000;
const NEW_NAMES = 5;
/** Time for all nodes to start asking for a name before it is created. */
const HEAD_START_MS = 200;

export async function benchNames(
  session: BenchSession,
  nodes: readonly BenchNode[],
): Promise<void> {
  session.needsTime(2 * nodes.length * session.settings.durationMs);
  const network = await session.createNetwork();
  const endpoints = await session.openEndpoints(nodes, network);
  const clients = endpoints.map((from) => ({
    from,
    row: session.addRow(from.node),
    delaysMs: [] as number[],
    awaitName: (name: string) =>
      session.trial('await-name', from, RESOLVER, { name, durationMs: RESOLVE_MS_MAX }),
  }));

  for (const [i, { from, row, awaitName }] of clients.entries()) {
    session.progress(`queries on ${row.from}, ${i + 1} of ${nodes.length}`);
    const { name } = endpoints.at(i - 1)!;
    await session.attempt(row, async () => {
      await awaitName(name);
      const many = await session.trial('queries', from, RESOLVER, { name, streams: CLIENTS.names });
      const single = await session.trial('queries', from, RESOLVER, { name });
      setLatency(row, 'idle', single);
      row.values['queries'] = many.value;
      row.values['errors'] = failedPercent(single, many);
    });
  }

  // Timed here, so that the nodes' clocks need not agree: from the request to attach until a node reports the name.
  for (let i = 0; i < NEW_NAMES; i++) {
    session.progress(`new name ${i + 1} of ${NEW_NAMES}`);
    const name = session.newEndpointName();
    let startedMs = 0;
    const attach = async () => {
      await delay(HEAD_START_MS);
      startedMs = performance.now();
      await session.openEndpoint(nodes[i % nodes.length]!, network, name);
    };
    const watchers = clients.map(({ row, delaysMs, awaitName }) =>
      session.attempt(row, async () => {
        await awaitName(name);
        delaysMs.push(performance.now() - startedMs);
        row.values['propagation'] = medianOf(delaysMs);
      }),
    );
    await Promise.all([attach(), ...watchers]);
  }
}
