import t from 'tap';
import { codec } from '../../src/base/codec.ts';

type Shape = { kind: 'dot' } | { kind: 'path'; isClosed: boolean; steps: readonly number[] };

const STEP = codec.where(codec.u16, (step) => step !== 0);
const SHAPE = codec.union<Shape>({
  dot: [1, {}],
  path: [7, { isClosed: codec.flag, steps: codec.list(codec.u8, 2, STEP) }],
});

t.test('writes the code and then the fields in their order, and reads them back', async (t) => {
  const path: Shape = { kind: 'path', steps: [3, 256], isClosed: true };
  const bytes = codec.encode(SHAPE, path);
  t.strictSame([...bytes], [7, 1, 2, 0, 3, 1, 0]);
  t.strictSame(codec.decode(SHAPE, bytes), path);
  t.strictSame(codec.decode(SHAPE, Uint8Array.of(1)), { kind: 'dot' });
});

t.test('refuses bytes that are not exactly one valid value', async (t) => {
  const cases = {
    empty: [],
    'unknown code': [2],
    'trailing byte': [1, 0],
    truncated: [7, 1, 1, 0],
    'too many items': [7, 1, 3, 0, 1, 0, 1, 0, 1],
    'invalid item': [7, 1, 1, 0, 0],
  };
  for (const [name, bytes] of Object.entries(cases))
    t.equal(codec.decode(SHAPE, Uint8Array.from(bytes)), undefined, name);
});
