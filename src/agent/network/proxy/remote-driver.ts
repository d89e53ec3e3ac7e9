import type { ProxyDriver } from '../../../dataplane/services/proxy/index.js';
import type { ProxyClient } from './client.js';

/**
 * The agent's driver of published ports. It has no flows: the proxy process derives the same ports from its rows and
 * balances by itself. This driver reports where they could not be opened.
 */
export function remoteDriver(kind: ProxyDriver['kind'], proxy: ProxyClient): ProxyDriver {
  const ignore = () => {};
  return {
    kind,
    flowCount: 0,
    open: async (_listener, protocol, port, addresses) =>
      (await proxy.listen(`${protocol}/${port}`)) ??
      addresses.map((address) => ({ address, errno: 'the proxy process is not running' })),
    close: ignore,
    flows: () => [],
    resetGone: ignore,
    deliverEvents: ignore,
    returnPreselected: ignore,
    stop: async () => {},
  };
}
