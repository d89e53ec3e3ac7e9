import t from 'tap';
import { silentLogger } from '../../src/base/logger.js';
import { Listeners } from '../../src/data-process/listeners.js';
import { encodePorts } from '../../src/data-process/port-rows.js';
import { Rows } from '../../src/data-process/rows.js';
import { InheritedSockets } from '../../src/dataplane/io/index.js';
import { derivePublishedPorts } from '../../src/dataplane/services/ports/published-ports.js';
import { enterNewNetns } from '../support/netns-fixture.js';
import { skipUnless } from '../support/prerequisites.js';

const skip = skipUnless('root', 'native');
if (!skip) enterNewNetns();

t.test(
  'TCP ports open before the predecessor retires, and UDP ports after',
  { skip },
  async (t) => {
    const ports = ['tcp', 'udp'].map((protocol) => ({
      protocol,
      publishedPort: 81,
      targetPort: 80,
    }));
    const services = [{ id: 's1', name: 'web', labels: {}, ports }];
    const derived = derivePublishedPorts({ services, endpoints: [], hostPorts: [] });
    const row = { published: encodePorts(derived.ports), hostPorts: [] };
    const rows = new Rows();
    const changes = [rows.apply({ table: 'ports', key: '', row })].filter(
      (one) => one !== undefined,
    );
    const config = { ingressDriver: 'auto', ingressThreads: 1 } as const;
    const listeners = new Listeners(config, rows, new InheritedSockets([]), silentLogger);
    t.teardown(() => listeners.ingress.close());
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
