import t from 'tap';
import { checkMemory } from '../../../src/health/problems/index.ts';

const MIB = 2 ** 20;

t.test('less memory than the minimum is a warning', async (t) => {
  t.match(checkMemory(128 * MIB, 160), {
    code: 'memory_low',
    text: /has 128 MiB of memory and needs at least 160 MiB/,
  });
  t.match(checkMemory(160 * MIB - 1, 160), { text: /has 159 MiB/ });
  t.equal(checkMemory(160 * MIB, 160), undefined);
  t.equal(checkMemory(2 ** 40, 160), undefined);
});
