import t from 'tap';
import { LanCheck, type LanNeighbor } from '../../../src/data-process/routes/core/lan-check.ts';

type Table = Record<number, LanNeighbor['state']>;

/** @returns Whether the LAN is silent after these tables, and the hosts to probe. */
function after(...tables: Table[]) {
  const check = new LanCheck('192.168.1.0/25');
  const toEntries = (table: Table) =>
    Object.entries(table).map(([host, state]) => ({
      link: 2,
      address: `192.168.1.${host}`,
      state,
    }));
  const probes = tables.map((table) => check.step(toEntries(table))).at(-1);
  return [check.isSilent, probes?.map(({ address }) => Number(address.split('.')[3]))];
}

t.test('a LAN is silent from the failure of all neighbours until one replies', async (t) => {
  const lost: Table[] = [{ 1: 'reachable' }, { 1: 'failed' }, { 1: 'resolving' }];
  t.strictSame(after(...lost), [true, [1]]);
  t.strictSame(after(...lost, {}), [true, [1]], 'also when the entry has expired');
  t.strictSame(after(...lost, { 1: 'failed', 7: 'reachable' }), [false, []]);
});

t.test('an unused address, a new lookup and one device that is off prove nothing', async (t) => {
  t.strictSame(after({ 9: 'failed' }, { 9: 'failed' }), [false, []]);
  t.strictSame(after({ 1: 'stale' }, {}, { 1: 'resolving' }), [false, []]);
  const off: Table = { 1: 'failed', 200: 'stale' };
  t.strictSame(after({ 1: 'reachable' }, off, off), [false, [200]], 'others on the link are asked');
});
