import { silentLogger } from '../../src/base/logger.ts';
import { loadNative, nativeUnavailableReason } from '../../src/dataplane/io/index.ts';
import type { IngressEndpoint } from '../../src/dataplane/services/index.ts';
/**
 * The ingress of one node without an agent: one published port, TCP and UDP.
 *
 *   shoal-proxy.js DRIVER PORT TCP_TARGET UDP_TARGET ADDRESS,… [FLAG…]
 */
import { derivePublishedPorts } from '../../src/dataplane/services/ports/published-ports.ts';
import {
  Ingress,
  NativeProxyDriver,
  PortableProxyDriver,
} from '../../src/dataplane/services/proxy/index.ts';

const [driver, port, tcpTarget, udpTarget, addresses = '', ...flags] = process.argv.slice(2);

const noNamespaces = () => {
  throw new Error('the bench uses no task namespaces');
};
const sockets = { tcp: noNamespaces, udp: noNamespaces };

function nativeBinding() {
  const binding = loadNative();
  if (binding === undefined) throw new Error(nativeUnavailableReason());
  return binding;
}

/** Numeric options of the native driver, such as `--threads=2`. */
const options = Object.fromEntries(
  flags.map((flag) => {
    const [name = '', value] = flag.replace(/^--/, '').split('=');
    return [name, Number(value)];
  }),
);

const ingress = new Ingress({
  seed: 1,
  driver: (policy) =>
    driver === 'native'
      ? new NativeProxyDriver(policy, { binding: nativeBinding(), ...options })
      : new PortableProxyDriver(policy, { sockets }),
  log: {
    ...silentLogger,
    warn: (fields, message) => process.stderr.write(`${message}: ${JSON.stringify(fields)}\n`),
  },
  portHolder: () => ({ text: 'another process', program: '' }),
});

const endpointsOf = (serviceId: string): IngressEndpoint[] =>
  addresses.split(',').map((address) => ({
    serviceId,
    taskId: address,
    slot: 1,
    addresses: [address],
    state: 'ready',
    isLocal: false,
  }));

const serviceOf = (id: string, protocol: string, targetPort: string | undefined) => ({
  id,
  name: id,
  labels: {},
  ports: [{ protocol, publishedPort: Number(port), targetPort: Number(targetPort) }],
});

const { ports } = derivePublishedPorts({
  services: [serviceOf('tcp', 'tcp', tcpTarget), serviceOf('udp', 'udp', udpTarget)],
  // The UDP echo replies from its host's first address only.
  endpoints: [...endpointsOf('tcp'), ...endpointsOf('udp').slice(0, 1)],
  hostPorts: [],
});
ingress.update(ports);
// The addon's threads do not keep the process running.
setInterval(() => undefined, 60_000);
process.once('SIGTERM', () => void ingress.close().then(() => process.exit(0)));
