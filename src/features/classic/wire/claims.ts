import {
  asList,
  asNumber,
  asObject,
  asText,
  type JsonValue,
} from '../../../api/wire/json-values.ts';

/** A port of the node that a container publishes whenever it runs. */
export interface PortClaim {
  readonly port: string;
  /** `tcp`, `udp` or `sctp`. */
  readonly protocol: string;
  /** An empty text means all addresses of the node. */
  readonly ip: string;
}

/** Resources that a container reserves on its node, even while it is stopped. */
export interface ContainerClaims {
  readonly ports: readonly PortClaim[];
  readonly cpus: number;
  readonly memoryBytes: number;
}

const NANO = 1e9;

export function claimsOf(config: JsonValue, hostConfig: JsonValue): ContainerClaims {
  return {
    ports: isOnHostNetwork(hostConfig)
      ? Object.keys(asObject(config['ExposedPorts'])).map((key) => ({ ...portOf(key), ip: '' }))
      : portsOf(hostConfig['PortBindings']),
    cpus: cpusOf(hostConfig),
    memoryBytes: asNumber(hostConfig['Memory']),
  };
}

export const isWildcardHostIp = (ip: unknown) => ip === '' || ip === '0.0.0.0' || ip === '::';

export const isOnHostNetwork = (hostConfig: JsonValue): boolean =>
  hostConfig['NetworkMode'] === 'host';

/** Reads `PortBindings`, without ports that the engine chooses. */
function portsOf(bindings: unknown): PortClaim[] {
  return Object.entries(asObject(bindings)).flatMap(([key, list]) =>
    asList(list).flatMap((one) => {
      const { HostPort: port, HostIp: ip } = asObject(one);
      const text = asText(port);
      // With `0` or a range the engine chooses.
      if (!/^[1-9]\d*$/.test(text)) return [];
      return [{ ...portOf(key), port: text, ip: asText(ip) }];
    }),
  );
}

/** @param key `80/tcp` */
function portOf(key: string): { readonly port: string; readonly protocol: string } {
  const [port = '', protocol = 'tcp'] = key.split('/');
  return { port, protocol };
}

/** `--cpus`, or `-c`, which the classic Swarm read as whole CPUs. */
function cpusOf(hostConfig: JsonValue): number {
  const nano = asNumber(hostConfig['NanoCpus']);
  return nano > 0 ? nano / NANO : asNumber(hostConfig['CpuShares']);
}
