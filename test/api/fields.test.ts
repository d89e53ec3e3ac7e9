import t from 'tap';
import * as z from 'zod';
import { listOf, read } from '../../src/api/wire/fields.ts';

t.test('a list that is too long is refused before any entry is read', async (t) => {
  const schema = z.object({ Mounts: listOf(z.object({ Target: z.string() }), 2) });
  t.strictSame(read(schema, { mounts: [{ target: '/a' }] }), { Mounts: [{ Target: '/a' }] });
  t.strictSame(read(schema, { Mounts: null }), { Mounts: [] });
  t.throws(() => read(schema, { Mounts: [{}] }), /invalid value of Mounts\.0\.Target/);
  t.throws(() => read(schema, { Mounts: 1 }), /invalid value of Mounts: expected array/);
  const entry = {
    get Target() {
      return t.fail('an entry was read');
    },
  };
  t.throws(() => read(schema, { mounts: [entry, entry, entry] }), /Mounts: at most 2 entries/);
});
