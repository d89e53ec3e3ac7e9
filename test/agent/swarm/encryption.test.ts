import { setTimeout as delay, setImmediate } from 'node:timers/promises';
import t from 'tap';
import type { Log } from '../../../src/agent/host/log.ts';
import { EncryptionReport } from '../../../src/agent/swarm/encryption-report.ts';
import {
  type EncryptionFacts,
  obstacleWarnings,
  plainPathWarnings,
} from '../../../src/agent/swarm/encryption-warnings.ts';
import type { NetworkObject } from '../../../src/model/swarm-model.ts';
import { networkSpec, silent } from '../../control/support.ts';

function factsOf(own: string, peer: string, more: object = {}): EncryptionFacts {
  const network = (name: string, vni: number, fields = {}) =>
    ({ spec: networkSpec(name), vni, ...fields }) as NetworkObject;
  return {
    assignments: {
      networks: [network('open', 1), network('closed', 2, { isSealed: true }), network('far', 3)],
      nodes: [{ hostname: 'b', dataPathAddress: peer }],
    },
    underlay: { address: own },
    dataplane: { tables: { segments: new Map([1, 2].map((vni) => [vni, { senders: [peer] }])) } },
    paths: { list: () => [], aliases: () => new Map() },
    manager: undefined,
    encryption: { obstacles: {} },
    ...more,
  } as never;
}

t.test('plain VXLAN to or from a public address is named', async (t) => {
  for (const [own, peer, isNamed] of [
    ['10.0.0.1', '192.168.0.2', false],
    ['100.64.0.1', '100.64.0.2', false],
    ['fd00::1', 'fd00::2', false],
    ['10.0.0.1', '11.0.0.2', true],
    ['11.0.0.1', '10.0.0.2', true],
    ['fd00::1', '2a00::2', true],
  ] as const)
    t.strictSame(
      plainPathWarnings(factsOf(own, peer)).map(({ text }) => text),
      isNamed
        ? [
            `traffic of network open uses public addresses without encryption, between ${own} and peer b (${peer})`,
          ]
        : [],
    );
  for (const [transport, count] of [
    ['udp', 0],
    ['vxlan', 1],
  ] as const) {
    const paths = {
      list: () => [{ transport, endpoint: '11.0.0.2:4789' }],
      aliases: () => new Map([['11.0.0.2', '11.0.0.2']]),
    };
    t.equal(plainPathWarnings(factsOf('10.0.0.1', '11.0.0.2', { paths })).length, count, transport);
  }
});

t.test('a node names the encrypted networks that it cannot serve', async (t) => {
  const encryption = { obstacles: { isUnsupported: true, staticVnis: [1, 2] } } as const;
  t.match(
    obstacleWarnings(factsOf('10.0.0.1', '10.0.0.2', { encryption })).map(({ text }) => text),
    [/^this node cannot use network closed, /, /^the static VTEPs of network closed are ignored/],
  );
});

t.test('a step is confirmed only when it is applied and saved', async (t) => {
  const cluster = { encryptionStep: 7 };
  const sent: unknown[] = [];
  let isSaved = true;
  let finish = () => {};
  const report: EncryptionReport = new EncryptionReport({
    session: { saved: async () => isSaved, refreshRegistration: () => sent.push(report.value) },
    log: silent as Log,
    canEncrypt: true,
    staticVteps: [{ vni: 9 }, { vni: 9 }],
    cluster: () => cluster,
    apply: () =>
      new Promise((resolve) => {
        finish = resolve;
      }),
  });
  const after = async (change: () => unknown) => {
    change();
    report.update();
    // A confirmation begins with a timer of no delay, which fires before a later one.
    await setImmediate();
    await delay(0);
    return sent.splice(0);
  };
  t.strictSame(await after(() => report.start()), []);
  t.strictSame(await after(() => Object.assign(cluster, { encryptionStep: 8 })), []);
  t.strictSame(await after(() => finish()), [{ step: 7, staticVnis: [9] }]);
  isSaved = false;
  t.strictSame(await after(() => finish()), []);
  report.close();
});
