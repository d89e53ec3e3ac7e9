import { until } from '../support/until.ts';
import { type Host, START_TIMEOUT_MS } from './host.ts';
import type { Site } from './site.ts';
import { SERVER_PORT, serverCommand } from './traffic.ts';

/** The recipes open 8080 to 8089. `closed` is a second port of the service `there`. */
export const PORTS = { here: 8081, there: 8082, proxied: 8083, closed: 9090 } as const;

export function startAgent(host: Host): Promise<void> {
  const ping = 'curl -sf --unix-socket /run/shoal/docker.sock http://localhost/_ping';
  return host.start('agent', 'shoal agent', ping);
}

/**
 * Makes `host` the manager and `peer` a worker. The service `here` runs on the host, `there` and `proxied` on the peer.
 *
 * @param init Creates the swarm.
 * @param peerLink The peer advertises its IPv4 address.
 */
export async function startSwarm(
  { host, peer }: Site,
  init: string,
  peerLink: string,
): Promise<void> {
  await Promise.all([startAgent(host), startAgent(peer)]);
  const [join] = /swarm join --token .*/.exec(await host.sh(init)) ?? [];
  await Promise.all([
    peer.sh(`shoal ${join} --advertise-addr ${peerLink}`),
    host.sh('shoal network create mesh'),
  ]);
  const publish = (port: number) => `-p ${port}:${SERVER_PORT} -p ${port}:${SERVER_PORT}/udp`;
  const services = [
    ['here', host, ''],
    ['there', peer, publish(PORTS.closed)],
    // The label keeps the port off the kernel path.
    ['proxied', peer, '--label shoal.connections-max=1000'],
  ] as const;
  await Promise.all(
    services.map(async ([name, node, flags]) => {
      await host.sh(`shoal service create --detach --name ${name} --network mesh ${publish(PORTS[name])} ${flags} \
        --constraint node.hostname==${node === host ? 'host' : 'peer'} --user root host ${serverCommand(name)}`);
      await until(`${name} runs`, START_TIMEOUT_MS, () => node.succeeds(`pgrep -x server-${name}`));
    }),
  );
}
