import t from 'tap';
import { PortableProxyDriver } from '../../src/dataplane/services/proxy/index.ts';
import { noNamespaces, portable } from '../support/ingress-lab.ts';
import { proxyConformance } from './proxy.ts';
import { datagramConformance } from './proxy-datagrams.ts';
import { ejectionConformance } from './proxy-ejection.ts';
import { shareConformance } from './proxy-shares.ts';

proxyConformance(t, portable);
ejectionConformance(t, portable);
datagramConformance(t, {
  driver: (options) => (policy) =>
    new PortableProxyDriver(policy, { sockets: noNamespaces, ...options }),
  knowsTarget: false,
});
shareConformance(
  t,
  (options) => (policy) => new PortableProxyDriver(policy, { sockets: noNamespaces, ...options }),
);
