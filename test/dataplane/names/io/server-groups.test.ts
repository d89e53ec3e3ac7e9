import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import dns from 'dns-packet';
import t, { type Test } from 'tap';
import {
  planBackupServers,
  type ServerPlace,
} from '../../../../src/data-process/backup-servers.ts';
import {
  GroupForwarder,
  type ServerGroup,
} from '../../../../src/dataplane/names/io/server-groups.ts';
import { encode } from '../core/packets.ts';

const [NOERROR, SERVFAIL, NXDOMAIN] = [0, 2, 3];

/** Returns a group of one server. Without a code the server is silent. */
async function serve(t: Test, code?: number) {
  const socket = createSocket('udp4', (query, { port, address }) => {
    group.queries += 1;
    const { id, questions } = dns.decode(query);
    if (code !== undefined)
      socket.send(dns.encode({ type: 'response', id, questions, flags: code }), port, address);
  });
  await once(socket.bind(0, '127.0.0.1'), 'listening');
  t.teardown(() => void socket.close());
  const group = { servers: [`127.0.0.1#${socket.address().port}`], queries: 0 };
  return group;
}

async function codeOf(groups: readonly ServerGroup[], signal = new AbortController().signal) {
  const response = await new GroupForwarder().forward(
    groups,
    encode('a.example', 'A'),
    'udp',
    signal,
  );
  return response && response.readUInt8(3) & 15;
}

t.test('the first usable response wins', async (t) => {
  const [good, absent, lame] = [
    await serve(t, NOERROR),
    await serve(t, NXDOMAIN),
    await serve(t, SERVFAIL),
  ];
  const silent = { ...(await serve(t)), isDoubtful: true };
  t.equal(await codeOf([absent, good]), NXDOMAIN);
  t.equal(good.queries, 0, 'a later group is not asked without need');
  t.equal(await codeOf([lame, good]), NOERROR);
  t.equal(await codeOf([silent, silent, lame, absent]), NXDOMAIN);
  t.equal(
    await codeOf([lame, { ...lame }]),
    SERVFAIL,
    'an error is passed on if there is nothing better',
  );
  t.equal(await codeOf([silent, { ...silent }, good], AbortSignal.abort()), undefined);
  t.equal(await codeOf([]), undefined);
});

t.test('the servers of a node on its backup', async (t) => {
  const places: Record<string, ServerPlace> = {
    '127.0.0.53': 'local',
    '192.168.1.1': 'local',
    '192.168.8.1': 'backup',
    '10.177.0.34': 'private',
    '192.168.2.12': 'unchecked',
  };
  const exit = {
    link: 'wwan0',
    localAddress: '192.168.8.2',
    gateway: '192.168.8.1',
    mtuBytes: undefined,
  };
  const exit6 = { ...exit, localAddress: '2001:db8::2', gateway: 'fe80::1' };
  const plan = (host: string, all: string, exits: Parameters<typeof planBackupServers>[1]) => {
    const known = {
      host: host.split(' '),
      all: all.split(' '),
      placeOf: (one: string) => places[one] ?? 'internet',
    };
    const { local, moved } = planBackupServers(known, exits);
    return `${local.join(' ')} | ${moved.map(({ server }) => server).join(' ')}`;
  };
  t.equal(plan('192.168.1.1', '192.168.1.1', [exit]), '192.168.1.1 | 192.168.8.1');
  t.equal(plan('192.0.2.9', '192.0.2.9', [{ ...exit, gateway: undefined }]), ' | 192.0.2.9');
  t.equal(
    plan('127.0.0.53', '192.168.1.1 192.168.8.1 192.0.2.9', [exit, exit6]),
    '127.0.0.53 | 192.168.8.1 192.0.2.9 fe80::1%wwan0',
  );
  t.equal(
    plan('192.168.1.1', '192.168.1.1', [{ ...exit, gateway: '192.168.1.1' }]),
    '192.168.1.1 | 192.168.1.1',
    'both routers have the same factory address',
  );
  t.equal(
    plan('2001:db8::9', '2001:db8::9', [exit]),
    '2001:db8::9 | 192.168.8.1',
    'a family that the backup lacks',
  );
  t.equal(
    plan('10.177.0.34 192.168.1.1', '192.0.2.9', [exit]),
    '192.168.1.1 10.177.0.34 | 192.0.2.9 192.168.8.1 10.177.0.34',
    'a silent private server comes last on both ways',
  );
  t.equal(
    plan('192.168.2.12', '192.168.2.12', [exit]),
    ' | 192.168.8.1 192.168.2.12',
    "the host's route is the backup",
  );
});
