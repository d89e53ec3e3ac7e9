import t from 'tap';
import type { ServiceJson } from '../../../src/cli/client/docker-json.ts';
import { selectServices, UNNAMED_SITES_MAX } from '../../../src/cli/stack/logs.ts';
import { NAMESPACE_LABEL } from '../../../src/model/service-model.ts';
import { LOG_SERVICES_MAX } from '../../../src/model/task-process.ts';

const service = (stack: string, name: string, labels = {}): Pick<ServiceJson, 'Spec'> => ({
  Spec: {
    Name: `${stack}_${name}`,
    Labels: { [NAMESPACE_LABEL]: stack, ...labels },
    TaskTemplate: { ContainerSpec: { Image: 'host' } },
    Mode: {},
  },
});

const instance = (site: string) =>
  ['web', 'my_db'].map((name) =>
    service(`shop-${site.toLowerCase()}`, name, {
      'shoal.fleet': 'shop',
      'shoal.site': `site=${site}`,
    }),
  );

const ALL = [
  ...instance('Berlin'),
  ...instance('paris'),
  service('blog', 'web'),
  service('shop-x', 'web'),
];
const select = (stack: string, names: string[] = [], sites: string[] = [], all = ALL) =>
  selectServices(all, stack, names, sites).map(({ Spec }) => Spec.Name);

t.test('selects by stack, fleet, service and site', async (t) => {
  t.strictSame(select('blog'), ['blog_web']);
  t.equal(select('shop').length, 4);
  t.strictSame(select('shop', ['web']), ['shop-berlin_web', 'shop-paris_web']);
  t.strictSame(select('shop', ['my_db'], ['BERLIN']), ['shop-berlin_my_db']);
  t.strictSame(select('shop-paris', ['shop-paris_web', 'web']), ['shop-paris_web']);
});

t.test('a name that matches nothing is an error that lists the choices', async (t) => {
  t.throws(() => select('sho'), /nothing found in stack: sho/);
  t.throws(() => select('shop', ['web', 'db']), /no service db: its services are my_db, web/);
  t.throws(
    () => select('shop', [], ['paris', 'lyon']),
    /no site lyon: its sites are Berlin, paris/,
  );
  t.throws(() => select('blog', [], ['paris']), /blog is not a fleet/);
});

t.test('a large selection must be narrowed', async (t) => {
  const sites = Array.from({ length: UNNAMED_SITES_MAX + 1 }, (_, n) => `s${n}`);
  const fleet = sites.flatMap(instance);
  t.throws(() => select('shop', [], [], fleet), /runs at 21 sites: select some with --site/);
  t.equal(select('shop', [], sites, fleet).length, fleet.length);
  t.equal(select('shop', [], [], fleet.slice(2)).length, fleet.length - 2);
  const large = Array.from({ length: LOG_SERVICES_MAX + 1 }, (_, n) => service('big', `s${n}`));
  t.throws(() => select('big', [], [], large), /at most 256 services, not 257/);
  t.equal(select('big', [], [], large.slice(1)).length, LOG_SERVICES_MAX);
});
