import t from 'tap';
import { withStoredForm } from '../../../src/api/core/equal-spec.ts';
import { readServiceSpec } from '../../../src/api/wire/service-requests.ts';
import type { ServiceObject } from '../../../src/model/service-model.ts';

type Json = Record<string, unknown>;

const PORTS = [
  { Protocol: 'tcp', TargetPort: 80, PublishedPort: 8080, PublishMode: 'ingress' },
  { Protocol: 'tcp', TargetPort: 81, PublishedPort: 8081, PublishMode: 'ingress' },
];
const MOUNTS = [
  { Type: 'bind', Source: '/a', Target: '/a' },
  { Type: 'volume', Source: 'v', Target: '/v' },
];

const bodyOf = (container: Json = {}, task: Json = {}, ports: readonly Json[] = PORTS) => ({
  Name: 'web',
  TaskTemplate: { ContainerSpec: { Image: 'host', Mounts: MOUNTS, ...container }, ...task },
  EndpointSpec: { Ports: ports },
});

const stored = readServiceSpec(bodyOf());
const service = { spec: stored } as ServiceObject;

t.test('an equal spec in another form keeps the stored form', async (t) => {
  const noPrivileges = { CredentialSpec: null, SELinuxContext: null, NoNewPrivileges: false };
  const forms: Readonly<Record<string, Json>> = {
    tag: bodyOf({ Image: 'host:latest' }),
    registry: bodyOf({ Image: 'docker.io/library/host' }),
    privileges: bodyOf({ Privileges: noPrivileges }),
    mounts: bodyOf({
      Mounts: MOUNTS.toReversed().map((one) => ({ ...one, BindOptions: {}, VolumeOptions: {} })),
    }),
    ports: bodyOf({}, {}, PORTS.toReversed()),
    defaults: bodyOf(
      { DNSConfig: {}, Healthcheck: {} },
      { Resources: { Limits: {} }, RestartPolicy: { Condition: 'any' }, ForceUpdate: 0 },
    ),
  };
  for (const [name, body] of Object.entries(forms))
    t.strictSame(withStoredForm(readServiceSpec(body), service), stored, name);
});

t.test('a changed spec is used as requested', async (t) => {
  const changes: Readonly<Record<string, Json>> = {
    tag: bodyOf({ Image: 'host:2' }),
    digest: bodyOf({ Image: `host@sha256:${'0'.repeat(64)}` }),
    environment: bodyOf({ Env: ['A=1'] }),
    privileges: bodyOf({ Privileges: { NoNewPrivileges: true } }),
    mounts: bodyOf({ Mounts: [{ ...MOUNTS[0], ReadOnly: true }, MOUNTS[1]] }),
    init: bodyOf({ Init: false }),
    ports: bodyOf({}, {}, PORTS.slice(1)),
    restart: bodyOf({}, { RestartPolicy: { Condition: 'none' } }),
    placement: bodyOf({}, { Placement: { Constraints: ['node.role==worker'] } }),
    force: bodyOf({}, { ForceUpdate: 1 }),
  };
  for (const [name, body] of Object.entries(changes)) {
    const spec = readServiceSpec(body);
    t.strictSame(withStoredForm(spec, service), spec, name);
  }
});

t.test('a return to the previous spec keeps the form of its tasks', async (t) => {
  const spec = readServiceSpec(bodyOf({ Image: 'host:2' }));
  const updated = { spec, previousSpec: stored } as ServiceObject;
  const back = readServiceSpec(bodyOf({ Image: 'host:latest' }));
  t.strictSame(withStoredForm(back, updated), stored);
});
