import t from 'tap';
import {
  parseAgentMessage,
  parseManagerMessage,
} from '../../../src/control/dispatch/wire/messages.ts';
import {
  parseForwardRequest,
  parseForwardResponse,
} from '../../../src/control/forward/wire/messages.ts';
import { fc } from '../../support/properties.ts';
import { node, nodeId, REGISTRATION } from '../support.ts';

const assignments = (tables: object) => ({
  kind: 'assignments',
  reset: false,
  done: true,
  change: { era: 0, version: 1, ...tables },
});

t.test(
  'an unknown kind is unsupported; anything else that does not parse is malformed',
  async (t) => {
    for (const parse of [parseAgentMessage, parseManagerMessage, parseForwardRequest]) {
      t.strictSame(parse({ kind: 'later' }), { kind: 'unsupported' });
      t.strictSame(parse({ kind: 'later', request: 3 }), { kind: 'unsupported', request: 3 });
      for (const value of [null, 'later', [], {}, { kind: 5 }, { kind: 'x'.repeat(65) }])
        t.equal(parse(value), undefined);
    }
    t.strictSame(parseManagerMessage({ kind: 'goodbye', reason: 'later' }), {
      kind: 'unsupported',
    });
    t.strictSame(parseForwardResponse({ kind: 'later', request: 3 }), {
      kind: 'unknown',
      request: 3,
    });
  },
);

t.test(
  'exactly the rows with unknown values are dropped, as are unknown tables and fields',
  async (t) => {
    const row = fc.tuple(
      fc.constantFrom('vip', 'later'),
      fc.array(fc.constantFrom('tcp', 'udp', 'later'), { maxLength: 3 }),
    );
    await fc.assert(
      fc.property(fc.array(row), (rows) => {
        const services = rows.map(([endpointMode, protocols], i) => ({
          id: nodeId(i),
          version: 1,
          name: 'web',
          labels: {},
          endpointMode,
          virtualIps: [],
          ports: protocols.map((protocol) => ({
            protocol,
            targetPort: 80,
            publishMode: 'host',
            publishedPort: 80,
          })),
          networks: [],
        }));
        const known = services.filter((service) => !JSON.stringify(service).includes('later'));
        const put = services.map((service) => ({ ...service, added: 1 }));
        const parsed = parseManagerMessage(
          assignments({ services: { put, remove: [] }, volumes: {} }),
        );
        return (
          JSON.stringify(parsed) ===
          JSON.stringify(assignments({ services: { put: known, remove: [] } }))
        );
      }),
      { seed: 1 },
    );
    t.pass('for all lists');
  },
);

t.test('a node with unknown values stays a member', async (t) => {
  const entry = {
    ...node(nodeId(1)),
    hostname: 'a',
    role: 'later',
    availability: 'later',
    state: 'later',
  };
  t.has(
    parseManagerMessage(assignments({ nodes: { put: [entry], remove: [] } })),
    assignments({ nodes: { put: [{ role: 'worker', availability: 'pause', state: 'unknown' }] } }),
  );
  const message = (genericResources: object[]) => ({
    kind: 'registration',
    registration: {
      ...REGISTRATION,
      description: { ...REGISTRATION.description, genericResources },
    },
  });
  t.strictSame(parseAgentMessage(message([{ kind: 'later' }])), message([]));
});
