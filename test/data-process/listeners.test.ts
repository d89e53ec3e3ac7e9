import t, { type Test } from 'tap';
import { silentLogger } from '../../src/base/logger.ts';
import { Listeners } from '../../src/data-process/listeners.ts';
import { encodePorts } from '../../src/data-process/port-rows.ts';
import { Rows } from '../../src/data-process/rows.ts';
import { InheritedSockets, openUdpInNetns, StaleDnat } from '../../src/dataplane/io/index.ts';
import { derivePublishedPorts } from '../../src/dataplane/services/ports/published-ports.ts';
import { enterNewNetns } from '../support/netns-fixture.ts';
import { skipUnless } from '../support/prerequisites.ts';

const skip = skipUnless('root', 'native');
if (!skip) enterNewNetns();

/** The changes publish TCP and UDP port 81. */
function prepare(t: Test, inheritedFds: number[]) {
  const ports = ['tcp', 'udp'].map((protocol) => ({
    protocol,
    publishedPort: 81,
    targetPort: 80,
  }));
  const services = [{ id: 's1', name: 'web', labels: {}, ports }];
  const derived = derivePublishedPorts({ services, endpoints: [], hostPorts: [] });
  const row = { published: encodePorts(derived.ports), hostPorts: [] };
  const rows = new Rows();
  const changes = [rows.apply({ table: 'ports', key: '', row })].filter((one) => one !== undefined);
  const config = { ingressDriver: 'auto', ingressThreads: 1 } as const;
  const listeners = new Listeners(config, rows, new InheritedSockets(inheritedFds), silentLogger);
  t.teardown(() => listeners.ingress.close());
  return { listeners, changes };
}

t.test(
  'TCP ports open before the predecessor retires, and UDP ports after',
  { skip },
  async (t) => {
    const { listeners, changes } = prepare(t, []);
    const listOpen = () =>
      listeners.ingress.portStates().flatMap(({ key, openAt }) => (openAt.length > 0 ? key : []));

    t.plan(4);
    const retire = async () => {
      t.strictSame(listOpen(), ['tcp/81']);
      t.equal(listeners.isApplied, false, 'the kernel path must keep the inherited UDP port');
      return [];
    };
    await listeners.takeOver(changes, retire, 0);
    t.strictSame(listOpen(), ['tcp/81', 'udp/81']);
    t.equal(listeners.isApplied, true);
  },
);

for (const isInherited of [false, true])
  t.test(
    `conntrack is scanned unless the socket is inherited: ${isInherited}`,
    { skip },
    async (t) => {
      const scans = t.capture(StaleDnat.prototype, 'clear');
      const fds = isInherited ? [openUdpInNetns('/proc/thread-self/ns/net', '::', 81)] : [];
      const { listeners, changes } = prepare(t, fds);
      await listeners.takeOver(changes, async () => [], 0);
      t.strictSame(scans.args(), isInherited ? [] : [[81, ['::']]]);

      const row = { published: [], hostPorts: [] };
      await listeners.apply(changes.map((change) => ({ ...change, row }) as typeof change));
      await listeners.apply(changes);
      t.strictSame(scans.args(), [[81, ['::']]], 'another program may have had the port meanwhile');
    },
  );
