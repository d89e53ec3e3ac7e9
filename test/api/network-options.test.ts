import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { readNetworkSpec } from '../../src/api/wire/network-requests.ts';
import {
  mtuWarnings,
  OPTION_MTU,
  OPTION_VNI_LIST,
  optionWarnings,
} from '../../src/model/network-options.ts';
import { shoal } from '../cli/shoal.ts';
import { networkObject } from './fake-backend.ts';
import { serve, temporaryFolder } from './harness.ts';

function withOptions(...keys: string[]) {
  const driverOptions = Object.fromEntries(keys.map((key) => [key, 'true']));
  return networkObject('n', { ...readNetworkSpec({ Name: 'n' }), driverOptions }, 4097);
}
const warn = (...keys: string[]) => optionWarnings(withOptions(...keys)).join();

t.test('an unknown option produces a warning with the probable intent', async (t) => {
  for (const key of [
    'encrypt',
    'Encrypted',
    'encryption',
    'encyrpted',
    'secure',
    'a.b.encrypted',
  ]) {
    t.match(warn(key), /NOT encrypted.*--encrypt-network n'$/, key);
    t.match(optionWarnings({ ...withOptions(key), isSealed: true }), [/has no effect/]);
  }
  t.match(warn('mtu'), `did you mean ${OPTION_MTU}?`);
  t.match(warn('shoal.policy'), 'it is a label');
  t.match(warn('com.docker.network.bridge.name'), /no effect: omit it$/);
  t.match(warn(...Array.from({ length: 100 }, (_, i) => `x${i}`)), /without effect: 84$/);
  t.equal(
    warn('encrypted', OPTION_MTU, OPTION_VNI_LIST, 'shoal.copy-dscp', 'shoal.multicast-mbit'),
    '',
  );
});

t.test('only a capped MTU produces a warning', async (t) => {
  t.match(mtuWarnings({ ...withOptions(), mtuBytes: 1451 }, 1450), [/^MTU 1451 .* get 1450/]);
  t.strictSame(mtuWarnings({ ...withOptions(), mtuBytes: 1450 }, 1450), []);
  t.strictSame(mtuWarnings(withOptions(), 1450), []);
});

t.test('the API, network create and stack deploy report it', async (t) => {
  const { call, socketPath } = await serve(t);
  const warning = 'option encrypt is unknown, so the network is NOT encrypted';
  const made = await call('POST', '/networks/create', { Name: 'a', Options: { encrypt: '' } });
  t.match(made, { status: 201, body: { Warning: `network a: ${warning}` } });
  const file = join(temporaryFolder(t), 'compose.yaml');
  writeFileSync(
    file,
    '{services: {web: {image: web}}, networks: {default: {driver_opts: {encrypt: "true"}}}}',
  );
  for (const line of ['network create --opt encrypt b', `stack deploy --detach -c ${file} shop`])
    t.match(
      await shoal(line.split(' '), { SHOAL_SOCKET: socketPath }),
      { code: 0, stderr: warning },
      line,
    );
});
