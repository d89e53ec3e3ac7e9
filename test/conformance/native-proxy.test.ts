import t, { type Test } from 'tap';
import { loadNative, nativeUnavailableReason } from '../../src/dataplane/io/index.ts';
import {
  type NativeDriverOptions,
  NativeProxyDriver,
} from '../../src/dataplane/services/proxy/index.ts';
import { freePort } from '../support/free-port.ts';
import {
  askUdp,
  endpoint,
  inputs,
  type OpenDriver,
  openIngress,
  udpBackend,
} from '../support/ingress-lab.ts';
import { until } from '../support/until.ts';
import { proxyConformance } from './proxy.ts';
import { datagramConformance, udpClient } from './proxy-datagrams.ts';
import { ejectionConformance } from './proxy-ejection.ts';
import { openLastingFlow, shareConformance } from './proxy-shares.ts';

const binding = loadNative();
if (binding === undefined) t.plan(0, nativeUnavailableReason());
else {
  const open =
    (options: Partial<NativeDriverOptions>): OpenDriver =>
    (policy) =>
      new NativeProxyDriver(policy, { binding, ...options });
  const conform = (t: Test, options: Partial<NativeDriverOptions>) => {
    proxyConformance(t, open(options));
    datagramConformance(t, {
      driver: (more) => open({ ...options, ...more }),
      knowsTarget: true,
    });
    shareConformance(t, (more) => open({ ...options, ...more }));
    ejectionConformance(t, open(options));
    t.end();
  };
  t.test('one thread', (t) => conform(t, {}));
  t.test('three threads, splicing early', (t) => conform(t, { threads: 3, spliceAfterBytes: 1 }));
  t.test('no preselected backends', (t) => conform(t, { preselectedMax: 0 }));

  t.test('drops and counts datagrams of flows beyond the limit', async (t) => {
    const [published, target] = [await freePort(), await freePort()];
    await udpBackend(t, '127.0.0.2', target);
    const ingress = openIngress(t, open({ udpFlowsMax: 1 }));
    ingress.update(inputs('udp', published, target, [endpoint('127.0.0.2')]));
    const [first, second] = [await udpClient(t), await udpClient(t)];
    await openLastingFlow(first, published);
    second.send('x', published, '127.0.0.1');
    await until(() => ingress.stats().datagramDrops['flows'] === 1);
    await until(() => ingress.stats().ports[0]?.ends.limit === 1);
    t.equal(await askUdp(first, 'y', published), '127.0.0.2 y', 'the first flow continues');
  });
}
