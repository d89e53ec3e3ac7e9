import t from 'tap';
import type { Manager } from '../../../../src/control/index.js';
import { BenchRuns, UNREACHABLE_SWEEPS } from '../../../../src/tools/bench/node/runs.js';
import { BENCH_LABEL } from '../../../../src/tools/bench/wire/objects.js';

t.test(
  "a manager removes its own ended runs, a lost manager's later, and nothing else",
  async (t) => {
    const idOf = (owner: string) => owner.padEnd(25, '0');
    const config = (id: string, name: string, owner?: string) => ({
      id,
      spec: { name, labels: owner ? { [BENCH_LABEL]: `${idOf(owner)}/12345678` } : {} },
    });
    let configs = [
      ...['self', 'lost', 'ready'].map((owner) => config(owner, 'shoal-bench', owner)),
      config('no label', 'shoal-bench'),
      config('other name', 'web', 'self'),
    ];
    const manager = {
      group: { nodeId: idOf('self') },
      node: (id: string) => ({ manager: {}, state: id === idOf('lost') ? 'down' : 'ready' }),
      services: () => [],
      networks: () => [],
      configs: () => configs,
      async createConfig(spec: (typeof configs)[number]['spec']) {
        configs.push({ id: 'open', spec });
      },
      async removeConfig(id: string) {
        configs = configs.filter((one) => one.id !== id);
      },
    } as unknown as Manager;
    const runs = new BenchRuns();
    await runs.open(manager, new AbortController().signal);
    const left = () => configs.map(({ id }) => id).join();
    for (let i = 1; i < UNREACHABLE_SWEEPS; i++) await runs.sweep(manager);
    t.equal(left(), 'lost,ready,no label,other name,open');
    await runs.sweep(manager);
    t.equal(left(), 'ready,no label,other name,open');
  },
);
