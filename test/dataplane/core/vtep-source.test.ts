import t from 'tap';
import { DriverVteps, type PacketIo } from '../../../src/dataplane/io/index.ts';

t.test('only nodes of the same family get datagrams from the advertised address', async (t) => {
  const sources = new Map<number, string | undefined>();
  const io: Pick<PacketIo, 'setVtep' | 'removeVtep'> = {
    setVtep: (index, _address, _port, source) => void sources.set(index, source),
    removeVtep: (index) => void sources.delete(index),
  };
  const vteps = new DriverVteps(io);
  for (const [index, address] of ['192.0.2.2', '192.0.2.9', 'fd00::2', '192.0.2.3'].entries())
    vteps.setVtep(index, address, 4789);
  vteps.removeVtep(3);
  for (const [address, expected] of [
    ['192.0.2.1', ['192.0.2.1', undefined, undefined]],
    ['fd00::1', [undefined, undefined, 'fd00::1']],
    [undefined, [undefined, undefined, undefined]],
  ] as const) {
    vteps.setSource({ address, staticVteps: ['192.0.2.9'] });
    t.strictSame([...sources.values()], expected, `from ${address}`);
  }
});
