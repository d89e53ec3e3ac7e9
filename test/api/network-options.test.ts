import t from 'tap';
import { readNetworkSpec } from '../../src/api/wire/network-requests.ts';
import {
  mtuWarnings,
  OPTION_MTU,
  OPTION_VNI_LIST,
  optionRefusal,
  optionWarnings,
} from '../../src/model/network-options.ts';
import { networkObject } from './fake-backend.ts';

function withOptions(...keys: string[]) {
  const driverOptions = Object.fromEntries(keys.map((key) => [key, 'true']));
  return networkObject('n', { ...readNetworkSpec({ Name: 'n' }), driverOptions }, 4097);
}
const refuse = (key: string, value = 'false') => optionRefusal({ [key]: value });
const BRIDGE = 'com.docker.network.bridge';

t.test('an unknown option is refused with the probable intent, unless it is stored', async (t) => {
  for (const key of [
    ...['encrypt', 'Encrypted', 'encryption', 'encyrpted', 'secure', 'a.b.encrypted'],
    'com.docker.network.driver.overlay.encrypted',
  ]) {
    t.match(refuse(key), /did you mean encrypted\?$/, key);
    t.equal(optionRefusal({ [key]: '' }, { [key]: '' }), undefined);
  }
  for (const key of ['mtu', 'com.docker.network.mtu']) t.match(refuse(key), `mean ${OPTION_MTU}?`);
  t.match(refuse('internal'), "did you mean '--internal'");
  t.match(refuse('shoal.policy'), 'it is a label');
  t.match(refuse('colour'), 'omit it, or use encrypted');
  const many = Array.from({ length: 100 }, (_, i) => [`x${i}`, '']);
  t.match(optionRefusal(Object.fromEntries(many)), /and 90 more$/);
  const known = [
    'encrypted',
    OPTION_MTU,
    OPTION_VNI_LIST,
    'shoal.copy-dscp',
    'shoal.multicast-mbit',
  ];
  for (const key of known) t.equal(refuse(key), undefined, key);
  t.strictSame(optionWarnings(withOptions(...known)), []);
});

t.test(
  "the options of Docker's other drivers pass, unless they ask for a restriction",
  async (t) => {
    for (const key of [
      `${BRIDGE}.name`,
      'com.docker.network.enable_ipv6',
      `${BRIDGE}.enable_icc`,
    ]) {
      t.equal(refuse(key, 'true'), undefined, key);
      t.strictSame(optionWarnings(withOptions(key)), [`overlays ignore ${key}, as in Docker`]);
    }
    t.equal(refuse(`${BRIDGE}.host_binding_ipv4`, '0.0.0.0'), undefined);
    t.match(refuse(`${BRIDGE}.host_binding_ipv4`, '127.0.0.1'), 'shoal.bind');
    t.match(refuse(`${BRIDGE}.enable_icc`), 'shoal.policy=enforce');
    t.match(refuse(`${BRIDGE}.enable_ip_masquerade`), 'internal');
  },
);

t.test('only a capped MTU produces a warning', async (t) => {
  t.match(mtuWarnings({ ...withOptions(), mtuBytes: 1451 }, 1450), [/^MTU 1451 .* get 1450/]);
  t.strictSame(mtuWarnings({ ...withOptions(), mtuBytes: 1450 }, 1450), []);
  t.strictSame(mtuWarnings(withOptions(), 1450), []);
});
