import { CLIENTS } from './metrics.js';
import type { BenchNode } from './nodes.js';
import { failedPercent, setLatency } from './result.js';
import type { Session } from './session.js';

const TRIALS_PER_MANAGER = 3;

export async function benchControl(
  session: Session,
  managers: readonly BenchNode[],
): Promise<void> {
  const { durationMs } = session.settings;
  session.needsTime(TRIALS_PER_MANAGER * managers.length * durationMs);
  const measured = managers.map((node) => ({ node, row: session.addRow(node) }));
  for (const [i, { node, row }] of measured.entries()) {
    session.progress(`writes and reads on ${node.name}, ${i + 1} of ${managers.length}`);
    const trial = async (load: string, kind: 'write' | 'read', clients: number) => {
      const result = await session.controlTrial(node, { kind, clients, durationMs });
      setLatency(row, load, result);
      return result;
    };
    await session.attempt(row, async () => {
      const single = await trial('idle', 'write', 1);
      const many = await trial('loaded', 'write', CLIENTS.control);
      row.values['writes'] = many.value;
      row.values['errors'] = failedPercent(single, many, await trial('read', 'read', 1));
    });
  }
}
