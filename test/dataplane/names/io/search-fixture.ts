/** A resolver with the search domains a.test and b.test, in front of an upstream server on loopback. */
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { decode, encode } from 'dns-packet';
import { silentLogger } from '../../../../src/base/logger.ts';
import { openTcpListenerInNetns, openUdpInNetns } from '../../../../src/dataplane/io/index.ts';
import { NameIndex, NameServer } from '../../../../src/dataplane/names/index.ts';
import type { Teardown } from '../../../e2e/support/process.ts';

const [SERVFAIL, NXDOMAIN] = [2, 3];
/** The addresses of each name, or its error code. */
const ZONE: Readonly<Record<string, readonly string[] | number>> = {
  'web.a.test': ['192.0.2.1', '2001:db8::1'],
  'nas.a.test': ['192.0.2.2'],
  'nas.b.test': ['192.0.2.3', '2001:db8::3'],
  'six.b.test': ['2001:db8::4'],
  camera: [],
  'camera.a.test': [],
  'camera.b.test': ['192.0.2.5'],
  printer: SERVFAIL,
  'printer.a.test': ['192.0.2.6'],
  router: ['192.0.2.7'],
  'router.a.test': ['192.0.2.8', '2001:db8::8'],
};

export const SEARCH_CASES = [
  ['web', ['10.0.0.2'], 'a service takes precedence'],
  ['nas', ['192.0.2.2'], 'both families come from the first domain'],
  ['six', ['2001:db8::4'], 'a later domain, with IPv6 only'],
  ['camera', ['192.0.2.5'], 'names without addresses, such as top-level domains, are skipped'],
  ['printer', ['192.0.2.6'], 'the upstream server fails for single labels'],
  ['router', ['192.0.2.7'], 'the upstream server knows the single label'],
  ['nas.b.test', ['192.0.2.3', '2001:db8::3'], 'a full name'],
  ['nothing', [], 'an unknown name'],
] as const;

/** `asked` has the names that the upstream server is asked for. */
export async function openSearchingResolver(
  t: Teardown,
  address: string,
  port: number,
): Promise<{ asked: string[]; server: NameServer }> {
  const asked: string[] = [];
  const upstream = createSocket('udp4', (message, client) => {
    const { id, questions = [] } = decode(message);
    const { name, type } = questions[0]!;
    asked.push(name);
    const entry = ZONE[name] ?? NXDOMAIN;
    const answers = (typeof entry === 'number' ? [] : entry)
      .map((data) => ({ name, data, type: data.includes(':') ? 'AAAA' : 'A' }) as const)
      .filter((record) => record.type === type);
    const flags = 0x180 | (typeof entry === 'number' ? entry : 0);
    upstream.send(
      encode({ type: 'response', id, flags, questions, answers }),
      client.port,
      client.address,
    );
  });
  await once(upstream.bind(0, '127.0.0.1'), 'listening');
  const server = await NameServer.open({
    udpFd: openUdpInNetns(undefined, address, port),
    tcpFd: openTcpListenerInNetns(undefined, address, port),
    names: new NameIndex([
      {
        network: 'mesh',
        entries: [
          { name: 'web', aliases: [], addresses: ['10.0.0.2'], srv: { targets: [], ports: [] } },
        ],
      },
    ]),
    upstreams: [`127.0.0.1#${upstream.address().port}`],
    searchDomains: () => ['a.test', 'b.test.'],
    seed: 1,
    log: silentLogger,
  });
  t.teardown(() => {
    upstream.close();
    return server.close();
  });
  return { asked, server };
}
