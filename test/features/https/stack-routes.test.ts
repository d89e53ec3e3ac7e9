import t from 'tap';
import type { ServiceJson } from '../../../src/cli/client/docker-json.ts';
import type { StackService } from '../../../src/cli/compose/convert.ts';
import {
  listSecretNames,
  planRoutes,
  withSecretVersions,
} from '../../../src/features/https/cli/stack-routes.ts';

const labelsOf = (host: string, path = '/') => ({
  'shoal.http.host': host,
  'shoal.http.path': path,
});
const stored = (Name: string, host: string) =>
  ({ Spec: { Name, Labels: labelsOf(host) } }) as unknown as ServiceJson;
const wanted = (name: string, host: string, path?: string) =>
  ({ name, where: name, spec: { Labels: labelsOf(host, path) } }) as unknown as StackService;

t.test('a name moves between services of a stack, and is refused if another has it', async (t) => {
  const claim = planRoutes(
    [stored('other', 'a.example')],
    [stored('old', 'b.example,c.example')],
    [],
  );
  t.strictSame(claim(wanted('new', 'B.example')), ['old']);
  t.strictSame(claim(wanted('old', 'c.example')), []);
  t.strictSame(claim(wanted('api', 'a.example', '/api')), []);
  t.throws(() => claim(wanted('x', 'a.example.')), /already routed to service other/);
  t.throws(() => claim(wanted('y', 'c.example')), /already routed to service old/);
});

t.test(
  "a name waits until the proxy's port is released, or the stack's own proxy exists",
  async (t) => {
    const EndpointSpec = { Ports: [{ Protocol: 'tcp', PublishedPort: 80 }] };
    const nginx = { Spec: { Name: 'nginx', EndpointSpec } } as unknown as ServiceJson;
    const web = wanted('web', 'a.example');
    const own = { name: 'own', spec: { Labels: { 'shoal.http.proxy': 'true' } } } as never;
    t.strictSame(planRoutes([], [nginx], [web])(web), ['nginx']);
    t.strictSame(planRoutes([nginx], [], [web, own])(web), ['own']);
    t.strictSame(planRoutes([], [], [web, own])(web), []);
  },
);

t.test('the label follows a new version of its secret', async (t) => {
  const specOf = (source: string) => ({
    Labels: { 'com.docker.stack.namespace': 'shop', 'shoal.http.certificate': source },
  });
  const secrets = new Map([['shop_crt', { name: 'shop_crt-2' }]]);
  t.strictSame(withSecretVersions(specOf('crt, outside'), secrets), specOf('shop_crt-2,outside'));
  t.strictSame(withSecretVersions(specOf('None'), secrets), specOf('None'));
  t.strictSame(listSecretNames(specOf('crt')), ['crt', 'shop_crt']);
});

t.test('two sites cannot have the same name', async (t) => {
  const { spec, ...rest } = wanted('paris', 'a.example');
  const Labels = { ...(spec['Labels'] as object), 'shoal.site': 'site=paris' };
  const claim = planRoutes([stored('berlin', 'a.example')], [], []);
  t.throws(
    () => claim({ ...rest, spec: { Labels } }),
    /to service berlin: .* give each site its own/,
  );
});
