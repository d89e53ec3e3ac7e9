import { createSocket } from 'node:dgram';
import dns from 'dns-packet';
import { openUdpInNetns } from '../../../src/dataplane/io/index.ts';
import type { Teardown } from './process.ts';

/** @param answer Returns `undefined` to stay silent. */
export function serveNames(
  t: Teardown,
  netns: string,
  address: string,
  answer: (name: string) => string | undefined,
) {
  const socket = createSocket('udp4', (query, client) => {
    const { id, questions = [] } = dns.decode(query);
    const name = questions[0]?.name ?? '';
    const data = answer(name);
    if (data === undefined) return;
    const answers = [{ type: 'A' as const, name, data }];
    socket.send(
      dns.encode({ type: 'response', id, questions, answers }),
      client.port,
      client.address,
    );
  });
  socket.bind({ fd: openUdpInNetns(netns, address, 53) });
  t.teardown(() => void socket.close());
}
