/** Published ports as JSON, for the data process. The ports of a service share one copy of its policy. */
import {
  decodeBalance,
  encodeBalance,
  type PublishedPort,
  type ServicePolicy,
} from '../dataplane/services/index.ts';

export type PortServiceRow = ReturnType<typeof encodePolicy> & {
  readonly ports: Omit<PublishedPort, keyof ServicePolicy>[];
};

/** The tasks of ports in ingress mode are left out: they are rows of their own. */
export function encodePorts(ports: readonly PublishedPort[]): PortServiceRow[] {
  const rows = new Map<string, PortServiceRow>();
  for (const whole of ports) {
    const { balance, clientAddress, access, bind, ...port } = whole;
    const row = rows.getOrInsertComputed(`${port.serviceId} ${port.mode}`, () => ({
      ...encodePolicy(whole),
      ports: [],
    }));
    row.ports.push(port.mode === 'host' ? port : { ...port, backends: [] });
  }
  return [...rows.values()];
}

export function decodePorts(rows: readonly PortServiceRow[]): PublishedPort[] {
  return rows.flatMap(({ ports, balance, bind, ...rest }) => {
    const policy: ServicePolicy = {
      ...rest,
      balance: decodeBalance(balance),
      bind: bind && { ...bind, interfaces: new Set(bind.interfaces) },
    };
    return ports.map((port) => ({ ...port, ...policy }));
  });
}

function encodePolicy({ balance, clientAddress, access, bind }: ServicePolicy) {
  return {
    balance: encodeBalance(balance),
    clientAddress,
    access,
    bind: bind && { ...bind, interfaces: [...bind.interfaces] },
  };
}
