/** A port of a container that is published on all addresses of its node. */
export interface ContainerPort {
  readonly protocol: 'tcp' | 'udp';
  readonly targetPort: number;
  /** In a request, 0 asks for any free port. */
  readonly publishedPort: number;
}

const ANYWHERE = ['0.0.0.0', '::'];

/** Returns `Ports` of an entry of `GET /containers/json`. */
export const listedPortsJson = (ports: readonly ContainerPort[]) =>
  ports.flatMap(({ protocol, targetPort, publishedPort }) =>
    ANYWHERE.map((IP) => ({
      IP,
      PrivatePort: targetPort,
      PublicPort: publishedPort,
      Type: protocol,
    })),
  );

/** Returns `NetworkSettings.Ports` of `GET /containers/ID/json`. */
export function inspectedPortsJson(ports: readonly ContainerPort[]) {
  const byTarget: Record<string, { HostIp: string; HostPort: string }[]> = {};
  for (const { protocol, targetPort, publishedPort } of ports) {
    const key = `${targetPort}/${protocol}`;
    const bindings = ANYWHERE.map((HostIp) => ({ HostIp, HostPort: String(publishedPort) }));
    byTarget[key] = [...(byTarget[key] ?? []), ...bindings];
  }
  return byTarget;
}

/** Returns the distinct TCP ports among exposed ones, such as `80`, `53/udp` or `8000-8010/tcp`. A range gives its ends. */
export function listTcpPorts(exposed: readonly string[]): number[] {
  const ends = exposed.flatMap(
    (text) => /^(\d{1,5})(?:-(\d{1,5}))?(?:\/tcp)?$/.exec(text)?.slice(1) ?? [],
  );
  return new Set(ends.map(Number))
    .values()
    .filter((port) => port >= 1 && port <= 65_535)
    .toArray();
}
