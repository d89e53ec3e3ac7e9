import t from 'tap';
import type { ServiceJson } from '../../../src/cli/client/docker-json.js';
import type { StackService } from '../../../src/cli/compose/convert.js';
import {
  listCertificateNames,
  planRoutes,
  withCertificateVersions,
} from '../../../src/features/https/cli/stack-routes.js';

const labelsOf = (host: string, path = '/') => ({
  'shoal.http.host': host,
  'shoal.http.path': path,
});
const stored = (Name: string, host: string) =>
  ({ Spec: { Name, Labels: labelsOf(host) } }) as unknown as ServiceJson;
const wanted = (name: string, host: string, path?: string) =>
  ({ name, where: name, spec: { Labels: labelsOf(host, path) } }) as unknown as StackService;

t.test('a name moves between services of a stack, and is refused if another has it', async (t) => {
  const claim = planRoutes([stored('other', 'a.example')], [stored('old', 'b.example,c.example')]);
  t.strictSame(claim(wanted('new', 'B.example')), ['old']);
  t.strictSame(claim(wanted('old', 'c.example')), []);
  t.strictSame(claim(wanted('api', 'a.example', '/api')), []);
  t.throws(() => claim(wanted('x', 'a.example.')), /already routed to service other/);
  t.throws(() => claim(wanted('y', 'c.example')), /already routed to service old/);
});

t.test('the label follows a new version of its secret', async (t) => {
  const specOf = (source: string) => ({
    Labels: { 'com.docker.stack.namespace': 'shop', 'shoal.http.certificate': source },
  });
  const secrets = new Map([['shop_crt', { name: 'shop_crt-2' }]]);
  t.strictSame(
    withCertificateVersions(specOf('crt, outside'), secrets),
    specOf('shop_crt-2,outside'),
  );
  t.strictSame(withCertificateVersions(specOf('None'), secrets), specOf('None'));
  t.strictSame(listCertificateNames(specOf('crt')), ['crt', 'shop_crt']);
});
