import t from 'tap';
import { loadConfig } from '../../../src/agent/host/config.ts';
import { decodeUplinks, encodeUplinks } from '../../../src/model/uplinks.ts';
import { fc } from '../../support/properties.ts';

t.test('the option takes a list in any usual spelling', async (t) => {
  for (const uplinks of ['eth0,wwan0', ' eth0, wwan0,\r\n', 'eth0 wwan0', ['eth0', 'wwan0']])
    t.strictSame(loadConfig({ uplinks }).uplinks, ['eth0', 'wwan0']);
  for (const uplinks of ['', [], undefined, 'none', ['none']])
    t.strictSame(loadConfig({ uplinks }).uplinks, []);
  // An agent that started with this list before an upgrade must start afterwards. `--validate` warns of it.
  t.strictSame(loadConfig({ uplinks: ['Wired connection 1'] }).uplinks, [
    'Wired',
    'connection',
    '1',
  ]);
  for (const uplinks of ['a,a', 'a,b,c,d,e', 'lo', '192.0.2.1', 'eth0"', 'x'.repeat(16), 7])
    t.throws(() => loadConfig({ uplinks }), /different interfaces in order of preference/);
});

t.test('any label is read, and written back with the same meaning', async (t) => {
  const word = fc.oneof(
    fc.constantFrom('eth0', ':', ',', ':active', ':working', ':no_route'),
    fc.string(),
  );
  const property = fc.property(fc.array(word), (words) => {
    const text = encodeUplinks(decodeUplinks(words.join('')));
    return encodeUplinks(decodeUplinks(text)) === text;
  });
  await t.resolves(fc.assert(property));
});

t.test('only a listed uplink can be metered', async (t) => {
  const uplinks = 'eth0,wwan0';
  t.has(loadConfig({ uplinks, 'metered-uplinks': ' wwan0\r\n' }), {
    meteredUplinks: ['wwan0'],
    linkProfile: 'lan',
    relaysWhenMetered: false,
  });
  for (const keys of [{ uplinks: 'eth0' }, {}])
    t.throws(() => loadConfig({ ...keys, 'metered-uplinks': 'wwan0' }), /not in uplinks: add it/);
  t.throws(
    () => loadConfig({ uplinks, 'metered-uplinks': 'wwan0', 'link-profile': 'wan' }),
    /makes every uplink metered/,
  );
});
